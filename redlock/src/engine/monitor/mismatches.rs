//! Finds the nodes whose markers prevent the start of this client.

use std::sync::Arc;

use super::NodeMonitor;
use crate::engine::driver::Driver;
use crate::node::{Node, NodeError, NodeErrorKind};
use crate::protocol::restart::{self, ConfigMismatch, ObservedNode};

impl NodeMonitor {
    /// The nodes that this client cannot use, with the reasons, if they prevent a start. Nodes that missed a
    /// change of the node set do not prevent it while there are enough others.
    pub(crate) fn mismatches(&self, driver: &Driver) -> Vec<NodeError> {
        let state = self.state();
        let mismatches = || state.nodes.iter().filter_map(|known| known.mismatch);
        let behind =
            mismatches().filter(|mismatch| matches!(mismatch, ConfigMismatch::Behind { .. })).count();
        if behind == mismatches().count() && !self.quorum.blocked_by(behind) {
            return Vec::new();
        }
        let nodes = driver.nodes().iter().zip(&state.nodes);
        nodes
            .filter_map(|(node, known)| {
                let detail = known.mismatch?.to_string();
                Some(NodeError::without_effect(&node.address().into(), NodeErrorKind::Foreign, detail))
            })
            .collect()
    }

    /// The nodes that this client cannot use in their current state, with the reasons. Asks and changes
    /// nothing.
    pub(crate) fn foreign(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let seen = nodes.iter().map(|node| ObservedNode { standing: node.standing(), ceiling: None });
        let has_epochs = self.protections.node_set_epoch();
        let seen: Vec<_> = seen.collect();
        let steps = restart::steps(&seen, restart::agree(self.wanted, &seen, has_epochs), has_epochs);
        let mismatches = nodes.iter().zip(steps).filter_map(|(node, step)| match step {
            restart::Step::Foreign(mismatch) => Some((node, mismatch)),
            _ => None,
        });
        let mismatches: Vec<_> = mismatches.collect();
        // As in `mismatches`: these nodes only missed a change of the node set, and the others are enough.
        let are_behind =
            mismatches.iter().all(|(_, mismatch)| matches!(mismatch, ConfigMismatch::Behind { .. }));
        if are_behind && !self.quorum.blocked_by(mismatches.len()) {
            return Vec::new();
        }
        let foreign = mismatches.into_iter().map(|(node, mismatch)| {
            NodeError::without_effect(&node.address().into(), NodeErrorKind::Foreign, mismatch.to_string())
        });
        foreign.collect()
    }
}
