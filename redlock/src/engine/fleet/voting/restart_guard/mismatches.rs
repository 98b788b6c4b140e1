//! Finds the nodes whose markers prevent this client from starting.

use std::sync::Arc;

use super::{RestartGuardState, known_states};
use crate::node::{Node, NodeError};
use crate::protocol::safety::restart::ConfigMismatch;

impl RestartGuardState {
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
    pub(super) fn is_tolerated(&self, mismatches: &[Option<ConfigMismatch>]) -> bool {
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
}
