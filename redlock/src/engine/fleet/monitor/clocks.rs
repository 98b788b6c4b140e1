//! Finds out which clock is wrong, and protects locks from the effects.

use std::time::Duration;

use super::{NodeMonitor, new_incarnation};
use crate::env::wall_offset;
use crate::id::{Instant, MemoryStatus};
use crate::node::MarkRequest;
use crate::protocol::LostReason;
use crate::protocol::safety::restart::ObservedNode;
use crate::protocol::{ClockFault, Moved, Trust};
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Finds out which clock is wrong, if one has moved, and acts on that. Returns whether there
    /// was a problem.
    pub(super) async fn inspect_clocks(&self, seen: &[ObservedNode], timeout: Duration) -> bool {
        let now = self.driver.env.now();
        match self.find_clock_fault(now) {
            ClockFault::None => return false,
            // Too few clocks have been read since the jump to tell which one is wrong. The next
            // inspection probes all nodes.
            ClockFault::Undecided => {}
            ClockFault::Past(moved) => self.forget_past_moves(&moved, seen, timeout, now).await,
            ClockFault::Own => self.handle_own_move(now),
            ClockFault::Nodes(moved) => self.handle_node_moves(&moved, seen, timeout, now).await,
        }
        true
    }

    /// Records the latest reading of each watched clock, and compares them.
    fn find_clock_fault(&self, now: Instant) -> ClockFault {
        self.restart_guard.observe_clocks(self.driver.nodes());
        self.restart_guard.state().clocks.culprit(now)
    }

    /// Pauses new locks. If keys may expire early by this client's clock, also shortens and renews
    /// the held ones.
    fn handle_own_move(&self, now: Instant) {
        events::own_clock_moved();
        self.driver.meters.own_clock_moved();

        let rules = &self.restart_guard.rules;
        let lost_time = rules.lost_time(&self.restart_guard.state().clocks);
        if let Some(lost_time) = lost_time
            && !lost_time.is_zero()
        {
            // Void pending acquisitions first, so that none of them succeeds with a whole validity
            // just after we have shortened the existing leases.
            self.restart_guard.void_acquisitions(&mut self.restart_guard.state(), LostReason::ClockMoved);
            if let Some(leases) = self.driver.leases() {
                leases.shorten_all(lost_time, now);
            }
        }

        // Do this last, because a renewal may restore keys, which is safe only within the true
        // validity.
        rules.after_own_clock_move(&mut self.restart_guard.state().clocks, lost_time, now);
    }

    /// Updates the markers of nodes whose clocks have jumped. If an update fails, the jump stays on
    /// record, so the node's votes still do not count and the next inspection tries again.
    async fn handle_node_moves(
        &self,
        moves: &[(usize, Moved)],
        seen: &[ObservedNode],
        timeout: Duration,
        now: Instant,
    ) {
        for &(node, moved) in moves {
            self.log_clock_move(node, moved);
        }

        let requests = self.marks_for(moves.iter().copied(), seen, now);
        let recipients: Vec<usize> = requests.iter().map(|(node, _)| *node).collect();
        let failed = self.driver.mark(requests, timeout).await;

        let mut state = self.restart_guard.state();
        for &(node, moved) in moves {
            // Leave a clock that has since jumped in another way to the next inspection.
            if state.clocks.trust(node, now) != Trust::Moved(moved) {
                continue;
            }

            let address = self.driver.nodes()[node].address();
            let is_done = if recipients.contains(&node) {
                failed.iter().all(|error| *error.node != *address)
            } else {
                // An unreachable node is handled when it comes back.
                seen[node].status != MemoryStatus::Unknown
            };
            if is_done {
                state.clocks.forget(node, now);
            }
        }
    }

    /// Forgets clock jumps that were never attributed to either our clock or the node's, once all
    /// locks held at the time have expired. If a node's clock seemed to jump back, first raises its
    /// floor so that it cannot repeat fencing tokens.
    async fn forget_past_moves(
        &self,
        moved: &[(usize, Moved)],
        seen: &[ObservedNode],
        timeout: Duration,
        now: Instant,
    ) {
        // Only handle clocks that were set back. A forward jump no longer matters, because the
        // locks that it shortened have ended.
        let set_back = moved.iter().copied().filter(|(_, moved)| moved.by < 0);
        let requests = self.marks_for(set_back, seen, now);
        for error in self.driver.mark(requests, timeout).await {
            events::marker_not_changed(&error);
        }

        // `forget` distrusts the clock for one quarantine, counted from the time that it is given.
        // That wait is already over, so pass a time one quarantine ago.
        let quarantine_ago = now.saturating_sub(self.restart_guard.rules.quarantine);
        let mut state = self.restart_guard.state();
        for &(node, _) in moved {
            state.clocks.forget(node, quarantine_ago);
        }
    }

    /// Returns the marker updates for nodes whose clocks have jumped. `after_clock_move` leaves
    /// some nodes alone, such as those without a marker or with a different `max_ttl`.
    ///
    /// A node whose clock was set forward gets a quarantine, because its keys may have expired
    /// early. A node whose clock was set back could repeat fencing tokens. So this call also raises
    /// its `min_floor`.
    fn marks_for(
        &self,
        moved: impl Iterator<Item = (usize, Moved)>,
        seen: &[ObservedNode],
        now: Instant,
    ) -> Vec<(usize, MarkRequest)> {
        let wall = wall_offset(&*self.driver.env);
        let mut state = self.restart_guard.state();
        let mut requests = Vec::new();

        for (node, moved) in moved {
            // No token has come from a clock that was far ahead, so its correction needs no floor.
            let status = seen[node].status;
            let others = state.clocks.recent_offsets(now);
            if self.restart_guard.rules.is_far_ahead(status, moved.before, others, wall) && moved.by < 0 {
                continue;
            }

            let min_floor = &mut state.nodes[node].min_floor;
            let request = self
                .restart_guard
                .rules
                .after_clock_move(status, moved, now, min_floor, || new_incarnation(self.driver));
            if let Some(request) = request {
                requests.push((node, request));
            }
        }
        requests
    }
}
