//! Restarts that replay an AOF, or that bring back a setting which evicts keys.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::{Mark, MarkRequest, Node};

use super::Procedure;
use crate::simulation::event::Event;
use crate::simulation::network::Cut;
use crate::simulation::world::World;

impl World {
    pub(super) async fn restart_with_eviction(&self) {
        while self.setting.has_procedure(Procedure::Eviction) {
            self.sim.sleep(self.millis(800)).await;
            let node = self.any_member();
            if !self.may_lose(node) {
                continue;
            }
            if self.setting.has_procedure(Procedure::Aof) {
                self.replay_aof(node, self.nodes[node].signed_at(), 0);
            } else {
                self.restart_empty(node);
            }
            self.ledger.tell(&Event::EvictionSet { node, evicts: true });
            for _ in 0..self.below(20) {
                self.sim.sleep(self.millis(400)).await;
                self.evict(node);
            }
            // Otherwise it stays so until a message says what to do.
            if self.below(4) > 0 {
                self.sim.sleep(self.setting.longest_ttl).await;
                self.ledger.tell(&Event::EvictionSet { node, evicts: false });
            }
        }
    }

    /// Evicts the keys of writers.
    fn evict(&self, node: usize) {
        for name in &self.names {
            if self.ledger.now().scene.has_writer(node, name) {
                self.nodes[node].node.evict(name);
                self.ledger.tell(&Event::Evicted { node, name });
            }
        }
    }

    pub(super) async fn restart_with_aof(&self) {
        while self.setting.has_procedure(Procedure::Aof) {
            self.sim.sleep(self.millis(800)).await;
            let node = self.any_member();
            match self.below(6) {
                0 => self.replace_by_copy(node, self.setting.longest_ttl + self.millis(500), 0).await,
                // A replay that drops the locks leaves as little as a copy.
                1 => self.replace_by_copy(node, Duration::ZERO, 1).await,
                // A rewrite has dropped the signature.
                2 if self.may_lose(node) => self.replay_aof(node, None, 0),
                _ => {
                    self.cut_all(node, Cut::Refused);
                    self.sim.sleep(self.millis(self.dice().one_of(&[50, 300, 1_500]))).await;
                    if self.may_lose(node) {
                        self.replay_aof(node, self.nodes[node].signed_at(), 0);
                    }
                    self.mend_node(node);
                }
            }
        }
    }

    /// Copies the marker and roster of a server. The copy idles, and then takes the place of that
    /// server.
    async fn replace_by_copy(&self, node: usize, idle: Duration, dropped_commands: u64) {
        let (server, signed_at) = (|| Arc::clone(&self.nodes[node].node), self.nodes[node].signed_at());
        let Some(marker) = self.ledger.now().scene.marker(node) else { return };
        let roster = server().probe().await.expect("a table in memory").roster.unwrap_or_default();
        self.sim.sleep(idle).await;
        let Some(floor) = marker.floor.filter(|_| self.may_lose(node)) else { return };
        self.flush(node);
        let mark = Mark::Init { incarnation: marker.incarnation, floor };
        server().mark(MarkRequest::new(marker.node_set, mark)).await.expect("a table in memory");
        server().swap_roster(Vec::new(), roster).await.expect("a table in memory");
        self.ledger.count(if idle.is_zero() { "an incomplete replay" } else { "a stale clone" });
        self.replay_aof(node, signed_at, dropped_commands);
    }

    /// Restarts a server with its data. Clients reach it now, so the library judges its AOF now.
    fn replay_aof(&self, node: usize, signed_at: Option<u64>, dropped_commands: u64) {
        if self.ledger.now().scene.is_astray(node) {
            return self.restart_empty(node);
        }
        self.nodes[node].restart();
        self.nodes[node].node.restart_from_aof(signed_at, dropped_commands);
        let is_trusted = self.ledger.now().scene.marker(node).is_some();
        self.ledger.tell(&Event::Replayed { node, is_trusted });
        (0..self.clients.len()).for_each(|client| self.reset(client, node));
    }

    fn any_member(&self) -> usize {
        self.dice().one_of(&self.resolver.nodes_of(&self.latest_list()))
    }
}
