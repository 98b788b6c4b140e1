//! The connections between clients and nodes. Every change is recorded in [`super::health`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use redlock::env::Env as _;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};

use super::event::Event;
use super::health::{Link, MAX_ROUND_TRIP};
use super::setting::Network;
use super::world::World;

const MAX_RECONNECT_MILLIS: u64 = 350;

/// The ways in which a connection stops working.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cut {
    Refused,
    RequestsLost,
    RepliesLost,
    /// Requests queue up until [`World::mend`].
    Hung,
}

impl World {
    /// Every pair of client and node.
    pub(crate) fn links(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let nodes = self.nodes.len();
        (0..self.clients.len()).flat_map(move |client| (0..nodes).map(move |node| (client, node)))
    }

    /// Returns all connections to the normal state of this run.
    pub(crate) fn mend(&self) {
        self.ledger.tell(&Event::Fault(format_args!("all connections are back to normal")));
        for (client, node) in self.links() {
            if self.setting.dead_node == Some(node) {
                self.clients[client].ways[node].set(Fault::refuse());
                self.record(client, node, Link::Cut);
            } else {
                self.connect(client, node, self.setting.network);
            }
        }
    }

    /// Removes all faults from all connections. Their latency stays.
    pub(crate) fn heal(&self) {
        (0..self.clients.len()).for_each(|client| self.heal_client(client));
    }

    pub(crate) fn heal_client(&self, client: usize) {
        (0..self.nodes.len()).for_each(|node| self.connect(client, node, Network::Slow));
    }

    /// Lets a client reach these nodes and no others.
    pub(crate) fn see(&self, client: usize, nodes: &[usize]) {
        for node in 0..self.nodes.len() {
            if nodes.contains(&node) {
                self.connect(client, node, self.setting.network);
            } else {
                self.cut(client, node, Cut::Refused);
            }
        }
    }

    pub(crate) fn cut(&self, client: usize, node: usize, cut: Cut) {
        self.ledger.tell(&Event::Fault(format_args!("client {client} to node {node}: {cut:?}")));
        self.record(client, node, Link::Cut);
        let way = &self.clients[client].ways[node];
        match cut {
            Cut::Refused => way.set(Fault::refuse()),
            Cut::RequestsLost => way.set(Fault::drop_request()),
            Cut::RepliesLost => way.set(Fault::drop_reply()),
            Cut::Hung => way.hang(),
        }
    }

    pub(crate) fn cut_all(&self, node: usize, cut: Cut) {
        (0..self.clients.len()).for_each(|client| self.cut(client, node, cut));
    }

    pub(crate) fn mend_node(&self, node: usize) {
        self.ledger.tell(&Event::Fault(format_args!("the connections to node {node} are back to normal")));
        (0..self.clients.len()).for_each(|client| self.connect(client, node, self.setting.network));
    }

    /// The one-way latency of a connection, if it has a fixed one.
    pub(crate) fn distance(&self, client: usize, node: usize) -> Option<Duration> {
        self.clients[client].distances.lock().unwrap().get(node).copied()
    }

    /// Changes the one-way latency between a node and all clients.
    pub(crate) fn reroute(&self, node: usize, distance: Duration) {
        self.ledger
            .tell(&Event::Fault(format_args!("the round trip to node {node} is {:.1?}", 2 * distance)));
        for (client, machine) in self.clients.iter().enumerate() {
            machine.distances.lock().unwrap()[node] = distance;
            self.connect(client, node, self.setting.network);
        }
    }

    /// Delays the next probe of a client, and the requests behind it.
    pub(crate) fn delay_probe(&self, client: usize, node: usize) {
        let (now, delay) = (self.sim.now(), self.millis(self.dice().one_of(&[40, 200, 700])));
        if self.ledger.now().scene.health.link_was(client, node, Link::Cut, now) {
            return;
        }
        self.ledger.tell(&Event::Fault(format_args!("client {client} to node {node}: late by {delay:.1?}")));
        self.ledger.count("a node late at a start");
        self.ledger.now().scene.health.delay_probe(client, node, delay, now);
        let is_foreign = |address| self.setting.other_fleet().any(|other| other == address);
        if self.list_of(client).addresses.into_iter().any(is_foreign) && self.below(4) != 0 {
            // A start waits for the slow server of a mixed list, unless its first connection fails.
            self.clients[client].ways[node].next(Op::Probe, Fault::refuse());
        }
        self.clients[client].ways[node].next(Op::Probe, Fault::delay(delay, Duration::ZERO));
    }

