//! Adds the known state of a node's marker and clock to the evidence about its reply.

use std::sync::Arc;

use super::NodeHealth;
use crate::id::{Instant, MemoryStatus};
use crate::node::{ClockReading, Grant, Node, NodeError, NodeErrorKind, RefusalReason, Reply};
use crate::protocol::safety::admit::{Evidence, Objection};
use crate::protocol::safety::restart::ConfigMismatch;

impl NodeHealth {
    /// Completes the evidence about a grant.
    pub(crate) fn examine_grant(
        &self,
        node: usize,
        grant: &Grant,
        reading: Option<ClockReading>,
        now: Instant,
        evidence: &mut Evidence,
    ) {
        // Use the marker that came with the grant. The known marker may be older or newer.
        evidence.configs = grant.charter.map(|theirs| (theirs, self.guard.wanted));
        let mut state = self.state();
        evidence.mismatch = state.nodes.get(node).and_then(|known| {
            // The monitor may not have seen yet that this server has returned.
            let has_returned = known.history.has_returned(grant.incarnation, &self.guard.on);
            known.mismatch.or(has_returned.then_some(ConfigMismatch::Returned))
        });
        if evidence.mismatch.is_some() || !self.is_watched(node) {
            return;
        }
        if let Some(reading) = reading {
            state.clocks.observe(node, reading.least, reading.most, reading.taken);
        }
        evidence.clock = state.clocks.trust(node, now);
        evidence.clock_too_far =
            grant.counter.and_then(|_| self.guard.clock_too_far(&state.clocks, node, now));
    }

    /// Completes the evidence about the replies of all nodes to a query. Changes nothing, so it needs no monitor.
    pub(crate) fn examine_replies(&self, nodes: &[Arc<dyn Node>], now: Instant, evidence: &mut [Evidence]) {
        let exclusions = self.exclusions(nodes);
        // Use a copy, because only a monitor clears a jump that was recorded.
        let mut clocks = self.state().clocks.clone();
        let readings = nodes.iter().enumerate().filter(|&(index, _)| self.is_watched(index));
        let readings: Vec<_> = readings.filter_map(|(index, node)| Some((index, node.clock()?))).collect();
        // One slow reply makes the median imprecise. That must not put the other clocks in doubt.
        let error = readings.iter().map(|(_, reading)| reading.error()).max().unwrap_or_default();
        let error = i64::try_from(error.as_micros()).unwrap_or(i64::MAX);
        for (index, ClockReading { least, most, taken, .. }) in readings {
            clocks.observe(index, least.saturating_sub(error), most.saturating_add(error), taken);
        }
        for (index, ((node, mismatch), evidence)) in nodes.iter().zip(exclusions).zip(evidence).enumerate() {
            evidence.mismatch = mismatch;
            if let MemoryStatus::Marked(marker) = node.standing() {
                evidence.configs = Some((marker.charter, self.guard.wanted));
            }
            if self.is_watched(index) {
                evidence.clock = clocks.trust(index, now);
            }
        }
    }

    /// Wakes the monitor if a vote shows a problem that it can handle.
    pub(crate) fn notify_of_vote(
        &self,
        reply: &Result<Reply, NodeError>,
        evidence: &Evidence,
        objection: Option<Objection>,
    ) {
        let is_problem = match (reply, objection) {
            (_, Some(Objection::Foreign(ConfigMismatch::Returned))) => true,
            (_, Some(Objection::Foreign(mismatch))) => evidence.mismatch != Some(mismatch),
            (_, Some(Objection::ClockMoved(_))) => true,
            (Ok(Reply::Granted(_)), _) => false,
            (Ok(Reply::Refused(refusal)), _) => refusal.reason == RefusalReason::Quarantined,
            (Err(error), _) => error.kind == NodeErrorKind::NotReady,
        };
        if is_problem {
            self.wake.notify_one();
        }
    }
}
