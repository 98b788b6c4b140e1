//! Adds the known state of a node's marker and clock to the evidence about its reply.

use std::sync::Arc;

use super::RestartGuardState;
use crate::id::Instant;
use crate::node::{ClockReading, Grant, Node, NodeError, NodeErrorKind, RefusalReason, Reply};
use crate::protocol::safety::restart::{ConfigMismatch, ObservedNode};
use crate::protocol::safety::validation::{Membership, Rejection};
use crate::protocol::safety::verdict::{MarkerId, marker_id};
use crate::protocol::{Clocks, Trust};

impl RestartGuardState {
    /// Returns whether the granting node is a member, whether its clock is trusted, and the clock's
    /// offset if that is too large for fencing tokens.
    pub(crate) fn examine_grant(
        &self,
        index: usize,
        node: &dyn Node,
        grant: &Grant,
        now: Instant,
    ) -> (Membership, Trust, Option<i64>) {
        let marker = marker_of_grant(grant, node);
        let reading = node.clock();

        let mut state = self.state();
        let membership = state.verdicts.of(index, marker, now);
        if !self.is_watched(index) {
            return (membership, Trust::Trusted, None);
        }

        // Record the latest reading first, so that a clock jump invalidates this very vote.
        if let Some(reading) = reading {
            state.clocks.observe(index, reading.least, reading.most, reading.taken);
        }

        // If the grant has a fencing token, check that the clock is close to the others. Counters
        // follow the time, so a distant clock could break the order of tokens.
        let has_token = grant.counter.is_some();
        let too_far = if has_token { self.rules.clock_too_far(&state.clocks, index, now) } else { None };
        (membership, state.clocks.trust(index, now), too_far)
    }

    /// The verdict on each node's marker and clock, for a query that was sent at `sent_at`. This
    /// also works without a running monitor.
    pub(crate) fn examine_replies(
        &self,
        nodes: &[Arc<dyn Node>],
        seen: &[ObservedNode],
        sent_at: Instant,
        now: Instant,
    ) -> Vec<(Membership, Trust)> {
        let clocks = self.clocks_for_query(nodes);

        let state = self.state();
        let mut verdicts = Vec::with_capacity(seen.len());
        for (index, node) in seen.iter().enumerate() {
            let trust = if self.is_watched(index) { clocks.trust(index, now) } else { Trust::Trusted };
            let membership = state.verdicts.of(index, marker_id(node.status), sent_at);
            verdicts.push((membership, trust));
        }
        verdicts
    }

    /// Records the latest reading of each watched clock.
    pub(crate) fn observe_clocks(&self, nodes: &[Arc<dyn Node>]) {
        for (index, node) in nodes.iter().enumerate().filter(|(index, _)| self.is_watched(*index)) {
            if let Some(reading) = node.clock() {
                self.state().clocks.observe(index, reading.least, reading.most, reading.taken);
            }
        }
    }

    /// Returns a copy of the clock state, updated with the latest readings. A query must not record
    /// a jump in the shared state: only the monitor clears jumps, and a read-only client has no
    /// monitor.
    fn clocks_for_query(&self, nodes: &[Arc<dyn Node>]) -> Clocks {
        let mut clocks = self.state().clocks.clone();
        let watched = nodes.iter().enumerate().filter(|&(index, _)| self.is_watched(index));
        let readings: Vec<_> = watched.filter_map(|(index, node)| Some((index, node.clock()?))).collect();

        // Widen each reading by the largest error among them. Otherwise one slow reply could skew
        // the median, and make correct clocks look wrong.
        let error = readings.iter().map(|(_, reading)| reading.error()).max().unwrap_or_default();
        let error = i64::try_from(error.as_micros()).unwrap_or(i64::MAX);
        for (index, ClockReading { least, most, taken, .. }) in readings {
            clocks.observe(index, least.saturating_sub(error), most.saturating_add(error), taken);
        }
        clocks
    }

    /// Wakes the monitor if a vote shows a problem that it can handle.
    pub(crate) fn notify_of_vote(
        &self,
        node: usize,
        reply: &Result<Reply, NodeError>,
        rejection: Option<Rejection>,
    ) {
        let is_problem = match rejection {
            // The server needs a new quarantine.
            Some(Rejection::Foreign(ConfigMismatch::ReturnedServer)) => true,
            // Only wake the monitor for a new mismatch, rather than on every vote.
            Some(Rejection::Foreign(mismatch)) => self.state().verdicts.exclusion(node) != Some(mismatch),
            // The monitor finds out which clock is wrong, or raises the node's fencing counters.
            Some(Rejection::ClockMoved(_) | Rejection::LowToken) => true,
            _ => awaits_monitor(reply),
        };

        if is_problem {
            self.wake.notify_one();
        }
    }
}

/// The marker that a node had when it granted. Values in the grant take precedence over the cached
/// marker, which may be older or newer.
fn marker_of_grant(grant: &Grant, node: &dyn Node) -> Option<MarkerId> {
    if let Some(marker) = grant.incarnation.zip(grant.node_set) {
        return Some(marker);
    }

    let (incarnation, config) = marker_id(node.memory_status())?;
    Some((grant.incarnation.unwrap_or(incarnation), grant.node_set.unwrap_or(config)))
}

/// Whether the reply suggests that the monitor must write a marker or end a quarantine.
fn awaits_monitor(reply: &Result<Reply, NodeError>) -> bool {
    match reply {
        Ok(Reply::Granted(_)) => false,
        Ok(Reply::Refused(refusal)) => refusal.reason == RefusalReason::Quarantined,
        Err(error) => error.kind == NodeErrorKind::NotReady,
    }
}
