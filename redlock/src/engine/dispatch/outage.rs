//! Distinguishes an outage from an overload by observing other callers' requests, because an extra
//! request would add to the load.

use std::time::Duration;

use super::Dispatcher;
use super::task::TICK;
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::Link;

impl Dispatcher {
    /// Waits until a quorum has replied since `since`, an outage is detected, or `until` is
    /// reached.
    pub(crate) async fn await_replies(&self, since: Instant, until: Instant) {
        while self.env.now() < until && !self.has_quorum_or_outage(since) {
            let next_check = self.env.now().next_tick(TICK).min(until);
            self.env.sleep_until(next_check).await;
        }
    }

    /// Whether a quorum has replied since `since`, or too many nodes are down for a quorum.
    fn has_quorum_or_outage(&self, since: Instant) -> bool {
        let flow = &self.state().flow;
        let replied = (0..self.quorum.nodes()).filter(|&node| flow.has_replied_since(node, since)).count();

        replied >= self.quorum.size() || flow.has_outage()
    }

    /// The error to report for a node that a caller has been waiting for since `since`. Returns
    /// `None` if there is no evidence that the node is at fault.
    pub(crate) fn presumed_error(&self, node: usize, since: Instant) -> Option<NodeError> {
        let waited = self.env.now().saturating_since(since);
        let state = self.state();
        if let Some(error) = &state.errors[node]
            && state.flow.link(node) != Link::Replying
        {
            return Some(error.clone());
        }

        // If the node stalled for most of the wait, blame it even though it is replying again.
        let quarter = waited / 4;
        let stalled = state.flow.stalled_since(node, since);
        if stalled > waited - quarter {
            return Some(self.silence_error(node, stalled));
        }

        // Do not blame this node if it replied during the wait. Nor if the nodes known to be down
        // already prevent a quorum, because they explain the failure.
        if state.flow.has_replied_since(node, since) || state.flow.has_outage() {
            return None;
        }

        // Only blame a silent node if it had a request outstanding for most of the wait.
        if !state.flow.owes_reply(node, since.saturating_add(quarter)) {
            return None;
        }
        Some(self.silence_error(node, waited))
    }

    fn silence_error(&self, node: usize, silence: Duration) -> NodeError {
        let detail = format!("no reply within {silence:.1?}");
        NodeError::not_applied(&self.addresses[node], NodeErrorKind::Timeout, detail)
    }

    /// The time at which to give up on all of `nodes` as dead. Before that, they may just be
    /// reconnecting. Returns `None` if one of them is replying, or if too few of the client's nodes
    /// are replying for a quorum.
    pub(crate) fn dead_at(&self, nodes: &[usize]) -> Option<Instant> {
        self.state().flow.dead_at(nodes)
    }

    /// The error that a request to this node is likely to end with, if it keeps timing out.
    pub(crate) fn expected_timeout(&self, node: usize, node_timeout: Duration) -> Option<NodeError> {
        let now = self.env.now();
        let state = self.state();
        if !state.flow.keeps_timing_out(node, node_timeout, now) {
            return None;
        }

        state.errors[node].clone()
    }

    /// Whether the node's latest request has failed, or it has stopped replying.
    pub(crate) fn is_down(&self, node: usize) -> bool {
        self.state().flow.link(node) != Link::Replying
    }
}
