//! The recipes for blocking work, and for state that lasts across terms.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::FutureExt as _;
use redlock::{Election, FencingToken, Locks};
use tokio::sync::{Mutex, oneshot};

async fn archive(locks: &Locks, write_archive: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
    let archive = locks.lock("archive").run(|held| async move {
        let working = held.working().context("the lock is lost")?;
        let job = tokio::task::spawn_blocking(move || {
            let _working = working; // Keeps the lock until this closure ends.
            write_archive()
        });
        job.await?
    });
    archive.await??;
    Ok(())
}

#[tokio::test]
async fn blocking_work_keeps_the_lock_after_a_hang_up() -> Result<()> {
    let locks = Locks::builder().memory().build().await?;
    let (begin, begun) = oneshot::channel();
    let end = Arc::new(Barrier::new(2));
    let in_job = Arc::clone(&end);
    let job = move || {
        begin.send(()).unwrap();
        in_job.wait();
        Ok(())
    };

    tokio::select! {
        result = archive(&locks, job) => unreachable!("{result:?}"),
        _ = begun => {}
    }
    let rival = locks.lock("archive").try_acquire().await;
    end.wait();

    assert!(rival?.is_none());
    archive(&locks, || Ok(())).await
}

/// Asks its leader to stop during the second job.
struct Store {
    election: Election,
    jobs: AtomicUsize,
}

impl Store {
    fn compact(&self) -> Result<()> {
        let earlier_jobs = self.jobs.fetch_add(1, Ordering::Relaxed);
        if earlier_jobs == 1 {
            self.election.retire();
        }
        Ok(())
    }
}

async fn compact_while_leading(term: redlock::Term, store: Arc<Store>) -> Result<()> {
    while term.stop_requested().now_or_never().is_none() {
        let working = term.working().context("the leadership has ended")?;
        let store = store.clone();
        let job = tokio::task::spawn_blocking(move || {
            let _working = working; // Keeps the leadership until this closure ends.
            store.compact()
        });
        job.await??;
    }
    Ok(())
}

#[tokio::test]
async fn leader_starts_no_job_after_a_request_to_stop() -> Result<()> {
    let locks = Locks::builder().memory().build().await?;
    let election = locks.election("compactor").grace(Duration::from_secs(5));
    let store = Arc::new(Store { election: election.clone(), jobs: AtomicUsize::new(0) });

    election.keep_running(|term| compact_while_leading(term, store.clone())).await?;
    assert_eq!(store.jobs.load(Ordering::Relaxed), 2);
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
    assert!(matches!(index?.lock().await.epochs[..], [first, second] if first < second));
    Ok(())
}
