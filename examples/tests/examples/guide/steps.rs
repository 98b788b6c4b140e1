//! The guide's batch, transfer and hourly job, in deploys and stalls on paused time.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use redlock::Locks;
use redlock::backend::memory::MemoryNode;
use redlock::testing::faulty::{Fault, FaultyNode};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
/// Each side effect takes a second, and a step has at most two of them.
const SHUTDOWN: Duration = Duration::from_secs(4);

/// Two clients that act as two processes.
struct Replicas {
    node: std::sync::Arc<FaultyNode>,
    old: Locks,
    new: Locks,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Deploy,
    Stall,
}

impl Replicas {
    async fn start() -> Result<Self> {
        let env = redlock::testing::tokio_env();
        let node = FaultyNode::new(MemoryNode::new("memory", env.clone()), env.clone());
        let client = || Locks::builder().node(node.clone()).env(env.clone()).build();
        Ok(Self { old: client().await?, new: client().await?, node })
    }

    /// Runs work of the old replica, with an event after this delay. Returns `None` if the process
    /// would have exited before the end of the work.
    async fn during<T>(&self, event: Event, delay: Duration, work: impl Future<Output = T>) -> Option<T> {
        let disturb = async {
            sleep(delay).await;
            match event {
                Event::Deploy => {
                    self.old.shutdown(SHUTDOWN).await;
                    sleep(SECOND / 100).await;
                }
                Event::Stall => {
                    self.node.set(Fault::refuse());
                    sleep(4 * SECOND).await;
                    self.node.set(Fault::none());
                    std::future::pending().await
                }
            }
        };

        let result = tokio::select! {
            result = work => Some(result),
            () = disturb => None,
        };
        self.node.set(Fault::none());
        result
    }
}

async fn bill(
    locks: &Locks,
    unpaid_orders: impl AsyncFn() -> Result<Vec<u32>>,
    pay_and_record: impl AsyncFn(u32) -> Result<()>,
) -> Result<()> {
    let billing = locks.lock("billing").run(|held| async move {
        for order in unpaid_orders().await? {
            let step = held.long_step(Duration::from_secs(30)).await?; // The worst case, including late effects.
            pay_and_record(order).await?;
            step.done();
        }
        anyhow::Ok(())
    });
    billing.await??;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn failed_step_keeps_the_lock_for_its_stated_time() -> Result<()> {
    for (is_paid, seconds) in [(true, 0), (false, 30)] {
        let Replicas { old, new, .. } = Replicas::start().await?;
        let pay = async |_| is_paid.then_some(()).ok_or(anyhow::anyhow!("timed out"));
        assert_eq!(bill(&old, async || Ok(vec![7]), pay).await.is_ok(), is_paid);

        let ended = Instant::now();
        drop(new.lock("billing").acquire().await?);
        assert_eq!(ended.elapsed().as_secs(), seconds);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn batch_pays_each_order_once() -> Result<()> {
    for event in [Event::Deploy, Event::Stall] {
        for delay in (1..8).map(|halves| SECOND / 2 * halves) {
            let replicas = Replicas::start().await?;
            let (payments, recorded) = (RefCell::new(Vec::new()), Cell::new(0));
            let unpaid = async || Ok((recorded.get()..20).collect());
            let pay = async |order| {
                payments.borrow_mut().push(order);
                sleep(SECOND).await;
                recorded.set(order + 1);
                Ok(())
            };

            let result = replicas.during(event, delay, bill(&replicas.old, &unpaid, &pay)).await;
            match (event, result) {
                (Event::Deploy, Some(Err(_))) => bill(&replicas.new, &unpaid, &pay).await?,
                (Event::Stall, Some(Ok(()))) => {}
                other => bail!("after {delay:?}: {other:?}"),
            }
            assert_eq!(payments.take(), Vec::from_iter(0..20), "{event:?} after {delay:?}");
        }
    }
    Ok(())
}

async fn transfer(locks: &Locks, balances: &[Cell<i32>], from: usize, to: usize, amount: i32) -> Result<()> {
    let balance = async |id: usize| {
        sleep(SECOND).await;
        anyhow::Ok(balances[id].get())
    };
    let credit = async |id: usize, amount: i32| {
        balances[id].set(balance(id).await? + amount);
        anyhow::Ok(())
    };
    let debit = async |id, amount: i32| credit(id, -amount).await;

    let accounts = [from, to].map(|id| locks.lock(format!("account:{id}")));
    let [payer, payee] = redlock::Lock::acquire_each(accounts).await?; // Both or neither, without deadlocks.
    anyhow::ensure!(balance(from).await? >= amount, "the balance is too low");

    let longest = Duration::from_secs(30);
    let steps = tokio::try_join!(payer.long_step(longest), payee.long_step(longest))?;
    debit(from, amount).await?;
    credit(to, amount).await?;
    steps.0.done();
    steps.1.done(); // The locks are released when `payer` and `payee` are dropped.
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn transfer_is_never_split() -> Result<()> {
    for event in [Event::Deploy, Event::Stall] {
        for delay in [1, 3, 5].map(|halves| SECOND / 2 * halves) {
            let replicas = Replicas::start().await?;
            let balances = [100, 0].map(Cell::new);

            let result = replicas.during(event, delay, transfer(&replicas.old, &balances, 0, 1, 70)).await;
            ensure!(matches!(result, Some(Ok(()))), "{event:?} after {delay:?}: {result:?}");
            assert_eq!(balances.map(Cell::into_inner), [30, 70]);
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn refused_transfer_does_not_block_the_accounts() -> Result<()> {
    let Replicas { old, new, .. } = Replicas::start().await?;
    let balances = [100, 0].map(Cell::new);
    let began = Instant::now();

    assert!(transfer(&old, &balances, 0, 1, 101).await.is_err());
    transfer(&new, &balances, 0, 1, 100).await?;
    assert_eq!(began.elapsed().as_secs(), 4);
    Ok(())
}

async fn report_hourly(locks: &Locks, send_report: &impl AsyncFn() -> Result<()>) -> Result<()> {
    let hourly = locks.lock("report").once_per(Duration::from_secs(3600)).retry_failed();
    let reports = hourly.keep_running(|held| async move {
        let step = held.long_step(Duration::from_secs(60)).await?;
        send_report().await?;
        step.done();
        anyhow::Ok(())
    });
    reports.await?;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn report_is_sent_each_hour_despite_a_deploy_and_a_failure() -> Result<()> {
    let Replicas { old, new, .. } = Replicas::start().await?;
    let began = Instant::now();
    let attempts = RefCell::new(Vec::new());
    let send_report = async || {
        attempts.borrow_mut().push(began.elapsed().as_secs() / 60);
        sleep(SECOND).await;
        ensure!(attempts.borrow().len() != 3, "the mail server is down");
        Ok(())
    };

    // The deploy comes in the middle of the first report.
    let take_over = async {
        sleep(SECOND / 2).await;
        let stop = async {
            old.shutdown(SHUTDOWN).await;
            sleep(150 * 60 * SECOND).await;
            new.shutdown(SHUTDOWN).await
        };
        tokio::join!(report_hourly(&new, &send_report), stop).0
    };
    tokio::try_join!(report_hourly(&old, &send_report), take_over)?;

    // The failed attempt keeps the lock for its step of a minute.
    assert_eq!(attempts.take(), [0, 60, 120, 121]);
    Ok(())
}
