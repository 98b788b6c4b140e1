//! Addresses that move to other servers.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::Node;

use super::Procedure;
use crate::simulation::event::Event;
use crate::simulation::spy::Spy;
use crate::simulation::world::World;

/// Longer than one pass of a client's monitor, with a probe that times out.
const MONITOR_PASS: Duration = Duration::from_millis(700);

impl World {
    pub(super) async fn move_addresses(&self) {
        let procedures = [Procedure::MoveAddress, Procedure::Alias].into_iter();
        let procedures: Vec<_> =
            procedures.filter(|&procedure| self.setting.has_procedure(procedure)).collect();
        while !procedures.is_empty() {
            self.sim.sleep(MONITOR_PASS * 3 / 2 + self.millis(400)).await;
            let addresses = self.latest_list().addresses;
            let (address, other) = (self.dice().one_of(&addresses), self.dice().one_of(&addresses));
            let home = self.resolver.resolve(address).node;
            if !self.may_lose(home) {
                continue;
            }
            match self.dice().one_of(&procedures) {
                Procedure::Alias if other != address => {
                    self.bind(address, self.resolver.resolve(other).node, false);
                    self.sim.sleep(self.millis(2_000)).await;
                    self.bind(address, home, false);
                }
                Procedure::Alias => {}
                _ => self.move_and_return(address, home).await,
            }
        }
    }

    async fn move_and_return(&self, address: usize, home: usize) {
        let stand_in = self.unused_node();
        self.flush(stand_in);
        self.bind(address, stand_in, false);
        self.sim
            .sleep(self.setting.longest_ttl * self.dice().one_of(&[0, 2, 2, 2, 2, 2]) + self.millis(1_000))
            .await;
        if !self.may_lose(stand_in) {
            return;
        }
        // A return is safe only if every client has seen both servers. Otherwise the server must be
        // flushed first.
        let is_seen =
            self.spies().iter().all(|spy| spy.address.index != address || self.saw(spy, [home, stand_in]));
        let keeps_data = is_seen && !self.setting.has_procedure(Procedure::ChangeSet);
        if !keeps_data {
            self.flush(home);
        }
        self.bind(address, home, keeps_data);
    }

    /// Whether a process has had the time to notice the current incarnations of both servers at its
    /// address.
    fn saw(&self, spy: &Arc<Spy>, nodes: [usize; 2]) -> bool {
        let scene = &self.ledger.now().scene;
        let Some(client) = spy.process().map(|process| scene.processes[process].client) else { return false };
        let was_seen = |node: usize| {
            spy.seen_servers().iter().any(|seen_server| {
                self.nodes[node].incarnation() == Some(seen_server.incarnation)
                    && seen_server.first.max(scene.paused[client]) + MONITOR_PASS <= seen_server.last
            })
        };
        scene.crashed[client] || nodes.into_iter().all(was_seen)
    }

    /// A new process cannot know that a server has returned, so the operator flushes it first.
    pub(crate) fn flush_returned_nodes(&self) {
        let returned: Vec<_> = self.ledger.now().scene.returned_nodes().collect();
        returned.into_iter().for_each(|node| self.flush(node));
    }

    /// Points an address that shares its server back at its own.
    pub(crate) fn end_alias(&self) {
        let alias = self.ledger.now().scene.alias;
        alias.into_iter().for_each(|(address, home)| self.bind(address, home, false));
    }

    /// A server behind none of the addresses that a list can have.
    fn unused_node(&self) -> usize {
        let addresses = 0..self.setting.nodes + self.setting.spare;
        let used: Vec<_> = addresses.map(|address| self.resolver.resolve(address).node).collect();
        (0..self.nodes.len()).find(|node| !used.contains(node)).expect("one server more than addresses")
    }

    pub(super) fn bind(&self, address: usize, to: usize, is_outdated: bool) {
        let from = self.resolver.resolve(address).node;
        self.ledger.tell(&Event::Moved { address, from, to, is_outdated });
        (0..self.clients.len()).for_each(|client| self.reset(client, from));
    }
}