    /// Lets the revocations and marks of a client reach one node only, until [`World::mend`].
    pub(crate) fn confine_revocations(&self, client: usize) {
        let reached = self.any_node();
        self.ledger.tell(&Event::Fault(format_args!("client {client} can revoke on node {reached} only")));
        for node in (0..self.nodes.len()).filter(|&node| node != reached) {
            self.clients[client].ways[node].set_for(Op::Mark, Fault::refuse());
            self.record(client, node, Link::Lossy);
        }
    }

    /// Lets a node fail all requests of one kind, until [`World::mend`].
    pub(crate) fn reject(&self, node: usize, op: Op) {
        self.ledger.tell(&Event::Fault(format_args!("node {node} rejects {op:?}")));

        let latency = || Duration::ZERO..Duration::from_millis(3);
        let fault = Fault::fail(NodeErrorKind::NotReady, Effect::None).with_delay(latency(), latency());
        for client in 0..self.clients.len() {
            self.clients[client].ways[node].set_for(op, fault.clone());
            self.record(client, node, Link::Lossy);
        }
    }

    /// Breaks a connection. Requests on the next one may overtake those in flight.
    pub(crate) fn reset(&self, client: usize, node: usize) {
        self.ledger.tell(&Event::Fault(format_args!("client {client} to node {node}: Reset")));
        self.ledger.now().scene.health.interrupt(client, node, self.sim.now());
        self.clients[client].ways[node].break_connection();
    }

    /// Breaks one connection of a process, which needs a while to reconnect.
    pub(crate) fn disconnect(&self, process: usize) {
        let dice = self.side_dice();
        let node = dice.one_of(&self.ledger.now().scene.members_of(process));
        let time = dice.millis_in(&(0..MAX_RECONNECT_MILLIS));
        self.ledger.count("a reset before a shutdown");
        self.disconnect_for(process, node, time);
    }

    /// Breaks all connections of a process. Each returns between the first renewal of a new lock
    /// and its end.
    pub(crate) fn disconnect_all(&self, process: usize, ttl: Duration) {
        let millis = ttl.as_millis() as u64;
        let members = self.ledger.now().scene.members_of(process);
        for node in members {
            self.disconnect_for(process, node, self.side_dice().millis_in(&(millis / 3..millis)));
        }
    }

    fn disconnect_for(&self, process: usize, node: usize, time: Duration) {
        let client = self.ledger.now().scene.processes[process].client;
        self.ledger.tell(&Event::Fault(format_args!("client {client} needs {time:.1?} to reconnect")));
        let env = &self.clients[client].env;
        let until = env.now() + time;
        self.ledger.now().scene.health.hold_up(client, node, env.true_time(until));
        for spy in self.spies() {
            if spy.process() == Some(process) && spy.address.binding().node == node {
                spy.address.disconnect_until(until);
            }
        }
        self.reset(client, node);
    }

    fn connect(&self, client: usize, node: usize, network: Network) {
        let ms = Duration::from_millis;
        let distance = self.distance(client, node);
        let latency = || match distance {
            Some(distance) => distance..distance + distance / 5,
            None => ms(0)..ms(3),
        };
        let slow = match distance.filter(|_| self.has_jitter.load(Ordering::Relaxed)) {
            // Requests keep their order, and so do the replies.
            Some(_) => Fault::delay(ms(0)..2 * latency().end, ms(0)),
            None => Fault::delay(latency(), latency()),
        };
        let mut faults = match network {
            Network::Slow => vec![(100, slow)],
            Network::Forgetful => vec![(98, slow), (2, Fault::drop_reply().with_delay(latency(), ms(0)))],
            Network::Bad => vec![
                (83, slow),
                (4, Fault::drop_request()),
                (4, Fault::drop_reply().with_delay(ms(0)..ms(30), ms(0))),
                (4, Fault::delay(ms(0)..ms(400), ms(0)..ms(10))),
                (3, Fault::refuse()),
                // No later request runs between a request and its duplicate.
                (2, Fault::duplicate(ms(0)).with_delay(latency(), latency())),
            ],
        };
        if self.clients[client].is_eager {
            let half = faults[0].0 / 2;
            faults[0].0 -= half;
            faults.push((half, Fault::none()));
        }
        let way = &self.clients[client].ways[node];
        way.set_random(faults);
        way.resume();
        let is_near = 2 * latency().end <= MAX_ROUND_TRIP;
        self.record(client, node, if network == Network::Slow && is_near { Link::Good } else { Link::Lossy });
    }

    fn record(&self, client: usize, node: usize, link: Link) {
        // A request that was delayed earlier still holds up those behind it.
        let has_backlog = link == Link::Good && self.setting.network == Network::Bad;
        let from = self.sim.now() + Duration::from_millis(if has_backlog { 400 } else { 0 });
        self.ledger.now().scene.health.set_link(client, node, link, from);
    }
}
