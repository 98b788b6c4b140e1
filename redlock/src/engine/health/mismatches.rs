//! Finds the nodes whose markers prevent the start of this client.

use std::sync::Arc;

use super::NodeHealth;
use crate::engine::report::NodeVote;
use crate::node::{Node, NodeError, NodeErrorKind, RefusalReason};
use crate::protocol::membership::{self, Entry};
use crate::protocol::restart::{ConfigMismatch, ObservedNode};

impl NodeHealth {
    /// The nodes that prevent a start, as the monitor last saw them.
    pub(crate) fn mismatches(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let mismatches: Vec<_> = self.state().nodes.iter().map(|known| known.mismatch).collect();
        self.errors(nodes, &mismatches)
    }

    /// Replaces the vote of a node that waits for a marker or an admission, if this client will never give it one.
    pub(crate) fn explain(&self, node: usize, address: &Arc<str>, vote: NodeVote) -> NodeVote {
        let is_waiting = match &vote {
            NodeVote::Refused(refusal) => refusal.reason == RefusalReason::Quarantined,
            NodeVote::Failed(error) => error.kind == NodeErrorKind::NotReady,
            NodeVote::Granted | NodeVote::Pending => false,
        };
        match is_waiting.then(|| self.state().nodes.get(node)?.mismatch).flatten() {
            Some(mismatch) => NodeVote::Failed(NodeError::without_effect(
                address,
                NodeErrorKind::Foreign,
                mismatch.to_string(),
            )),
            None => vote,
        }
    }

    /// The nodes that this client cannot use in their current state, with the reasons. Asks and changes
    /// nothing.
    pub(crate) fn foreign(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        self.errors(nodes, &self.exclusions(nodes))
    }

    /// For each node, why this client must not count its replies. Asks and changes nothing.
    pub(crate) fn exclusions(&self, nodes: &[Arc<dyn Node>]) -> Vec<Option<ConfigMismatch>> {
        let seen = nodes.iter().map(|node| ObservedNode { standing: node.standing(), ceiling: None });
        let judge = |list: &[Entry<'_>]| membership::judge(self.wanted, list, &self.protections);
        self.with_list(nodes, &seen.collect::<Vec<_>>(), judge).exclusions
    }

    /// Nodes that only lose their vote are no error while the others are a quorum.
    fn errors(&self, nodes: &[Arc<dyn Node>], mismatches: &[Option<ConfigMismatch>]) -> Vec<NodeError> {
        use ConfigMismatch::{Behind, Returned, Stranger};
        let found = || mismatches.iter().flatten();
        let only_lose_votes =
            found().all(|mismatch| matches!(mismatch, Behind { .. } | Stranger { .. } | Returned));
        if only_lose_votes && !self.quorum.blocked_by(found().count()) {
            return Vec::new();
        }
        let errors = nodes.iter().zip(mismatches).filter_map(|(node, &mismatch)| {
            Some(NodeError::without_effect(
                &node.address().into(),
                NodeErrorKind::Foreign,
                mismatch?.to_string(),
            ))
        });
        errors.collect()
    }
}
