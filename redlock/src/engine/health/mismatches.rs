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
        self.start_errors(nodes, &mismatches)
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
        self.start_errors(nodes, &self.exclusions(nodes))
    }

    /// As [`foreign`](Self::foreign), and also addresses that are no members, although they prevent no start.
    pub(crate) fn excluded(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let mut exclusions = self.exclusions(nodes);
        if self.is_tolerated(&exclusions) {
            for exclusion in &mut exclusions {
                exclusion.take_if(|mismatch| matches!(mismatch, ConfigMismatch::Behind { .. }));
            }
        }
        errors(nodes, &exclusions)
    }

    /// For each node, why this client must not count its replies. Asks and changes nothing.
    pub(crate) fn exclusions(&self, nodes: &[Arc<dyn Node>]) -> Vec<Option<ConfigMismatch>> {
        let seen = nodes.iter().map(|node| ObservedNode { standing: node.standing(), ceiling: None });
        let judge = |list: &[Entry<'_>]| membership::judge(self.wanted, list, &self.protections);
        self.with_list(nodes, &seen.collect::<Vec<_>>(), judge).exclusions
    }

    fn start_errors(&self, nodes: &[Arc<dyn Node>], mismatches: &[Option<ConfigMismatch>]) -> Vec<NodeError> {
        if self.is_tolerated(mismatches) { Vec::new() } else { errors(nodes, mismatches) }
    }

    /// Nodes that only lose their vote prevent no start while the others are a quorum.
    fn is_tolerated(&self, mismatches: &[Option<ConfigMismatch>]) -> bool {
        use ConfigMismatch::{Behind, Returned, Stranger};
        let found = || mismatches.iter().flatten();
        found().all(|mismatch| matches!(mismatch, Behind { .. } | Stranger { .. } | Returned))
            && !self.quorum.blocked_by(found().count())
    }
}

pub(super) fn errors(nodes: &[Arc<dyn Node>], mismatches: &[Option<ConfigMismatch>]) -> Vec<NodeError> {
    let error = |(node, mismatch): (&Arc<dyn Node>, &Option<ConfigMismatch>)| {
        Some(NodeError::without_effect(
            &node.address().into(),
            NodeErrorKind::Foreign,
            mismatch.as_ref()?.to_string(),
        ))
    };
    nodes.iter().zip(mismatches).filter_map(error).collect()
}
