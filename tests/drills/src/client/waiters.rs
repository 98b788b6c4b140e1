//! Calls that wait through the event, and must be in the wait queue again afterwards.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use redlock::Locks;
use tokio::time::{sleep, timeout};

use crate::load::{Load, SETUP_LIMIT};

const ELECTION: &str = "{b}queued";
const STANDBYS: usize = 2;
const SHARED_LOCK: &str = "{b}read";
/// The time within which the manual promises their return.
const RETURN_LIMIT: Duration = Duration::from_secs(15);
/// By then, the entries from before the event have expired.
const STALE_TIME: Duration = Duration::from_secs(4);
/// Longer than any quarantine that a cell waits for.
const GRANT_LIMIT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Starts standbys behind a leader and a writer behind a reader, and returns once they are in the
/// queue.
pub(crate) async fn enqueue(locks: &Locks, reading: &Locks) -> Result<()> {
    for _ in 0..=STANDBYS {
        tokio::spawn(campaign(locks.clone()));
    }
    tokio::spawn(read(reading.clone()));
    tokio::spawn(write(locks.clone()));

    let missing = missing_after(locks, SETUP_LIMIT).await;
    ensure!(missing == 0, "{missing} waiters have not joined the wait queue");
    Ok(())
}

async fn campaign(locks: Locks) {
    loop {
        // Unlike other callers in one process, each candidate with a priority has its own entry.
        let election = locks.election(ELECTION).priority(1).ttl(locks.max_ttl());
        if let Ok(leadership) = election.campaign().await {
            leadership.stop_requested().await;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn read(locks: Locks) {
    loop {
        if let Ok(guard) = locks.lock(SHARED_LOCK).shared().ttl(locks.max_ttl()).acquire().await {
            guard.lost().await;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// A closed connection takes this writer out of the queue far more often than it does a standby.
async fn write(locks: Locks) {
    loop {
        drop(locks.lock(SHARED_LOCK).acquire().await);
        sleep(CHECK_INTERVAL).await;
    }
}

/// Reports the waiters that do not return in time, counted from the first grant after the event.
pub(crate) async fn report_missing(locks: Locks, load: Load) {
    // Other figures show a store that does not grant.
    drop(timeout(GRANT_LIMIT, locks.lock("{b}healthy").acquire()).await);
    sleep(STALE_TIME).await;

    let missing = missing_after(&locks, RETURN_LIMIT - STALE_TIME).await;
    load.report(&format!("unqueued {missing}"));
}

/// Waits up to `limit` for complete queues, and returns the number of waiters that they lack.
async fn missing_after(locks: &Locks, limit: Duration) -> usize {
    let start = Instant::now();
    loop {
        let missing =
            missing_from(locks, ELECTION, STANDBYS).await + missing_from(locks, SHARED_LOCK, 1).await;
        if missing == 0 || start.elapsed() >= limit {
            return missing;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn missing_from(locks: &Locks, name: &str, expected: usize) -> usize {
    let Ok(view) = locks.look(name).await else { return expected };
    expected.saturating_sub(view.waiters().unwrap_or(0))
}
