//! Candidates that wait through the event, and must be in the wait queue again afterwards.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use redlock::Locks;
use tokio::time::{sleep, timeout};

use crate::load::{Load, SETUP_LIMIT};

const ELECTION: &str = "{b}queued";
const WAITERS: usize = 3;
/// The time within which the manual promises their return.
const RETURN_LIMIT: Duration = Duration::from_secs(15);
/// By then, the entries from before the event have expired.
const STALE_TIME: Duration = Duration::from_secs(4);
/// Longer than any quarantine that a cell waits for.
const GRANT_LIMIT: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Starts a leader and its standbys, and returns once those are in the queue.
pub(crate) async fn enqueue(locks: &Locks) -> Result<()> {
    for _ in 0..=WAITERS {
        tokio::spawn(campaign(locks.clone()));
    }

    let missing = missing_after(locks, SETUP_LIMIT).await;
    ensure!(missing == 0, "{missing} standbys have not joined the wait queue");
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

/// Reports the standbys that do not return in time, counted from the first grant after the event.
pub(crate) async fn report_missing(locks: Locks, load: Load) {
    // Other figures show a store that does not grant.
    drop(timeout(GRANT_LIMIT, locks.lock("{b}healthy").acquire()).await);
    sleep(STALE_TIME).await;

    let missing = missing_after(&locks, RETURN_LIMIT - STALE_TIME).await;
    load.report(&format!("unqueued {missing}"));
}

/// Waits up to `limit` for a complete queue, and returns the number of standbys that it lacks.
async fn missing_after(locks: &Locks, limit: Duration) -> usize {
    let start = Instant::now();
    loop {
        let queued = locks.look(ELECTION).await.ok().and_then(|view| view.waiters());
        let missing = WAITERS.saturating_sub(queued.unwrap_or(0));
        if missing == 0 || start.elapsed() >= limit {
            return missing;
        }
        sleep(CHECK_INTERVAL).await;
    }
}
