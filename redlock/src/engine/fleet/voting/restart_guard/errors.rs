//! Builds the errors for nodes whose markers do not fit this client.

use std::sync::Arc;

use super::RestartGuardState;
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::voting::rejection;
use crate::node::{Node, NodeError, NodeErrorKind, RefusalReason};
use crate::protocol::safety::restart::ConfigMismatch;

impl RestartGuardState {
    /// If this client has excluded the node, replaces a "quarantined" or "not ready" vote with the
    /// reason for the exclusion. The original vote would suggest a short wait, but this client does
    /// not admit excluded nodes.
    pub(crate) fn explain(&self, node: usize, address: &Arc<str>, vote: NodeVote) -> NodeVote {
        let is_waiting = match &vote {
            NodeVote::Refused(refusal) => refusal.reason == RefusalReason::Quarantined,
            NodeVote::Failed(error) => error.kind == NodeErrorKind::NotReady,
            NodeVote::Granted | NodeVote::Pending => false,
        };
        if !is_waiting {
            return vote;
        }

        let Some(mismatch) = self.state().verdicts.exclusion(node) else { return vote };
        NodeVote::Failed(self.error(node, address, mismatch))
    }

    /// Like [`foreign`](Self::foreign), but also reports non-members that do not prevent startup.
    pub(crate) fn excluded(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let mut exclusions = self.exclusions(nodes);

        if self.is_tolerated(&exclusions) {
            // A node that has only missed a change of the node set is left out.
            for exclusion in &mut exclusions {
                if matches!(exclusion, Some(ConfigMismatch::EarlierNodeSet { .. })) {
                    *exclusion = None;
                }
            }
        }

        self.errors(nodes, &exclusions)
    }

    /// An error for each node that has a mismatch.
    pub(super) fn errors(
        &self,
        nodes: &[Arc<dyn Node>],
        mismatches: &[Option<ConfigMismatch>],
    ) -> Vec<NodeError> {
        let mut errors = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            if let Some(mismatch) = mismatches[index] {
                errors.push(self.error(index, &node.address().into(), mismatch));
            }
        }
        errors
    }

    /// Builds the error for a mismatch. If it is known which node set the client should be using,
    /// the text lists that set's addresses.
    pub(crate) fn error(&self, node: usize, address: &Arc<str>, mismatch: ConfigMismatch) -> NodeError {
        let expected_set = self.state().verdicts.expected_set(node, mismatch);
        let detail = match expected_set {
            Some((number, members)) => {
                format!("{mismatch} (addresses of node set {number}: {})", members.addresses().join(", "))
            }
            None => mismatch.to_string(),
        };

        NodeError::not_applied(address, rejection::kind_of(mismatch), detail)
            .with_cause(rejection::cause_of(mismatch))
    }
}
