//! Finds the nodes whose markers prevent the start of this client.

use std::sync::Arc;

use super::NodeHealth;
use crate::node::{Node, NodeError, NodeErrorKind};
use crate::protocol::restart::{self, ConfigMismatch, ObservedNode};

impl NodeHealth {
    /// The nodes that prevent a start, as the monitor last saw them.
    pub(crate) fn mismatches(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let mismatches: Vec<_> = self.state().nodes.iter().map(|known| known.mismatch).collect();
        self.errors(nodes, &mismatches)
    }

    /// The nodes that this client cannot use in their current state, with the reasons. Asks and changes
    /// nothing.
    pub(crate) fn foreign(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        self.errors(nodes, &self.exclusions(nodes))
    }

    /// For each node, why this client must not count its replies. Asks and changes nothing.
    pub(crate) fn exclusions(&self, nodes: &[Arc<dyn Node>]) -> Vec<Option<ConfigMismatch>> {
        let seen = nodes.iter().map(|node| ObservedNode { standing: node.standing(), ceiling: None });
        let has_epochs = self.protections.node_set_epoch();
        let seen: Vec<_> = seen.collect();
        let steps = restart::steps(&seen, restart::agree(self.wanted, &seen, has_epochs), has_epochs);
        let mismatches = steps.into_iter().map(|step| match step {
            restart::Step::Foreign(mismatch) => Some(mismatch),
            _ => None,
        });
        mismatches.collect()
    }

    /// Nodes that only missed a change of the node set are no error while the others are a quorum.
    fn errors(&self, nodes: &[Arc<dyn Node>], mismatches: &[Option<ConfigMismatch>]) -> Vec<NodeError> {
        let found = || mismatches.iter().flatten();
        let are_behind = found().all(|mismatch| matches!(mismatch, ConfigMismatch::Behind { .. }));
        if are_behind && !self.quorum.blocked_by(found().count()) {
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
