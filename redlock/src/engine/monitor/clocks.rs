//! Finds out which clock is wrong, and protects locks from the effects.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{NodeMonitor, SECOND, new_incarnation};
use crate::engine::health::Shift;
use crate::engine::renewal::Renewal;
use crate::id::{Instant, MemoryStatus};
use crate::node::{ClockReading, Mark, MarkRequest};
use crate::protocol::LostReason;
use crate::protocol::safety::restart::ObservedNode;
use crate::protocol::{ClockFault, Moved};
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Finds out which clock is wrong, if one has moved. Returns whether there was a problem.
    pub(super) async fn look_at_clocks(
        &self,
        renewal: Option<&Renewal>,
        seen: &[ObservedNode],
        timeout: Duration,
    ) -> bool {
        if !self.health.protections.clock_guard() {
            return false;
        }
        let now = self.driver.env.now();
        let culprit = {
            let mut state = self.health.state();
            for (node, known) in self.driver.nodes().iter().enumerate() {
                if let Some(reading) = known.clock().filter(|_| self.health.is_watched(node)) {
                    state.clocks.observe(node, reading.least, reading.most, reading.taken);
                }
            }
            state.clocks.culprit(now)
        };
        let moved = match culprit {
            ClockFault::None => return false,
            ClockFault::Undecided => return true,
            ClockFault::Past(moved) => {
                self.forget_past_moves(&moved, seen, timeout, now).await;
                return true;
            }
            ClockFault::Own => {
                events::own_clock_moved();
                self.driver.meters.own_clock_moved();
                let is_on = self.health.protections.own_clock();
                self.health.state().clocks.forget_all(if is_on { now } else { Instant::from_nanos(0) });
                if is_on {
                    // Do this before the leases are ended, so that no acquisition that is under way slips
                    // through.
                    self.health.own_moves.fetch_add(1, Ordering::SeqCst);
                    renewal.into_iter().for_each(|renewal| renewal.lose_all(LostReason::ClockMoved));
                }
                return true;
            }
            ClockFault::Nodes(moved) => moved,
        };
        moved.iter().for_each(|&(node, moved)| self.log_clock_move(node, moved));
        let requests = self.marks_for(moved.iter().copied(), seen, now);
        let asked: Vec<usize> = requests.iter().map(|(node, _)| *node).collect();
        let failed = self.driver.mark(requests, timeout).await;
        let mut state = self.health.state();
        for (node, _) in moved {
            let address = self.driver.nodes()[node].address();
            // An unreachable node is handled when it comes back.
            let is_done = if asked.contains(&node) {
                failed.iter().all(|error| *error.node != *address)
            } else {
                seen[node].standing != MemoryStatus::Unknown
            };
            if is_done {
                state.clocks.forget(node, now);
            }
        }
        true
    }

    /// Forgets clock changes that could not be explained, once everything that was held at that time has
    /// ended. Counters must still begin above the time that the nodes had before.
    async fn forget_past_moves(
        &self,
        moved: &[(usize, Moved)],
        seen: &[ObservedNode],
        timeout: Duration,
        now: Instant,
    ) {
        let back = moved.iter().copied().filter(|(_, moved)| moved.by < 0);
        let requests = self.marks_for(back, seen, now);
        for error in self.driver.mark(requests, timeout).await {
            events::marker_not_changed(&error);
        }
        let then = now.saturating_sub(self.health.quarantine);
        let mut state = self.health.state();
        moved.iter().for_each(|&(node, _)| state.clocks.forget(node, then));
    }

    /// The changes of markers that are needed because clocks have moved.
    fn marks_for(
        &self,
        moved: impl Iterator<Item = (usize, Moved)>,
        seen: &[ObservedNode],
        now: Instant,
    ) -> Vec<(usize, MarkRequest)> {
        let request = |(node, moved): (usize, Moved)| {
            let MemoryStatus::Marked(marker) = seen[node].standing else { return None };
            // A quarantine of this client would have the wrong length for the clients of that node.
            if marker.charter.max_ttl != self.health.wanted.max_ttl {
                return None;
            }
            let mark = self.mark_for(node, moved, marker.floor.is_some(), now)?;
            Some((node, MarkRequest::new(marker.charter, mark)))
        };
        moved.filter_map(request).collect()
    }

    /// The change of this node's marker that is needed because its clock has moved.
    fn mark_for(&self, node: usize, moved: Moved, is_admitted: bool, now: Instant) -> Option<Mark> {
        if moved.by > 0 {
            // Keys on the node may have expired too early, which has the same effect as a loss of memory.
            return Some(Mark::Quarantine {
                incarnation: new_incarnation(self.driver),
                lasts: self.health.quarantine,
            });
        }
        // The time that the node would have without the change. Its counters may have reached it.
        let before = ClockReading { least: moved.before, most: moved.before, taken: now }.at(now);
        let mut state = self.health.state();
        let known = state.nodes.get_mut(node)?;
        known.floor = known.floor.max(before.saturating_add(SECOND));
        is_admitted.then_some(Mark::Raise { floor: known.floor })
    }

    /// Logs that the clock of a node has moved: once for each move, even if it takes several attempts to
    /// handle it.
    fn log_clock_move(&self, node: usize, moved: Moved) {
        let mut state = self.health.state();
        let Some(known) = state.nodes.get_mut(node) else { return };
        let is_new = known.moved.replace(moved.at) != Some(moved.at);
        drop(state);
        if is_new {
            self.driver.meters.clock_moved(node);
            events::node_clock_moved(self.driver.nodes()[node].address(), Shift(moved.by));
        }
    }
}
