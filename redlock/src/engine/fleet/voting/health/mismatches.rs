//! Finds the nodes whose markers prevent the start of this client.

use std::sync::Arc;

use super::{NodeHealth, known_states};
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::voting::rejection;
use crate::node::{Node, NodeError, NodeErrorKind, RefusalReason};
use crate::protocol::safety::restart::ConfigMismatch;

impl NodeHealth {
    /// Replaces the vote of a node that waits for a marker or an admission, if this client will never give it one.
    pub(crate) fn explain(&self, node: usize, address: &Arc<str>, vote: NodeVote) -> NodeVote {
        let is_waiting = match &vote {
            NodeVote::Refused(refusal) => refusal.reason == RefusalReason::Quarantined,
            NodeVote::Failed(error) => error.kind == NodeErrorKind::NotReady,
            NodeVote::Granted | NodeVote::Pending => false,
        };
        let mismatch = is_waiting.then(|| self.state().verdicts.exclusion(node)).flatten();
        mismatch.map_or(vote, |mismatch| NodeVote::Failed(self.error(node, address, mismatch)))
    }

    /// The nodes that this client cannot use in their current state, with the reasons. Asks and changes
    /// nothing.
    pub(crate) fn foreign(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let exclusions = self.exclusions(nodes);
        if self.is_tolerated(&exclusions) { Vec::new() } else { self.errors(nodes, &exclusions) }
    }

    /// As [`foreign`](Self::foreign), and also addresses that are no members, although they prevent no start.
    pub(crate) fn excluded(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let mut exclusions = self.exclusions(nodes);
        if self.is_tolerated(&exclusions) {
            for exclusion in &mut exclusions {
                exclusion.take_if(|mismatch| matches!(mismatch, ConfigMismatch::Behind { .. }));
            }
        }
        self.errors(nodes, &exclusions)
    }

    /// For each node, why this client must not count its replies. Asks and changes nothing.
    pub(crate) fn exclusions(&self, nodes: &[Arc<dyn Node>]) -> Vec<Option<ConfigMismatch>> {
        let seen = known_states(nodes);
        self.state().verdicts.judgement(&seen).exclusions
    }

    /// Whether the list of nodes mixes two fleets.
    pub(crate) fn is_mixed(&self, nodes: &[Arc<dyn Node>]) -> bool {
        let seen = known_states(nodes);
        self.state().verdicts.judgement(&seen).mixed.is_some()
    }

    /// Nodes that only lose their vote prevent no start while the others are a quorum.
    fn is_tolerated(&self, mismatches: &[Option<ConfigMismatch>]) -> bool {
        let found = || mismatches.iter().flatten().filter(|mismatch| !mismatch.is_transient());
        found().all(|mismatch| mismatch.is_tolerable()) && !self.guard.quorum.blocked_by(found().count())
    }

    pub(super) fn errors(
        &self,
        nodes: &[Arc<dyn Node>],
        mismatches: &[Option<ConfigMismatch>],
    ) -> Vec<NodeError> {
        let error = |node: usize| Some(self.error(node, &nodes[node].address().into(), mismatches[node]?));
        (0..nodes.len()).filter_map(error).collect()
    }

    /// Formats a mismatch, with the addresses of the set that the client should have.
    pub(crate) fn error(&self, node: usize, address: &Arc<str>, mismatch: ConfigMismatch) -> NodeError {
        let known = self.state().verdicts.expected_set(node, mismatch).map(|(number, members)| {
            format!(" (addresses of node set {number}: {})", members.addresses().join(", "))
        });
        NodeError::without_effect(
            address,
            rejection::kind_of(mismatch),
            format!("{mismatch}{}", known.unwrap_or_default()),
        )
    }
}
