//! Finds the nodes whose markers prevent this client from starting.

use std::sync::Arc;

use super::{RestartGuardState, known_states};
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

    /// The errors of all excluded nodes if they prevent this client from starting, and otherwise an
    /// empty list. Does not contact the nodes.
    pub(crate) fn foreign(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let exclusions = self.exclusions(nodes);
        if self.is_tolerated(&exclusions) { Vec::new() } else { self.errors(nodes, &exclusions) }
    }

    /// The errors of the nodes without markers whose quarantine this client would end too early.
    pub(crate) fn short_quarantines(&self, nodes: &[Arc<dyn Node>]) -> Vec<NodeError> {
        let mismatches: Vec<_> =
            (0..nodes.len()).map(|node| self.state().verdicts.short_quarantine(node)).collect();
        self.errors(nodes, &mismatches)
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

    /// For each node, why this client must not count its replies. Does not send requests or change
    /// any state.
    pub(crate) fn exclusions(&self, nodes: &[Arc<dyn Node>]) -> Vec<Option<ConfigMismatch>> {
        let seen = known_states(nodes);
        self.state().verdicts.judgement(&seen).exclusions
    }

    /// Whether the list of nodes mixes two fleets.
    pub(crate) fn is_mixed(&self, nodes: &[Arc<dyn Node>]) -> bool {
        let seen = known_states(nodes);
        self.state().verdicts.judgement(&seen).mixed.is_some()
    }

    /// Whether the client may start: each permanent mismatch affects only its own node, and the
    /// remaining nodes form a quorum.
    fn is_tolerated(&self, mismatches: &[Option<ConfigMismatch>]) -> bool {
        let mut lost_votes = 0;
        for mismatch in mismatches.iter().flatten() {
            if mismatch.is_transient() {
                continue;
            }
            if !mismatch.is_tolerable() {
                return false;
            }
            lost_votes += 1;
        }

        !self.rules.quorum.blocked_by(lost_votes)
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
