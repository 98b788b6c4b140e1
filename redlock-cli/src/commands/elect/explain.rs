//! Says why a candidate waits, unless another leader is the cause.

use std::convert::Infallible;
use std::time::Duration;

use redlock::node::MemoryStatus;
use redlock::{Election, Health, Locks};
use tokio::time::sleep;

use crate::log;

const INTERVAL: Duration = Duration::from_secs(3);

/// Warns once of each outage. Asks the nodes only after the start, and when too few are known to be admitted.
pub(super) async fn report_outages(locks: &Locks, election: &Election) -> Infallible {
    let mut is_start = true;
    loop {
        sleep(INTERVAL).await;
        let needs_check = std::mem::take(&mut is_start) || !has_quorum(locks);
        if !needs_check || election.health() != Health::Standby {
            continue;
        }
        let readiness = locks.readiness().await;
        if !readiness.is_ready() {
            log::warn(format_args!("waits: {readiness}"));
            while !has_quorum(locks) {
                sleep(INTERVAL).await;
            }
        }
    }
}

fn has_quorum(locks: &Locks) -> bool {
    let admitted = locks.nodes().iter().filter(|node| match node.standing() {
        MemoryStatus::Marked(marker) => marker.floor.is_some(),
        status => status == MemoryStatus::Unguarded,
    });
    admitted.count() >= locks.quorum().size()
}
