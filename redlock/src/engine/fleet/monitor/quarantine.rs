//! Creates markers, and begins and ends quarantines.

use std::time::Duration;

use super::{NodeMonitor, new_incarnation};
use crate::id::{Instant, Mark, MarkRequest, MemoryStatus};
use crate::node::{Cause, NodeError};
use crate::protocol::safety::membership::{self, Judgement};
use crate::protocol::safety::restart::{Action, ConfigMismatch, NodeTiming, ObservedNode, RestartGuard};
use crate::protocol::{NodeMask, Trust};
use crate::telemetry::events;

impl NodeMonitor<'_> {
    /// Creates markers, and begins and ends quarantines. `quarantine_over` says which quarantines
    /// were over before the nodes were probed. Returns whether there is a problem that needs
    /// another inspection soon.
    pub(super) async fn inspect_markers(
        &self,
        seen: &[ObservedNode],
        quarantine_over: &[bool],
        timeout: Duration,
    ) -> bool {
        let Some(judgement) = self.driver.judge(seen) else { return false };
        let roster =
            membership::roster_to_spread(&self.restart_guard.state().verdicts.list(seen), &judgement);
        let now = self.driver.env.now();

        let far_ahead = self.restart_guard.far_ahead(seen.iter().map(|node| node.status), &*self.driver.env);
        let mut requests = self.plan_marks(seen, &judgement, quarantine_over, far_ahead, now);
        self.detect_replaced_set(&judgement.actions);

        // While this client is waiting for the locks of its previous fleet to expire, write the
        // roster only together with a new marker. Otherwise other clients could find their
        // addresses in the roster, conclude that the new fleet was created at those addresses, and
        // skip their own wait for the old locks.
        let awaits_old_fleet = self.restart_guard.state().verdicts.is_waiting(now);
        let has_new_marker = requests.iter().any(|(_, request)| !matches!(request.mark, Mark::Raise { .. }));
        let may_spread = !awaits_old_fleet || has_new_marker;
        if may_spread && let Some(roster) = roster {
            self.spread(&roster, &judgement, &mut requests, timeout).await;

            // Drop the requests for nodes whose marker changed in the meantime, because they would
            // overwrite the new marker.
            requests.retain(|&(node, _)| self.current_status(node) == seen[node].status);
        }

        self.write_marks(requests, seen, timeout).await;

        // Do not count `Confirm` as a problem. Such a node already grants locks, and only waits for
        // its final floor. A clock that is far ahead waits for an operator, which can take days.
        judgement.actions.iter().enumerate().any(|(node, action)| match action {
            Action::Rest | Action::Confirm => false,
            Action::Wait => !far_ahead.contains(node),
            Action::Quarantine(_) | Action::Join(_) | Action::Foreign(_) => true,
        })
    }

    /// Changes the markers, and records the nodes that this client has thereby readmitted. A node
    /// refuses all but the first of several clients that try this.
    async fn write_marks(
        &self,
        requests: Vec<(usize, MarkRequest)>,
        seen: &[ObservedNode],
        timeout: Duration,
    ) {
        let mut readmitted = Vec::new();
        for (node, request) in &requests {
            if is_readmission(*node, request.mark, seen) {
                readmitted.push(*node);
            }
        }

        let errors = self.driver.mark(requests, timeout).await;
        for error in &errors {
            events::marker_not_changed(error);
            readmitted.retain(|&node| self.driver.addresses[node] != error.node);
        }
        self.restart_guard.state().readmitted.append(&mut readmitted);
        self.record_waits_for_sentinels(&errors);
    }

    /// Records the nodes that cannot get a marker yet, so that reports can say why.
    fn record_waits_for_sentinels(&self, errors: &[NodeError]) {
        let mut state = self.restart_guard.state();
        for (record, address) in state.nodes.iter_mut().zip(self.driver.addresses.iter()) {
            let error = errors.iter().find(|error| error.node == *address);
            record.awaits_sentinels = error.filter(|error| error.cause == Cause::TooFewSentinels).cloned();
        }
    }

    /// Logs the state of each node, and returns the changes of markers that are due.
    fn plan_marks(
        &self,
        seen: &[ObservedNode],
        judgement: &Judgement,
        quarantine_over: &[bool],
        far_ahead: NodeMask,
        now: Instant,
    ) -> Vec<(usize, MarkRequest)> {
        // If the nodes are unused, the first new marker gets a special incarnation that tells other
        // clients so.
        let mut founding =
            self.restart_guard.usage.take_founding_incarnation(self.restart_guard.rules.wanted.fleet);
        let mut requests = Vec::new();

        for (node, store) in self.driver.nodes().iter().enumerate() {
            let status = seen[node].status;
            self.log_state(node, store.address(), status, judgement.exclusions[node]);

            let timing = self.timing(node, quarantine_over[node], far_ahead, now);
            let next_mark = self.restart_guard.rules.next_mark(node, status, judgement, timing, || {
                founding.take().unwrap_or_else(|| new_incarnation(self.driver))
            });
            let raise = self.raise_above_old_fleet(node, status, judgement);

            if let Some(request) = next_mark.or(raise) {
                requests.push((node, request));
            }
        }
        requests
    }

    /// Returns a request to raise the node's fencing counters above the tokens of the fleet that
    /// this client used before. `None` if that is not needed, or if this client may not write
    /// markers.
    fn raise_above_old_fleet(
        &self,
        node: usize,
        status: MemoryStatus,
        judgement: &Judgement,
    ) -> Option<MarkRequest> {
        let may_write_markers = judgement.agreed.marks.is_some();
        if !may_write_markers {
            return None;
        }

        let floor = self.restart_guard.state().verdicts.token_floor(node);
        RestartGuard::raise_floor(status, floor)
    }

    /// Records that this client's node set has been replaced, if so many nodes have moved to a
    /// later set that the rest cannot form a quorum.
    fn detect_replaced_set(&self, actions: &[Action]) {
        let mut later_sets = Vec::new();
        for &action in actions {
            if let Action::Foreign(ConfigMismatch::LaterNodeSet { theirs, .. }) = action {
                later_sets.push(theirs);
            }
        }

        if later_sets.len() >= self.restart_guard.rules.quorum.blocking() {
            self.restart_guard.note_replaced(later_sets.into_iter().max());
        }
    }

    /// The latest known status of a node, in the form that an [`ObservedNode`] has.
    fn current_status(&self, node: usize) -> MemoryStatus {
        self.restart_guard.rules.effective(self.driver.nodes()[node].memory_status())
    }

    /// Collects the facts about a node's clock that decide whether its quarantine may end.
    /// `was_due` means that the quarantine had run out before the probes were sent. In that case
    /// the latest clock reading is first checked for a jump.
    fn timing(&self, node: usize, was_due: bool, far_ahead: NodeMask, now: Instant) -> NodeTiming {
        let reading = self.driver.nodes()[node].clock();
        let is_watched = self.restart_guard.is_watched(node);

        // Record the latest reading first, because a clock that jumped forward can make the
        // quarantine look finished.
        let mut state = self.restart_guard.state();
        if is_watched
            && was_due
            && let Some(reading) = reading
        {
            state.clocks.observe(node, reading.least, reading.most, reading.taken);
        }

        NodeTiming {
            time: reading.map(|reading| reading.at(now)),
            was_due,
            is_trusted: !is_watched || state.clocks.trust(node, now) == Trust::Trusted,
            is_too_far: self.restart_guard.rules.clock_too_far(&state.clocks, node, now).is_some(),
            far_ahead,
            min_floor: state.nodes[node].min_floor,
        }
    }
}

/// Whether `mark` ends a node's quarantine while another node is admitted already. Nodes that start
/// together have nothing to copy from each other.
fn is_readmission(node: usize, mark: Mark, seen: &[ObservedNode]) -> bool {
    let is_admission = matches!(mark, Mark::Admit { .. } | Mark::AdmitProvisionally { .. });
    is_admission && !seen[node].status.may_grant() && seen.iter().any(|other| other.status.may_grant())
}
