//! Adds the known state of a node's marker and clock to the evidence about its reply.

use std::sync::Arc;

use super::NodeHealth;
use crate::id::Instant;
use crate::node::{ClockReading, Grant, Node, NodeError, NodeErrorKind, RefusalReason, Reply};
use crate::protocol::Trust;
use crate::protocol::safety::admit::{Membership, Rejection};
use crate::protocol::safety::restart::{ConfigMismatch, ObservedNode};
use crate::protocol::safety::verdict::marker_id;

impl NodeHealth {
    /// The verdict on a grant's marker, the trust in its clock, and that clock's distance if it is too far for a token.
    pub(crate) fn examine_grant(
        &self,
        index: usize,
        node: &dyn Node,
        grant: &Grant,
        now: Instant,
    ) -> (Membership, Trust, Option<i64>) {
        // Prefer the marker that came with the grant. The known marker may be older or newer.
        let signed = grant.incarnation.zip(grant.charter).or_else(|| {
            let (incarnation, config) = marker_id(node.standing())?;
            Some((grant.incarnation.unwrap_or(incarnation), grant.charter.unwrap_or(config)))
        });
        let reading = node.clock();
        let mut state = self.state();
        let membership = state.verdicts.of(index, signed, now);
        if !self.is_watched(index) {
            return (membership, Trust::Trusted, None);
        }
        if let Some(reading) = reading {
            state.clocks.observe(index, reading.least, reading.most, reading.taken);
        }
        let too_far = grant.counter.and_then(|_| self.guard.clock_too_far(&state.clocks, index, now));
        (membership, state.clocks.trust(index, now), too_far)
    }

    /// The verdict on each node's marker and clock, for a query that was sent at `sent_at`. It needs no monitor.
    pub(crate) fn examine_replies(
        &self,
        nodes: &[Arc<dyn Node>],
        seen: &[ObservedNode],
        sent_at: Instant,
        now: Instant,
    ) -> Vec<(Membership, Trust)> {
        // Use a copy, because only a monitor clears a jump that was recorded.
        let mut clocks = self.state().clocks.clone();
        let readings = nodes.iter().enumerate().filter(|&(index, _)| self.is_watched(index));
        let readings: Vec<_> = readings.filter_map(|(index, node)| Some((index, node.clock()?))).collect();
        // One slow reply makes the median imprecise. That must not make the other clocks suspect.
        let error = readings.iter().map(|(_, reading)| reading.error()).max().unwrap_or_default();
        let error = i64::try_from(error.as_micros()).unwrap_or(i64::MAX);
        for (index, ClockReading { least, most, taken, .. }) in readings {
            clocks.observe(index, least.saturating_sub(error), most.saturating_add(error), taken);
        }
        let state = self.state();
        let examine = |(index, seen): (usize, &ObservedNode)| {
            let trust = if self.is_watched(index) { clocks.trust(index, now) } else { Trust::Trusted };
            (state.verdicts.of(index, marker_id(seen.status), sent_at), trust)
        };
        seen.iter().enumerate().map(examine).collect()
    }

    /// Wakes the monitor if a vote shows a problem that it can handle.
    pub(crate) fn notify_of_vote(
        &self,
        node: usize,
        reply: &Result<Reply, NodeError>,
        rejection: Option<Rejection>,
    ) {
        let is_problem = match (reply, rejection) {
            (_, Some(Rejection::Foreign(ConfigMismatch::Returned))) => true,
            (_, Some(Rejection::Foreign(mismatch))) => {
                self.state().verdicts.exclusion(node) != Some(mismatch)
            }
            (_, Some(Rejection::ClockMoved(_) | Rejection::LowToken)) => true,
            (Ok(Reply::Granted(_)), _) => false,
            (Ok(Reply::Refused(refusal)), _) => refusal.reason == RefusalReason::Quarantined,
            (Err(error), _) => error.kind == NodeErrorKind::NotReady,
        };
        if is_problem {
            self.wake.notify_one();
        }
    }
}
