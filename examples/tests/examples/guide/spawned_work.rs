//! Blocking work under `run`, a leader and a guard, and the recipe for state that lasts across terms.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use redlock::testing::servers::RedisFleet;
use redlock::{FencingToken, Locks, RunError, StepError};
use redlock_testkit::support::{self, SHORT_TTL};
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::task::JoinHandle;

/// The limit for each wait that should end.
const TIMEOUT: Duration = Duration::from_secs(30);

async fn consume(locks: &Locks, consume_next: impl Fn() -> Result<()> + Send + 'static) -> Result<()> {
    let queue = locks.lock("queue").run(|held| async move {
        let consumer = tokio::task::spawn_blocking(move || -> anyhow::Result<()> {
            loop {
                let step = held.long_step_blocking(Duration::from_secs(1))?; // Fails once `run` has ended.
                consume_next()?; // Must return in time, even if the queue is empty.
                step.done();
            }
        });
        consumer.await?
    });
    queue.await??;
    Ok(())
}

async fn compact_while_leading(term: redlock::Term, store: Arc<Store>) -> Result<()> {
    loop {
        let step = term.long_step(Duration::from_secs(1)).await?;
        let store = store.clone();
        let job = tokio::task::spawn_blocking(move || {
            store.compact()?;
            step.done();
            anyhow::Ok(())
        });
        job.await??;
    }
}

pub(super) fn back_up<F>(
    locks: &redlock::blocking::Locks,
    files: impl IntoIterator<Item = F>,
    copy: impl Fn(F) -> Result<()>,
) -> Result<()> {
    let guard = locks.lock("backup").acquire()?;
    for file in files {
        let step = guard.long_step_blocking(Duration::from_secs(2))?;
        copy(file)?;
        step.done();
    }
    guard.finish();
    Ok(())
}

/// A step of the work, which blocks its thread until the test sends its result.
type Step = oneshot::Sender<Result<()>>;

pub(super) struct Store(pub(super) mpsc::UnboundedSender<Step>);

impl Store {
    fn compact(&self) -> Result<()> {
        let (step, result) = oneshot::channel();
        self.0.send(step)?;
        result.blocking_recv()?
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Recipe {
    Loop,
    Leader,
    Blocking,
}

impl Recipe {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Loop => "queue",
            Self::Leader => "compactor",
            Self::Blocking => "backup",
        }
    }

    pub(super) async fn run(self, locks: Locks, store: Arc<Store>) -> Result<()> {
        match self {
            Self::Loop => consume(&locks, move || store.compact()).await,
            Self::Leader => {
                let election = locks.election(self.name());
                Ok(election.keep_running(|term| compact_while_leading(term, store.clone())).await?)
            }
            Self::Blocking => {
                tokio::task::spawn_blocking(move || back_up(&locks.blocking(), 0.., |_| store.compact()))
                    .await?
            }
        }
    }
}

/// A program that follows a recipe, and a second client of its server.
struct Program {
    recipe: Recipe,
    locks: Locks,
    other: Locks,
    caller: JoinHandle<Result<()>>,
    steps: mpsc::UnboundedReceiver<Step>,
}

impl Program {
    async fn start(recipe: Recipe, servers: &RedisFleet) -> Result<Self> {
        let locks = support::builder(servers).ttl(SHORT_TTL).build().await?;
        let other = support::builder(servers).build().await?;
        let (sender, steps) = mpsc::unbounded_channel();
        let caller = tokio::spawn(recipe.run(locks.clone(), Arc::new(Store(sender))));

        Ok(Self { recipe, locks, other, caller, steps })
    }

    async fn cancel(&mut self) {
        self.caller.abort();
        assert!((&mut self.caller).await.unwrap_err().is_cancelled());
    }

    /// Checks that the lock is still being renewed.
    async fn assert_lock_is_kept(&self) {
        let result = self.other.lock(self.recipe.name()).wait_at_most(SHORT_TTL * 5 / 4).acquire().await;
        assert!(result.is_err_and(|error| error.is_busy()), "{:?} has lost its lock", self.recipe);
    }

    async fn assert_ends_without_another_step(&mut self) -> Result<()> {
        ensure!(self.steps.recv().await.is_none(), "{:?} has begun another step", self.recipe);
        drop(self.other.lock(self.recipe.name()).acquire().await?);
        Ok(())
    }
}

/// Runs `check` for all recipes that spawn their work at the same time, each during its first step.
async fn check_each_recipe(check: impl AsyncFn(Program, Step) -> Result<()>) -> Result<()> {
    let servers = RedisFleet::start(1)?;
    let checks = [Recipe::Loop, Recipe::Leader].map(async |recipe| {
        let mut program = Program::start(recipe, &servers).await?;
        let step = program.steps.recv().await.context("the work has not begun")?;
        check(program, step).await
    });

    tokio::time::timeout(TIMEOUT, try_join_all(checks)).await??;
    Ok(())
}

#[tokio::test]
async fn work_of_a_cancelled_caller_finishes_its_step_under_the_lock() -> Result<()> {
    check_each_recipe(async |mut program, step| {
        // The loops go on for as long as their caller waits.
        step.send(Ok(())).unwrap();
        let step = program.steps.recv().await.context("the loop has ended")?;

        program.cancel().await;
        program.assert_lock_is_kept().await;

        step.send(Ok(())).unwrap();
        program.assert_ends_without_another_step().await
    })
    .await
}

#[tokio::test]
async fn failing_work_frees_the_lock() -> Result<()> {
    check_each_recipe(async |mut program, step| {
        step.send(Err(anyhow::anyhow!("the disk is full"))).unwrap();

        // A leader can try again only after it has resigned, and has won a new term.
        if program.recipe == Recipe::Leader {
            return program.steps.recv().await.map(drop).context("the candidate has left");
        }

        assert_eq!((&mut program.caller).await?.unwrap_err().to_string(), "the disk is full");
        program.assert_ends_without_another_step().await
    })
    .await
}

