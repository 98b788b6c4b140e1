//! Distinguishes an outage from an overload by the requests of other callers. An extra request would add to the load.

use super::{Dispatcher, TICK};
use crate::id::Instant;
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::Link;

impl Dispatcher {
    /// Waits until a quorum has replied since `since`, no quorum replies, or `until` has come.
    pub(crate) async fn await_replies(&self, since: Instant, until: Instant) {
        let is_decided = || {
            let flow = &self.state().flow;
            let replied = (0..self.quorum.nodes()).filter(|&node| flow.has_replied_since(node, since));
            replied.count() >= self.quorum.size() || flow.has_outage()
        };
        while self.env.now() < until && !is_decided() {
            self.env.sleep_until(self.env.now().next_tick(TICK).min(until)).await;
        }
    }

    /// The error to report for a node whose reply a caller lacks. Returns one if the node has a pending request and has
    /// not replied after `since`, or has stalled for most of that time.
    pub(crate) fn presumed_error(&self, node: usize, since: Instant) -> Option<NodeError> {
        let (waited, state) = (self.env.now().saturating_since(since), self.state());
        let stalled = state.flow.stalled_since(node, since);
        let silence = match &state.errors[node] {
            Some(error) if state.flow.link(node) != Link::Replying => return Some(error.clone()),
            _ if stalled > waited - waited / 4 => stalled,
            _ if state.flow.has_replied_since(node, since) || state.flow.has_outage() => {
                return None;
            }
            _ if !state.flow.owes_reply(node, since.saturating_add(waited / 4)) => return None,
            _ => waited,
        };
        let detail = format!("no reply within {silence:.1?}");
        Some(NodeError::without_effect(&self.addresses[node], NodeErrorKind::Timeout, detail))
    }

    /// As [`Flow::dead_at`](crate::protocol::Flow::dead_at).
    pub(crate) fn dead_at(&self, nodes: &[usize]) -> Option<Instant> {
        self.state().flow.dead_at(nodes)
    }

    /// Whether the node's latest request has failed, or it has stopped replying.
    pub(crate) fn is_down(&self, node: usize) -> bool {
        self.state().flow.link(node) != Link::Replying
    }
}
