//! Notices that a server has begun to evict keys after it was vetted, and that it has stopped.
//! The rule is in `protocol::safety::eviction`.

use std::future::pending;
use std::time::Duration;

use crate::engine::fleet::voting::preflight::{self, Criteria, Report};
use crate::engine::fleet::voting::rejection;
use crate::engine::fleet::{CheckState, Driver};
use crate::node::NodeError;
use crate::protocol::safety::eviction::{Eviction, EvictionRisk};
use crate::protocol::safety::validation::{Purpose, Rejection};

/// The interval between two checks of a server that evicts.
const INTERVAL: Duration = Duration::from_secs(5);

impl Driver {
    /// Records whether the report shows that this node evicts keys.
    pub(super) fn note_eviction(&self, node: usize, report: &Report, criteria: Criteria) {
        // Only tests switch a protection off.
        if !self.protections.preflight() || !self.protections.process_check() {
            return;
        }
        // A process that has yet to pass vetting has no vote to lose.
        if self.checks.state(node) != CheckState::Passed {
            return;
        }

        // A server that has not replied may still evict.
        let address = self.nodes[node].address();
        let finding = report.eviction(address);
        if finding.is_none() && !report.is_fully_examined(address) {
            return;
        }

        self.checks.record_eviction(node, finding, self.env.now(), criteria.longest_lock());
        if finding.is_some() {
            // Wake the node's task, which waits for the setting to be corrected.
            self.checks.request(node);
        }
    }

    /// Records the servers that evict keys, before any is vetted.
    pub(crate) fn note_eviction_unvetted(&self, report: &Report, criteria: Criteria) {
        for (index, node) in self.nodes.iter().enumerate() {
            let finding = report.eviction(node.address());
            self.checks.record_eviction(index, finding, self.env.now(), criteria.longest_lock());
        }
    }

    /// Repeats the checks of a node for as long as it evicts, because not every client has regular
    /// checks.
    pub(super) async fn watch_eviction(&self, node: usize, criteria: Option<Criteria>) -> ! {
        while self.checks.eviction(node) == Eviction::On
            && let Some(criteria) = criteria
            && let Some(server) = self.checks.passed(node)
        {
            self.env.sleep_until(self.env.now().saturating_add(INTERVAL)).await;
            let report =
                preflight::run_on_one(&self.env, &self.nodes, node, &server.identity, criteria).await;
            self.note_eviction(node, &report, criteria);
        }

        pending().await
    }

    /// The error that a new lock would get from this node because of eviction, if any.
    pub(super) fn eviction_error(&self, node: usize) -> Option<NodeError> {
        let risk = self.checks.eviction(node).risk(self.env.now())?;
        Some(self.explain_eviction(node, risk))
    }

    /// The error for a grant that does not count. While the server evicts, it has the same words as
    /// the error that keeps a new client from starting.
    pub(super) fn explain_eviction(&self, node: usize, risk: EvictionRisk) -> NodeError {
        let error = rejection::error(Rejection::Eviction(risk), Purpose::Vote, node, &self.nodes, None);

        match self.checks.eviction_finding(node) {
            Some(detail) if risk == EvictionRisk::Current => NodeError { detail, ..error },
            _ => error,
        }
    }
}