#[tokio::test]
async fn shutdown_keeps_the_lock_until_the_step_has_ended() -> Result<()> {
    check_each_recipe(async |mut program, step| {
        let locks = program.locks.clone();
        let shutdown = tokio::spawn(async move { locks.shutdown(TIMEOUT).await });
        match program.recipe {
            Recipe::Blocking => {}
            Recipe::Loop => program.cancel().await,
            // The step is overdue, so the default grace cancels the future of the work.
            Recipe::Leader => (&mut program.caller).await??,
        }
        program.assert_lock_is_kept().await;
        assert!(!shutdown.is_finished());

        step.send(Ok(())).unwrap();
        let report = shutdown.await?;
        assert_eq!((report.open_guards, report.unprotected_work), (0, 0));
        program.assert_ends_without_another_step().await
    })
    .await
}

#[tokio::test]
async fn shutdown_ends_the_loop_of_a_thread() -> Result<()> {
    let locks = Locks::builder().memory().build().await?;
    let (sender, mut consumed) = mpsc::unbounded_channel();
    let consume_next = move || {
        std::thread::sleep(Duration::from_millis(10));
        Ok(sender.send(())?)
    };
    let stop = async {
        consumed.recv().await;
        locks.shutdown(Duration::from_secs(1)).await
    };

    let both = async { tokio::join!(consume(&locks, consume_next), stop) };
    let (result, _) = tokio::time::timeout(TIMEOUT, both).await?;
    assert_eq!(result.unwrap_err().downcast::<StepError>()?, StepError::StopRequested);
    Ok(())
}

#[tokio::test]
async fn no_step_begins_after_a_loss() -> Result<()> {
    check_each_recipe(async |mut program, step| {
        program.other.revoke(program.recipe.name()).await?;
        assert_eq!(program.locks.shutdown(Duration::ZERO).await.unprotected_work, 1);

        let result = (&mut program.caller).await?;
        if program.recipe != Recipe::Leader {
            assert!(matches!(result.unwrap_err().downcast()?, RunError::Lost(_)));
        }

        step.send(Ok(())).unwrap();
        program.assert_ends_without_another_step().await
    })
    .await
}

#[tokio::test]
async fn queue_is_consumed_once_although_its_consumers_are_cancelled() -> Result<()> {
    let servers = RedisFleet::start(1)?;
    let position = Arc::new(AtomicUsize::new(0));
    let (sender, mut consumed) = mpsc::unbounded_channel();
    let consume_next = move || {
        let item = position.load(Ordering::SeqCst);
        sender.send(item)?;
        std::thread::sleep(Duration::from_millis(20));
        position.store(item + 1, Ordering::SeqCst);
        Ok(())
    };
    let clients = [support::connect(&servers), support::connect(&servers)];

    // Each consumer is cancelled during a step, and the next one starts immediately.
    let mut items = Vec::new();
    for locks in clients.iter().cycle().take(6) {
        tokio::select! {
            result = consume(locks, consume_next.clone()) => bail!("the consumer has ended: {result:?}"),
            item = tokio::time::timeout(TIMEOUT, consumed.recv()) => items.extend(item?),
        }
    }

    assert_eq!(items, [0, 1, 2, 3, 4, 5]);
    Ok(())
}

#[tokio::test]
async fn leader_starts_no_job_after_a_request_to_stop() -> Result<()> {
    let locks = Locks::builder().memory().build().await?;
    let election = locks.election("compactor").grace(TIMEOUT);
    let (sender, mut steps) = mpsc::unbounded_channel();
    let store = Arc::new(Store(sender));
    tokio::spawn(election.keep_running(move |term| compact_while_leading(term, store.clone())));

    let step = steps.recv().await.context("the work has not begun")?;
    election.retire();
    step.send(Ok(())).unwrap();
    assert!(steps.recv().await.is_none());
    Ok(())
}

#[derive(Default)]
struct Index {
    epochs: Vec<FencingToken>,
    steps: usize,
}

impl Index {
    async fn catch_up(&mut self, epoch: FencingToken) -> Result<()> {
        self.epochs.push(epoch);
        Ok(())
    }

    /// Fails once.
    async fn add_next(&mut self) -> Result<()> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.steps += 1;
        ensure!(self.steps != 3, "the database is down");
        Ok(())
    }
}

async fn run_indexer(locks: &Locks) -> Result<Arc<Mutex<Index>>> {
    async fn lead(term: redlock::Term, index: Arc<Mutex<Index>>) -> anyhow::Result<()> {
        let mut index = index.lock().await;
        index.catch_up(term.epoch()).await?; // Another replica may have led meanwhile.
        loop {
            index.add_next().await?;
        }
    }
    let index = Arc::new(Mutex::new(Index::default()));
    locks.election("indexer").keep_running(|term| lead(term, index.clone())).await?;
    Ok(index)
}

#[tokio::test(start_paused = true)]
async fn state_lasts_across_terms() -> Result<()> {
    let locks = Locks::builder().memory().env(redlock::testing::tokio_env()).build().await?;
    let stop = async {
        tokio::time::sleep(Duration::from_secs(10)).await;
        locks.shutdown(Duration::from_secs(5)).await
    };

    let (index, _) = tokio::join!(run_indexer(&locks), stop);
    let index = index?;
    let index = index.lock().await;
    assert!(matches!(index.epochs[..], [first, second] if first < second));
    assert!(index.steps > 3, "the second term has not continued the work");
    Ok(())
}
