//! Waits for the last release before the command exits.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use redlock::node::Node;
use redlock::{Locks, ShutdownReport};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::source::SHUTDOWN_TIMEOUT;
use crate::supervise::FrontLink;

/// The time that a release gets to reach a promoted replica.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Shuts the client down. Returns the number of releases that are not settled.
pub(crate) async fn after_release(locks: &Locks, front: &mut FrontLink) -> usize {
    let report = shut_down(locks).await;
    if report.stray_keys > 0 {
        front.warn(
            "a node has missed the release, and keeps the key for the takeover delay; if the lock stays taken, \
             `redlock revoke --force` frees it",
        );
    }
    report.unsettled
}

async fn shut_down(locks: &Locks) -> ShutdownReport {
    let master = match locks.nodes() {
        [node] if node.address().starts_with("sentinel:") => node,
        _ => return locks.shutdown(SHUTDOWN_TIMEOUT).await,
    };

    tokio::select! {
        report = locks.shutdown(FAILOVER_TIMEOUT) => report,
        () = timeout_in_outage(master) => locks.shutdown(Duration::ZERO).await,
    }
}

/// Completes after the usual timeout, unless the master replies. Then its release waits for a
/// failover.
async fn timeout_in_outage(master: &Arc<dyn Node>) {
    let deadline = Instant::now() + SHUTDOWN_TIMEOUT;
    sleep(SHUTDOWN_TIMEOUT / 4).await;

    match timeout_at(deadline, Arc::clone(master).probe()).await {
        Ok(Ok(_)) => pending().await,
        _ => sleep_until(deadline).await,
    }
}
