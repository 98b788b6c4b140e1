//! After the recovery phase, an operator repairs the injected errors. A message must name each
//! action.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::NodeErrorKind;
use redlock::{Obstacle, ObstacleKind};

use super::Procedure;
use crate::simulation::call::Action;
use crate::simulation::event::Event;
use crate::simulation::health::RECOVERY;
use crate::simulation::scene::Scene;
use crate::simulation::sets::{List, name_of};
use crate::simulation::world::World;

/// More actions than the mistakes of one run need.
const MAX_ACTIONS: usize = 6;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// An action that a message asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Advice {
    /// Give the client the list that the command has issued.
    CorrectList,
    /// Give each address its own server.
    SeparateServers,
    /// Run `redlock nodes` to its end.
    CompleteChange,
    /// Empty the server that has joined another fleet.
    EmptyStray,
    /// Set the policy `noeviction`.
    StopEviction,
}

impl Advice {
    fn of(message: &str) -> Option<Self> {
        let phrases = [
            ("empty this one server", Self::EmptyStray),
            ("noeviction", Self::StopEviction),
            ("correct the list of nodes", Self::CorrectList),
            ("check the list of nodes", Self::CorrectList),
            ("restart it with the list", Self::CorrectList),
            ("go back to the list of that set", Self::CorrectList),
            ("all clients must name the same nodes", Self::CorrectList),
            ("separate server", Self::SeparateServers),
            ("a server of its own", Self::SeparateServers),
            ("`redlock nodes", Self::CompleteChange),
        ];
        phrases.into_iter().find(|(phrase, _)| message.contains(phrase)).map(|(_, advice)| advice)
    }
}

impl World {
    /// Brings back every node of every client, and then completes the change that was left.
    pub(crate) async fn repair(self: &Arc<Self>) {
        self.repair_clients().await;
        if self.setting.has_procedure(Procedure::Eviction) {
            // A running client refuses a server until it repeats its checks.
            self.sim.sleep(RECOVERY).await;
        }
        if self.setting.spare > 0 {
            self.complete_changes().await;
            (0..self.clients.len()).for_each(|client| self.reconfigure(client));
            self.repair_clients().await;
        }
    }

    async fn repair_clients(self: &Arc<Self>) {
        for client in 0..self.clients.len() {
            if !self.ledger.now().scene.crashed[client] {
                self.repair_client(client).await;
            }
        }
    }

    async fn repair_client(self: &Arc<Self>, client: usize) {
        let mut message = String::new();
        for _ in 0..MAX_ACTIONS {
            let Err(complaint) = self.await_nodes(client).await else { return };
            message = complaint;
            let Some(advice) = Advice::of(&message) else { break };
            self.ledger.tell(&Event::Advised { client, advice });
            match advice {
                Advice::CorrectList => {
                    // The rival may have opened a set without learning of it.
                    if self.list_of(client) == self.latest_list() {
                        self.complete_changes().await;
                    }
                    self.reconfigure(client);
                }
                Advice::EmptyStray => self
                    .nodes_where(|scene, node| scene.is_astray(node) || scene.is_left_by_init(node))
                    .for_each(|node| self.flush(node)),
                Advice::StopEviction => {
                    // An evicted lock may be held for this long.
                    self.sim.sleep(self.setting.longest_ttl).await;
                    for node in self.nodes_where(Scene::evicts) {
                        self.ledger.tell(&Event::EvictionSet { node, evicts: false });
                    }
                }
                Advice::SeparateServers => self.end_alias(),
                Advice::CompleteChange => {
                    self.complete_changes().await;
                    if message.contains("If the change has removed this node, correct the list") {
                        self.reconfigure(client);
                    }
                }
            }
        }
        let list = self.list_of(client);
        self.ledger
            .violate("nodes return", format!("a node of {list} stays out; client {client} says: {message}"));
    }

    fn nodes_where(&self, applies: fn(&Scene, usize) -> bool) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(move |&node| applies(&self.ledger.now().scene, node))
    }

    pub(crate) fn list_of(&self, client: usize) -> List {
        self.ledger.now().scene.sets.configured[client].clone()
    }

    /// Runs a process of the client until all its nodes serve it. Otherwise returns what it says
    /// about the others.
    async fn await_nodes(self: &Arc<Self>, client: usize) -> Result<(), String> {
        let list = self.list_of(client);
        let is_done = || self.list_of(client) != list || self.ledger.now().scene.is_whole(&list);
        if is_done() {
            return Ok(());
        }
        let process = loop {
            // Earlier requests may still hold up the connections.
            if let Some(built) = self.start_once(client, Action::Build).await {
                break built.map_err(|error| error.to_string())?;
            }
        };
        // A quarantine, a late admission, and the same again after a clock was set.
        let limit = self.sim.now() + 5 * self.setting.longest_ttl + Duration::from_secs(2);
        loop {
            let readiness = process.readiness().await;
            if is_done() {
                break;
            }
            let is_out = |obstacle: &&Obstacle| self.is_out(&list, obstacle);
            let obstacles = readiness.iter().flat_map(|readiness| &readiness.obstacles).filter(is_out);
            let (mut message, mut is_final) = (String::new(), false);
            for obstacle in obstacles {
                message += &format!("{obstacle}; ");
                is_final |= matches!(&obstacle.kind, ObstacleKind::Failed(error) if error.kind == NodeErrorKind::Foreign);
            }
            let is_late = readiness.is_some() && self.sim.now() > limit;
            if let Some(readiness) = readiness.filter(|readiness| is_late && !readiness.is_ready()) {
                message = readiness.to_string();
            }
            if is_late || (is_final && Advice::of(&message).is_some()) {
                process.shut_down(Duration::ZERO).await;
                return Err(message);
            }
            self.sim.sleep(POLL_INTERVAL).await;
        }
        process.shut_down(Duration::ZERO).await;
        // The client may have got another list meanwhile.
        if self.list_of(client) == list { Ok(()) } else { Box::pin(self.await_nodes(client)).await }
    }

    fn is_out(&self, list: &List, obstacle: &Obstacle) -> bool {
        let scene = &self.ledger.now().scene;
        let is_named = |&&address: &&usize| *obstacle.node == name_of(address);
        // The marker of a server that a change adds or removes serves both sets, so the issued list
        // decides.
        let members = &scene.sets.issued[list.number].addresses;
        let node = members.iter().find(is_named).map(|&address| self.resolver.resolve(address).node);
        node.is_none_or(|node| !scene.serves(node, list)) || scene.alias.is_some()
    }
}
