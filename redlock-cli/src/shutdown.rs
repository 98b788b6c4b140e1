//! Waits for the last release before the command exits.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use redlock::Locks;
use redlock::node::Node;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::source::SHUTDOWN_TIMEOUT;

/// The time that a release gets to reach a promoted replica.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// Shuts the client down. Returns the number of releases that are not settled.
pub(crate) async fn after_release(locks: &Locks) -> usize {
    let master = match locks.nodes() {
        [node] if node.address().starts_with("sentinel:") => node,
        _ => return locks.shutdown(SHUTDOWN_TIMEOUT).await.unsettled,
    };

    tokio::select! {
        report = locks.shutdown(FAILOVER_TIMEOUT) => report.unsettled,
        () = timeout_in_outage(master) => locks.shutdown(Duration::ZERO).await.unsettled,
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
