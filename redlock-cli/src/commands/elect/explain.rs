//! Explains why a candidate is waiting.

use std::time::Duration;

use redlock::node::MemoryStatus;
use redlock::{Election, Health, Locks, Observation};
use tokio::time::sleep;

use crate::log;

/// The pause between two checks for an outage.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// Warns once of each outage. Inspects the nodes only after the start, and when too few are known
/// to be admitted.
pub(super) async fn report_outages(locks: &Locks, election: &Election) -> ! {
    let mut is_start = true;
    loop {
        sleep(POLL_INTERVAL).await;
        let needs_check = is_start || !has_quorum(locks);
        is_start = false;
        if !needs_check || election.health() != Health::Standby {
            continue;
        }

        let readiness = locks.readiness().await;
        if readiness.is_ready() {
            continue;
        }

        log::warn(format_args!("waits: {readiness}"));
        while !has_quorum(locks) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Names the leader whenever another candidate has taken over.
pub(super) async fn report_leaders(election: &Election) -> ! {
    let Ok(mut observer) = election.observe() else { std::future::pending().await };

    let mut reported = None;
    loop {
        let Observation::Leader(leader) = observer.next().await else { continue };
        if leader.candidate != *election.candidate() && reported != Some(leader.epoch) {
            reported = Some(leader.epoch);
            log::info(format_args!("waits: the leader is {leader}"));
        }
    }
}

/// Whether a quorum is known to be admitted, or to need no admission. Sends no request.
fn has_quorum(locks: &Locks) -> bool {
    let admitted = locks.nodes().iter().filter(|node| match node.memory_status() {
        MemoryStatus::Marked(marker) => marker.floor.is_some(),
        status => status == MemoryStatus::Unguarded,
    });
    admitted.count() >= locks.quorum().size()
}
