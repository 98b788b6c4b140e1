//! Turns the votes of a round that has ended into the reports that its error shows.

use std::sync::Arc;

use super::Driver;
use crate::engine::fleet::readiness::{ObstacleKind, Usage};
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::node::{Cause, NodeError};

impl Driver {
    /// Builds the per-node reports for an error. `votes` has one entry for each node, in order.
    pub(crate) fn report(&self, votes: impl IntoIterator<Item = NodeVote>) -> Vec<NodeReport> {
        self.report_votes(votes.into_iter().collect())
    }

    fn report_votes(&self, votes: Vec<NodeVote>) -> Vec<NodeReport> {
        // If any node is in quarantine, take a snapshot of all nodes. It is needed to predict when
        // the quarantine ends.
        let has_quarantine = votes.iter().enumerate().any(|(node, vote)| self.shows_quarantine(node, vote));
        let snapshot = match &self.restart_guard {
            Some(restart_guard) if has_quarantine => {
                Some(restart_guard.snapshot(&self.nodes, self.env.now()))
            }
            _ => None,
        };

        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        let restart_guard = if self.is_forked() { None } else { self.restart_guard.as_ref() };

        let mut reports = Vec::with_capacity(votes.len());
        for (index, mut vote) in votes.into_iter().enumerate() {
            let address = &self.addresses[index];
            if let Some(restart_guard) = restart_guard {
                vote = restart_guard.explain(index, address, vote);
            }
            if let NodeVote::Failed(error) = &mut vote {
                self.explain_silence(error);
            }

            let quarantine = if vote.is_quarantined() { self.quarantine(index) } else { None };
            reports.push(NodeReport {
                node: Arc::clone(address),
                vote,
                quorum: self.quorum,
                quarantine,
                snapshot: snapshot.clone(),
                is_release: false,
                free_in: None,
            });
        }
        reports
    }

    /// If a request timed out while a DNS lookup for the node is still pending, adds that fact to
    /// the error's text. The backend cannot do so itself, because the engine creates these timeout
    /// errors.
    fn explain_silence(&self, error: &mut NodeError) {
        if error.cause != Cause::Silent || self.is_forked() {
            return;
        }

        let ensemble = self.ensembles().iter().find(|ensemble| *ensemble.address() == *error.node);
        let Some(lookup) = ensemble.and_then(|ensemble| ensemble.describe_pending_lookup()) else { return };

        error.detail = format!("{}, and {lookup}", error.detail);
        error.cause = Cause::NoContact;
    }

    /// Whether the node is in quarantine, or is new and about to begin one.
    fn shows_quarantine(&self, node: usize, vote: &NodeVote) -> bool {
        if !vote.is_not_ready() || self.is_forked() {
            return vote.is_quarantined();
        }

        // Treat "not ready" from a new node as a quarantine. Such a node fails requests until we
        // have read its first marker.
        let is_new =
            self.restart_guard.as_ref().is_some_and(|restart_guard| restart_guard.usage.get() == Usage::New);
        is_new && self.quarantine(node).is_some()
    }

    /// Why the node cannot grant according to its cached marker, for example because it is still in
    /// quarantine.
    fn quarantine(&self, node: usize) -> Option<ObstacleKind> {
        let node = self.nodes.get(node)?;
        let status = node.memory_status();
        let time = node.clock().map(|clock| clock.at(self.env.now()));

        ObstacleKind::of_marker(status, time)
    }
}
