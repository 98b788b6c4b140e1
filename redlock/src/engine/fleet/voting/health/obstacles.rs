//! Predicts which nodes would not grant to this client now.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::NodeHealth;
use crate::engine::fleet::readiness::{FleetSnapshot, NodeSnapshot, Obstacle, ObstacleKind, Usage};
use crate::engine::fleet::voting::rejection;
use crate::env::Env;
use crate::id::{Instant, MemoryStatus};
use crate::node::{Grant, Node, NodeError, NodeErrorKind};
use crate::protocol::Trust;
use crate::protocol::safety::admit::{Evidence, Facts, GrantFacts, Purpose, Servers, admit};

impl NodeHealth {
    /// The nodes that would not grant now, and the state from which their return is predicted. Changes nothing.
    pub(crate) fn assess<'a>(
        &'a self,
        env: &'a dyn Env,
        nodes: &'a [Arc<dyn Node>],
    ) -> BoxFuture<'a, (Vec<Obstacle>, Arc<FleetSnapshot>)> {
        Box::pin(async move {
            // The monitor of a running client has seen the nodes before.
            let is_first_inspection = self.usage.get() == Usage::Unknown;
            self.usage.observe_markers(nodes);
            if is_first_inspection && self.usage.get() == Usage::New {
                self.usage.search_new_nodes(env, nodes).await;
            }
            let now = env.now();
            let snapshot = self.snapshot(nodes, now);
            (self.obstacles(nodes, now), snapshot)
        })
    }

    /// A snapshot of the markers and clocks. Contacts no node.
    pub(crate) fn snapshot(&self, nodes: &[Arc<dyn Node>], now: Instant) -> Arc<FleetSnapshot> {
        self.observe_clocks(nodes);
        let known: Vec<_> =
            nodes.iter().map(|node| (node.address().into(), node.standing(), node.clock())).collect();
        let state = self.state();
        let nodes = known.into_iter().enumerate().map(|(index, (address, status, reading))| NodeSnapshot {
            address,
            status,
            clock: reading.map(|reading| reading.at(now)),
            is_clock_trusted: !self.is_watched(index) || state.clocks.trust(index, now) == Trust::Trusted,
        });
        Arc::new(FleetSnapshot { wanted: self.guard.wanted, usage: self.usage.get(), nodes: nodes.collect() })
    }

    fn observe_clocks(&self, nodes: &[Arc<dyn Node>]) {
        for (index, node) in nodes.iter().enumerate().filter(|(index, _)| self.is_watched(*index)) {
            if let Some(reading) = node.clock() {
                self.state().clocks.observe(index, reading.least, reading.most, reading.taken);
            }
        }
    }

    /// The nodes that would not grant now, with the reasons, by their settings, markers and clocks.
    pub(crate) fn obstacles(&self, nodes: &[Arc<dyn Node>], now: Instant) -> Vec<Obstacle> {
        self.observe_clocks(nodes);
        let foreign = self.errors(nodes, &self.exclusions(nodes));
        let mut counted = Servers::default();
        let kind = |(index, node): (usize, &Arc<dyn Node>)| {
            let address: Arc<str> = node.address().into();
            let (status, reading) = (node.standing(), node.clock());
            if let Some(error) = foreign.iter().find(|error| error.node == address) {
                return Some(Obstacle { node: address, kind: ObstacleKind::Failed(error.clone()) });
            }
            let kind = match ObstacleKind::of_marker(status, reading.map(|reading| reading.at(now))) {
                Some(kind) => kind,
                // The connection may have ended after a successful probe.
                None if status == MemoryStatus::Unknown => ObstacleKind::Failed(NodeError::without_effect(
                    &address,
                    NodeErrorKind::Disconnected,
                    "not connected",
                )),
                // Check whether a grant of this node would count.
                None => {
                    let grant = Grant { counter: self.has_fencing.then_some(u64::MAX), ..Grant::default() };
                    let (membership, clock, clock_too_far) = self.examine_grant(index, &**node, &grant, now);
                    // The caller reports the preflight checks itself.
                    let grant = GrantFacts {
                        membership,
                        is_checked: true,
                        is_extension: false,
                        counter: None,
                        clock,
                        clock_too_far,
                    };
                    let evidence = Evidence { server: node.incarnation(), facts: Facts::Grant(grant) };
                    let found = admit(index, &evidence, &mut counted, &self.guard.on).err()?;
                    ObstacleKind::Failed(rejection::error(found, Purpose::Vote, index, nodes, Some(self)))
                }
            };
            Some(Obstacle { node: address, kind })
        };
        nodes.iter().enumerate().filter_map(kind).collect()
    }
}
