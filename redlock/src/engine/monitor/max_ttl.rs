//! Stops holders whose locks would outlast a quarantine that another client has made too short.

use std::time::Duration;

use super::NodeMonitor;
use crate::engine::driver::Driver;
use crate::engine::renewal::Renewal;
use crate::id::{Incarnation, Instant, MemoryStatus};
use crate::protocol::LostReason;

/// Locks are given up this long before such a quarantine ends. Until then the markers may be repaired, and
/// locks with a short TTL expire in the usual way.
const MARGIN: Duration = Duration::from_secs(10);

/// Whether the last known marker of a node covers the longest lock of this client.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Cover {
    #[default]
    Unknown,
    /// This memory had a sufficient `maxExpiration`. Its keys stay if `init` lowers the value.
    Full(Incarnation),
    /// A new memory has a smaller `maxExpiration`, and may grant from this time on.
    Until(Instant),
}

impl NodeMonitor {
    /// Gives up all locks if clients with a smaller `maxExpiration` may soon get a quorum of nodes that have
    /// forgotten them. Returns whether there is such a risk.
    pub(super) fn look_at_max_ttls(&self, driver: &Driver, renewal: Option<&Renewal>) -> bool {
        let now = driver.env.now();
        let seen: Vec<_> = driver.nodes().iter().map(|node| (node.standing(), node.clock())).collect();
        let mut state = self.state();
        let mut covering = 0;
        for (record, (standing, clock)) in state.nodes.iter_mut().zip(seen) {
            let MemoryStatus::Marked(marker) = standing else { continue };
            if marker.charter.max_ttl >= self.wanted.max_ttl {
                record.cover = Cover::Full(marker.incarnation);
                covering += 1;
            } else if record.cover != Cover::Full(marker.incarnation) {
                let clock = clock.filter(|_| marker.floor.is_none());
                let left = clock.map_or(0, |clock| marker.until.saturating_sub(clock.at(now)));
                record.cover = Cover::Until(now.saturating_add(Duration::from_micros(left)));
            }
        }
        let ends = state.nodes.iter().filter_map(|record| match record.cover {
            Cover::Until(end) => Some(end),
            Cover::Unknown | Cover::Full(_) => None,
        });
        // Nodes that do not reply may have such a marker too.
        let Some(end) = ends.min().filter(|_| !self.quorum.blocked_by(covering)) else { return false };
        drop(state);
        if let Some(renewal) = renewal.filter(|_| end.saturating_since(now) <= MARGIN) {
            renewal.lose_all(LostReason::MaxTtlLowered);
        }
        true
    }
}
