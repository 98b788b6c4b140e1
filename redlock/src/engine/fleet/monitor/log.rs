//! Logs and counts each change in the state of a node.

use std::time::Duration;

use super::NodeMonitor;
use crate::engine::fleet::voting::restart_guard::Shift;
use crate::id::{Incarnation, MemoryStatus};
use crate::protocol::Moved;
use crate::protocol::safety::restart::ConfigMismatch;
use crate::telemetry::events;
use crate::telemetry::log::Route;

/// A node's state, as reported in the log. It includes the incarnation, so that a second quarantine
/// of the same node counts as a change and is logged too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoggedState {
    /// The node has a marker, but may not grant new locks yet.
    Quarantined(Incarnation),
    /// The node grants locks.
    Admitted(Incarnation),
    /// The node grants locks, but its floor is provisional. Too few other nodes reported their
    /// fencing counters, so the floor relies on the current time.
    AdmittedProvisionally(Incarnation),
    /// This client does not count the node's votes.
    Foreign(ConfigMismatch),
}

impl NodeMonitor<'_> {
    /// The time left in a node's quarantine, rounded up to the next millisecond. It is read from
    /// the marker if possible, because another client may have started the quarantine earlier.
    fn remaining_quarantine(&self, node: usize, status: MemoryStatus) -> Duration {
        let time = self.time_of(node, self.driver.env.now());
        let Some((marker, time)) = status.marker().zip(time) else {
            return self.restart_guard.rules.quarantine;
        };

        let micros = marker.until.saturating_sub(time);
        Duration::from_millis(micros / 1_000 + 1)
    }

    /// Logs each state of a node once.
    pub(super) fn log_state(
        &self,
        node: usize,
        address: &str,
        status: MemoryStatus,
        exclusion: Option<ConfigMismatch>,
    ) {
        let mut state = self.restart_guard.state();
        let Some(record) = state.nodes.get_mut(node) else { return };
        let Some(current) = state_to_log(status, exclusion) else { return };
        let before = record.logged.replace(current);
        drop(state);

        if before == Some(current) {
            return;
        }

        match current {
            LoggedState::Foreign(mismatch) => {
                let reason = self.restart_guard.error(node, &address.into(), mismatch).detail;
                match mismatch {
                    ConfigMismatch::NotInRoster { .. } => events::node_not_member(address, &reason),
                    _ => events::node_foreign(Route::InPlace, address, reason),
                }
            }
            LoggedState::Quarantined(_) => {
                self.driver.meters.quarantined(node);
                events::node_quarantined(Route::InPlace, address, self.remaining_quarantine(node, status));
            }
            // Do not log nodes that were in order from the start, or whose provisional floor became
            // final.
            LoggedState::Admitted(_) if before.is_none() => {}
            LoggedState::Admitted(incarnation)
                if before == Some(LoggedState::AdmittedProvisionally(incarnation)) => {}
            LoggedState::AdmittedProvisionally(_) if before.is_none() => {}
            LoggedState::AdmittedProvisionally(_) => {
                self.driver.meters.admitted(node);
                events::node_admitted_provisionally(address);
            }
            LoggedState::Admitted(_) => {
                self.driver.meters.admitted(node);
                events::node_admitted(address);
            }
        }
    }

    /// Logs that the clock of a node has moved: once for each move, even if it takes several
    /// attempts to handle it.
    pub(super) fn log_clock_move(&self, node: usize, moved: Moved) {
        let mut state = self.restart_guard.state();
        let Some(record) = state.nodes.get_mut(node) else { return };
        if record.moved == Some(moved.at) {
            return;
        }
        record.moved = Some(moved.at);
        drop(state);

        self.driver.meters.clock_moved(node);
        events::node_clock_moved(self.driver.nodes()[node].address(), Shift(moved.by));
    }
}

/// The state of a node for the log. `None` if it is unknown, or has neither a marker nor an
/// exclusion.
fn state_to_log(status: MemoryStatus, exclusion: Option<ConfigMismatch>) -> Option<LoggedState> {
    if status == MemoryStatus::Unknown {
        return None;
    }
    if let Some(mismatch) = exclusion {
        return Some(LoggedState::Foreign(mismatch));
    }

    let MemoryStatus::Marked(marker) = status else { return None };
    // A marker without a floor means that the node is still in quarantine, because admission sets
    // the floor.
    match marker.floor {
        None => Some(LoggedState::Quarantined(marker.incarnation)),
        Some(_) if marker.provisional => Some(LoggedState::AdmittedProvisionally(marker.incarnation)),
        Some(_) => Some(LoggedState::Admitted(marker.incarnation)),
    }
}
