//! Predicts which nodes would not grant to this client now.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::RestartGuardState;
use crate::engine::fleet::readiness::{FleetSnapshot, NodeSnapshot, Obstacle, ObstacleKind, Usage};
use crate::engine::fleet::voting::rejection;
use crate::env::Env;
use crate::id::{Instant, MemoryStatus};
use crate::node::{Grant, Node, NodeError, NodeErrorKind};
use crate::protocol::Trust;
use crate::protocol::safety::validation::{
    Evidence, Facts, GrantFacts, Purpose, Rejection, Servers, Validated, validate_reply,
};

impl RestartGuardState {
    /// The nodes that would not grant now, and a snapshot for predicting when they will. Does not
    /// write to the nodes.
    pub(crate) fn predict<'a>(
        &'a self,
        env: &'a dyn Env,
        nodes: &'a [Arc<dyn Node>],
    ) -> BoxFuture<'a, (Vec<Obstacle>, Arc<FleetSnapshot>)> {
        Box::pin(async move {
            // If the nodes look new on the first inspection, check whether they still store locks
            // from earlier use. A running client skips this, because its monitor has seen the nodes
            // before.
            let is_first_inspection = self.usage.get() == Usage::Unknown;
            self.usage.observe_markers(nodes);
            if is_first_inspection && self.usage.get() == Usage::New {
                self.usage.search_new_nodes(env, nodes).await;
            }

            let now = env.now();
            let snapshot = self.snapshot(nodes, now);
            (self.obstacles(nodes, env), snapshot)
        })
    }

    /// A snapshot of the markers and clocks. Does not contact the nodes.
    pub(crate) fn snapshot(&self, nodes: &[Arc<dyn Node>], now: Instant) -> Arc<FleetSnapshot> {
        self.observe_clocks(nodes);

        // The nodes are read first, outside of the mutex.
        let known: Vec<_> =
            nodes.iter().map(|node| (node.address().into(), node.memory_status(), node.clock())).collect();

        let state = self.state();
        let nodes = known.into_iter().enumerate().map(|(index, (address, status, reading))| NodeSnapshot {
            address,
            status,
            clock: reading.map(|reading| reading.at(now)),
            is_clock_trusted: !self.is_watched(index) || state.clocks.trust(index, now) == Trust::Trusted,
        });
        Arc::new(FleetSnapshot {
            wanted: self.rules.wanted,
            usage: self.usage.get(),
            trusts_aof: self.trusts_aof,
            nodes: nodes.collect(),
        })
    }

    /// The nodes that would not grant now because of their settings, markers or clocks, with the
    /// reasons.
    pub(crate) fn obstacles(&self, nodes: &[Arc<dyn Node>], env: &dyn Env) -> Vec<Obstacle> {
        let now = env.now();
        self.observe_clocks(nodes);
        let foreign = self.errors(nodes, &self.exclusions(nodes));

        let mut counted = Servers::default();
        let mut obstacles = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            let address: Arc<str> = node.address().into();
            let status = node.memory_status();
            let time = node.clock().map(|reading| reading.at(now));

            let kind = if let Some(error) = foreign.iter().find(|error| error.node == address) {
                ObstacleKind::Failed(error.clone())
            } else if status.marker().is_some()
                && let Some(lead) = self.lead_if_far_ahead(index, status, env)
            {
                // The quarantine lasts until the clock is corrected.
                let reason = Rejection::ClockTooFar(lead);
                ObstacleKind::Failed(rejection::error(reason, Purpose::Vote, index, nodes, Some(self)))
            } else if let Some(error) = self.awaits_sentinels(index, status) {
                ObstacleKind::Failed(error)
            } else if let Some(kind) = ObstacleKind::of_marker(status, time) {
                kind
            } else if status == MemoryStatus::Unknown {
                // The connection may have ended after a successful probe.
                let error = NodeError::not_applied(&address, NodeErrorKind::Disconnected, "not connected");
                ObstacleKind::Failed(error)
            } else {
                let Err(error) = self.simulate_grant(nodes, index, &mut counted, now) else { continue };
                ObstacleKind::Failed(error)
            };
            obstacles.push(Obstacle { node: address, kind });
        }
        obstacles
    }

    /// The reason why a master still has no marker, if its sentinels have yet to name it.
    fn awaits_sentinels(&self, index: usize, status: MemoryStatus) -> Option<NodeError> {
        let MemoryStatus::Unmarked(_) = status else { return None };
        self.state().nodes[index].awaits_sentinels.clone()
    }

    /// Checks whether a grant from this node would count, by validating a made-up one. `counted`
    /// collects the servers that have been counted so far, so that a server with two addresses is
    /// detected.
    fn simulate_grant(
        &self,
        nodes: &[Arc<dyn Node>],
        index: usize,
        counted: &mut Servers,
        now: Instant,
    ) -> Result<Validated, NodeError> {
        // Include a dummy counter, so that the clock is checked as strictly as for a real fencing
        // token.
        let node = &*nodes[index];
        let grant = Grant { counter: self.has_fencing.then_some(u64::MAX), ..Grant::default() };
        let (membership, clock, clock_too_far) = self.examine_grant(index, node, &grant, now);

        // Assume that the preflight checks passed, because the caller reports them separately.
        let facts = GrantFacts {
            membership,
            is_checked: true,
            eviction: None,
            is_extension: false,
            counter: None,
            clock,
            clock_too_far,
        };
        let evidence = Evidence { server: node.incarnation(), facts: Facts::Grant(facts) };

        validate_reply(index, &evidence, counted, &self.rules.protections)
            .map_err(|reason| rejection::error(reason, Purpose::Vote, index, nodes, Some(self)))
    }
}
