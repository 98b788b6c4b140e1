//! Ten tasks want a lock within one process. Those that find it taken give up at once.
//!
//! This is the second program of the chapter on locks in *Advanced Go Programming*.
//!
//! ```sh
//! cargo run -p redlock-examples --bin in_process_trylock
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use redlock::{LockGuard, Locks};
use tokio::task::JoinSet;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let locks = Locks::builder().memory().build().await?;
    let counter = Arc::new(AtomicU32::new(0));

    let mut contenders = JoinSet::new();
    for _ in 0..10 {
        contenders.spawn(contend(locks.clone(), Arc::clone(&counter)));
    }

    // The winner returns its guard, so that the lock stays taken until all have tried.
    let mut guards = Vec::new();
    while let Some(contender) = contenders.join_next().await {
        if let Some(guard) = contender?? {
            guards.push(guard);
        }
    }
    println!("{} of 10 had the lock", guards.len());

    drop(guards);
    locks.shutdown(Duration::from_secs(1)).await;
    Ok(())
}

async fn contend(locks: Locks, counter: Arc<AtomicU32>) -> anyhow::Result<Option<LockGuard>> {
    // `None` means that somebody else has the lock. An error means that nobody knows.
    let Some(guard) = locks.lock("counter").try_acquire().await? else {
        println!("lock failed");
        return Ok(None);
    };

    let current = counter.fetch_add(1, Ordering::Relaxed) + 1;
    println!("current counter {current}");
    Ok(Some(guard))
}
