//! Finds out which clock is wrong, and protects locks from the effects.

use std::time::Duration;

use super::{NodeMonitor, new_incarnation};
use crate::engine::fleet::voting::health::Shift;
use crate::id::{Instant, MemoryStatus};
use crate::node::MarkRequest;
use crate::protocol::LostReason;
use crate::protocol::safety::restart::ObservedNode;
use crate::protocol::{ClockFault, Moved};
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Finds out which clock is wrong, if one has moved. Returns whether there was a problem.
    pub(super) async fn inspect_clocks(&self, seen: &[ObservedNode], timeout: Duration) -> bool {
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
                let are_lost = self.health.guard.after_own_clock_move(&mut self.health.state().clocks, now);
                if are_lost {
                    self.health.void_acquisitions(&mut self.health.state(), LostReason::ClockMoved);
                    self.driver.lose_leases(LostReason::ClockMoved);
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
                seen[node].status != MemoryStatus::Unknown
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
        let then = now.saturating_sub(self.health.guard.quarantine);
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
        let mut state = self.health.state();
        let request = |(node, moved): (usize, Moved)| {
            let (floor, fresh) = (&mut state.nodes[node].min_floor, || new_incarnation(self.driver));
            Some((node, self.health.guard.after_clock_move(seen[node].status, moved, now, floor, fresh)?))
        };
        moved.filter_map(request).collect()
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
