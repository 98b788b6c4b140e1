//! Repeats the examination of servers that have passed it, because one can begin to evict keys.
//! The rule is in `protocol::safety::eviction`.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use crate::engine::fleet::voting::examine::{Criteria, ExaminedNode, examine, hazard_of};
use crate::engine::fleet::{CheckState, Driver};
use crate::node::MemoryStatus;
use crate::protocol::safety::assess::Hazard;
use crate::protocol::safety::eviction::Eviction;

/// The interval between two checks while all nodes can vote.
const INTERVAL: Duration = Duration::from_secs(15);
/// The interval while a node cannot vote.
const SHORT_INTERVAL: Duration = Duration::from_secs(5);

/// Receives the result of each regular check, after it has taken effect.
pub(crate) trait StatusReporter: Send {
    /// Returns whether all nodes can vote.
    fn report<'a>(&'a mut self, driver: &'a Driver, examined: &'a [ExaminedNode]) -> BoxFuture<'a, bool>;
}

/// Starts the regular checks, which end with the client.
pub(crate) fn start(driver: &Arc<Driver>, criteria: Criteria, mut reporter: Box<dyn StatusReporter>) {
    let checked = Arc::clone(driver);

    driver.spawn_until_closed(Box::pin(async move {
        // Report a server that failed the checks of the start at once. Otherwise a restart of the
        // client would resolve the alert about it.
        let mut pause = if checked.checks.has_refused() { Duration::ZERO } else { INTERVAL };
        loop {
            checked.env.sleep_until(checked.env.now().saturating_add(pause)).await;
            let examined = checked.recheck_all(criteria).await;

            let can_all_vote = reporter.report(&checked, &examined).await;
            pause = if can_all_vote { INTERVAL } else { SHORT_INTERVAL };
        }
    }));
}

impl Driver {
    /// Probes and examines all nodes, and records which of them evict keys.
    pub(crate) async fn recheck_all(&self, criteria: Criteria) -> Vec<ExaminedNode> {
        // A forked child must not lock its parent's mutexes.
        if self.is_forked() {
            let failed = |node: usize| {
                ExaminedNode::new(&*self.nodes[node], MemoryStatus::Unknown, Err(self.fork_error(node)))
            };
            return (0..self.nodes.len()).map(failed).collect();
        }

        let mut probes = self.probe_each(0..self.nodes.len(), criteria.timeout()).await;
        probes.sort_unstable_by_key(|&(node, _)| node);
        let probes = probes.into_iter().map(|(_, reply)| reply).collect();

        let examined = examine(&*self.env, &self.nodes, probes, criteria).await;
        for (node, result) in examined.iter().enumerate() {
            self.note_eviction(node, result, criteria);
        }
        examined
    }

    /// Repeats the checks of a node for as long as it evicts, because not every client has regular
    /// checks.
    pub(super) async fn watch_eviction(&self, node: usize, criteria: Option<Criteria>) -> ! {
        while self.checks.eviction(node) == Eviction::On
            && let Some(criteria) = criteria
            && let Some(server) = self.checks.passed(node)
        {
            self.env.sleep_until(self.env.now().saturating_add(SHORT_INTERVAL)).await;
            let examined = self.examine_one(node, server.identity, criteria).await;
            self.note_eviction(node, &examined, criteria);
        }

        pending().await
    }

    /// Records whether this node was found to evict keys.
    pub(super) fn note_eviction(&self, node: usize, examined: &ExaminedNode, criteria: Criteria) {
        // Only tests switch a protection off.
        if !self.protections.preflight() || !self.protections.process_check() {
            return;
        }
        // A process that has yet to pass vetting has no vote to lose.
        if self.checks.state(node) != CheckState::Passed {
            return;
        }

        // A server that has not replied may still evict.
        let evicts = examined.fitness.is_refused_for(Hazard::Eviction);
        let is_complete = examined.examination().is_some_and(|found| found.absent_members.is_empty());
        if !evicts && !is_complete {
            return;
        }

        self.record_eviction(node, examined, criteria);
        if evicts {
            // Wake the node's task, which waits for the setting to be corrected.
            self.checks.request(node);
        }
    }

    /// Records the servers that evict keys, before any is vetted.
    pub(crate) fn note_eviction_unvetted(&self, examined: &[ExaminedNode], criteria: Criteria) {
        for (node, result) in examined.iter().enumerate() {
            self.record_eviction(node, result, criteria);
        }
    }

    fn record_eviction(&self, node: usize, examined: &ExaminedNode, criteria: Criteria) {
        let evicts = examined.fitness.is_refused_for(Hazard::Eviction);
        let reason = if evicts { describe_eviction(examined) } else { None };

        self.checks.record_eviction(node, evicts, reason, self.env.now(), criteria.longest_lock());
    }
}

/// The store's own words for its eviction.
fn describe_eviction(examined: &ExaminedNode) -> Option<String> {
    let examination = examined.examination()?;
    let finding = examination.findings.iter().find(|found| hazard_of(found) == Some(Hazard::Eviction))?;
    Some(examination.with_own_advice(finding.clone()).to_string_without_node())
}
