//! The program of the manual of *due* (a Go framework): 100 tasks take one lock in turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use redlock::Locks;
use tokio::task::JoinSet;

/// Has 100 tasks increment a counter, each under the lock, and prints the result.
///
/// # Errors
/// If a lock was not acquired or an update was lost. The original program prints no counter, and so
/// would miss both.
pub async fn count(locks: &Locks) -> anyhow::Result<()> {
    // A new or restarted server grants no locks at first. This says for how long, and how to skip
    // that in development.
    let readiness = locks.readiness().await;
    if !readiness.is_ready() {
        eprintln!("waits: {readiness}");
    }

    let total = 100;
    let counter = Arc::new(AtomicU32::new(0));
    let started = Instant::now();

    let mut tasks = JoinSet::new();
    for _ in 0..total {
        let lock = locks.lock("lock");
        let counter = Arc::clone(&counter);
        tasks.spawn(async move {
            let _guard = lock.acquire().await?;

            // The pause between reading and writing would lose updates without the lock.
            let seen = counter.load(Ordering::Relaxed);
            tokio::task::yield_now().await;
            counter.store(seen + 1, Ordering::Relaxed);

            // The guard releases when it is dropped here, as `defer locker.Release(ctx)` does.
            anyhow::Ok(())
        });
    }

    while let Some(task) = tasks.join_next().await {
        task??;
    }

    let counter = counter.load(Ordering::Relaxed);
    println!("total   : {total}");
    println!("counter : {counter}");
    println!("latency : {:.6}s", started.elapsed().as_secs_f64());
    anyhow::ensure!(counter == total, "updates were lost");

    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}
