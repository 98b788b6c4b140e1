//! Stops holders whose locks would outlast a quarantine that another client has made too short.

use std::time::Duration;

use super::NodeMonitor;
use crate::engine::renewal::Renewal;
use crate::id::MemoryStatus;
use crate::protocol::LostReason;
use crate::protocol::safety::restart::ObservedNode;

/// Locks are given up this long before such a quarantine ends. Until then the markers may be repaired, and
/// locks with a short TTL expire in the usual way.
const MARGIN: Duration = Duration::from_secs(10);

impl NodeMonitor<'_> {
    /// Gives up all locks if clients with a smaller `maxExpiration` may soon get a quorum of nodes that have
    /// forgotten them. Returns whether there is such a risk.
    ///
    /// One such marker is enough, even if it was replaced since: nodes that do not reply may have one too.
    pub(super) fn look_at_max_ttls(&self, renewal: Option<&Renewal>, seen: &[ObservedNode]) -> bool {
        let now = self.driver.env.now();
        let clocks: Vec<_> = self.driver.nodes().iter().map(|node| node.clock()).collect();
        let mut state = self.health.state();
        let known_end = state.short_quarantine_end;
        let (mut ends, mut confirmed) = (Vec::from_iter(known_end), 0);
        for ((record, seen), clock) in state.nodes.iter_mut().zip(seen).zip(clocks) {
            let MemoryStatus::Marked(marker) = seen.standing else { continue };
            if marker.charter.max_ttl >= self.health.wanted.max_ttl {
                record.safe_memory = Some(marker.incarnation);
                // Only a node that has just replied has a ceiling. Any other marker may be outdated.
                confirmed += usize::from(seen.ceiling.is_some());
            } else if record.safe_memory != Some(marker.incarnation) {
                let clock = clock.filter(|_| marker.floor.is_none());
                let left = clock.map_or(0, |clock| marker.until.saturating_sub(clock.at(now)));
                ends.push(now.saturating_add(Duration::from_micros(left)));
            }
        }
        let guarded = seen.iter().filter(|seen| seen.standing != MemoryStatus::Unguarded).count();
        let is_safe = self.health.quorum.blocked_by(confirmed) || confirmed == guarded;
        state.short_quarantine_end =
            ends.into_iter().min().filter(|_| !is_safe && self.health.protections.max_ttl_lowered());
        let Some(end) = state.short_quarantine_end else { return false };
        drop(state);
        match (known_end, renewal) {
            // The next look asks all nodes.
            (None, _) => self.health.wake.notify_one(),
            (Some(_), Some(renewal)) if end.saturating_since(now) <= MARGIN => {
                renewal.lose_all(LostReason::MaxTtlLowered);
            }
            (Some(_), _) => {}
        }
        true
    }
}
