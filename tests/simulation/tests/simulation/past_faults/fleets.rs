//! One list of addresses that leads to two fleets.

use std::sync::Arc;
use std::time::Duration;

use redlock::backend::memory::MemoryNode;
use redlock::node::Node;
use redlock::testing::faulty::{Fault, FaultyNode, Op};
use redlock::{Locks, LocksBuilder, Protections};

use super::server::Server;
use crate::world::{Client, MS, SECOND, World};

const TTL: Duration = Duration::from_secs(2);

fn settings(builder: LocksBuilder) -> LocksBuilder {
    builder.ttl(TTL).max_ttl(TTL)
}

impl World {
    fn admitted() -> Self {
        let world = Self::fresh(3);
        drop(world.found(&world.nodes));
        world
    }

    /// The first two nodes have restarted empty, and serve as a new fleet. Returns a client that
    /// reaches only them.
    fn divided() -> (Self, Client) {
        let world = Self::admitted();
        world.nodes[..2].iter().for_each(|node| node.crash_losing_memory());
        let founder = world.client_without(2);
        world.sim.advance(3 * TTL);
        assert_ne!(world.fleet_of(0), world.fleet_of(2));
        (world, founder)
    }

    fn client_without(&self, node: usize) -> Client {
        let mut links = self.equal_links(0);
        links[node] = self.broken_link(node);
        self.start(links, |builder| settings(builder).start_without_quorum().build())
    }

    fn fleet_of(&self, node: usize) -> u64 {
        self.marker(node).unwrap().node_set.fleet
    }

    fn is_united(&self) -> bool {
        (0..3).all(|node| self.is_admitted(node) && self.fleet_of(node) == self.fleet_of(0))
    }

    /// Servers under other addresses, which are not admitted yet.
    fn other_fleet(&self) -> Vec<Arc<MemoryNode>> {
        let node =
            |index| MemoryNode::guarded(format!("other-{index}"), self.sim.env(), Protections::default());
        (0..3).map(node).collect()
    }

    fn found(&self, nodes: &[Arc<MemoryNode>]) -> Locks {
        let links: Vec<_> = nodes.iter().map(|node| FaultyNode::new(node.clone(), self.sim.env())).collect();
        self.sim.block_on(settings(self.builder(&links)).init()).unwrap()
    }
}

fn move_addresses(servers: &[Arc<Server>]) {
    servers.iter().for_each(|server| server.has_moved.set(true));
}

#[test]
fn node_returns_after_a_partition() {
    let (world, founder) = World::divided();
    let guard = world.acquire(&founder, "a", TTL);
    founder.links[2].set(Fault::none());
    world.sim.advance(3 * TTL);
    assert!(world.is_united() && guard.is_valid());
}

/// Of several clients that found a fleet together, the first marker stays, but the last roster.
#[test]
fn client_starts_after_two_founders() {
    let (world, founder) = World::divided();
    drop(founder);
    let roster = |node: usize| world.sim.block_on(world.nodes[node].clone().probe()).unwrap().roster.unwrap();
    for node in 0..2 {
        let text = String::from_utf8(roster(node)).unwrap();
        let overwritten = format!("1 feed\n{}", text.split_once('\n').unwrap().1);
        world.sim.block_on(world.nodes[node].clone().swap_roster(text.into(), overwritten.into())).unwrap();
    }
    let client = world.client_with(settings);
    drop(world.acquire(&client, "a", TTL));
    world.sim.advance(3 * TTL);
    assert!(world.is_united() && roster(0) == roster(2));
}

/// Each of the two fleets may have the hidden node, whichever has the smaller id.
#[test]
fn client_without_a_quorum_disturbs_none() {
    let (world, founder) = World::divided();
    let guard = world.acquire(&founder, "a", TTL);
    let markers = || [0, 1, 2].map(|node| world.marker(node).unwrap().incarnation);
    let (before, partial) = (markers(), world.client_without(1));
    world.sim.advance(5 * TTL);
    let error = world.sim.block_on(partial.locks.lock("b").try_acquire()).unwrap_err();
    assert!(error.to_string().contains("Make all nodes reachable"), "{error}");
    assert_eq!(markers(), before);
    partial.links[1].set(Fault::none());
    world.sim.advance(3 * TTL);
    assert!(world.is_united() && guard.is_valid());
}

/// The client cannot tell a dead server from one that completes the quorum of other clients.
#[test]
fn two_fleets_without_a_quorum_unite_beside_an_empty_server() {
    let (world, founder) = World::divided();
    drop(founder);
    let client = world.client_without(0);
    world.sim.advance(3 * TTL);
    let error = world.sim.block_on(client.locks.lock("a").try_acquire()).unwrap_err();
    assert!(error.to_string().contains("start an empty server"), "{error}");

    world.nodes[0].crash_losing_memory();
    client.links[0].set(Fault::none());
    world.sim.advance(5 * TTL);
    assert!(world.is_united() && world.acquire(&client, "a", TTL).is_valid());
}

#[test]
fn marker_of_a_silent_node_moves_no_other() {
    let world = World::admitted();
    let partial = world.client_with(settings);
    world.sim.advance(SECOND);
    partial.meets(&Fault::drop_request());
    world.nodes[..2].iter().for_each(|node| node.crash_losing_memory());
    let founder = world.client_without(2);
    world.sim.advance(3 * TTL);
    let before = world.marker(0).unwrap();
    [0, 2].into_iter().for_each(|node| partial.links[node].set(Fault::none()));
    world.sim.advance(3 * TTL);
    assert_eq!(world.marker(0).unwrap().incarnation, before.incarnation);
    drop(world.acquire(&founder, "a", TTL));
}

/// No client may take over a node without a roster. The message advises to empty it.
#[test]
fn node_of_a_failed_init_returns_once_it_is_emptied() {
    let world = World::fresh(3);
    let links = world.equal_links(0);
    links[1..].iter().for_each(|link| link.set_for(Op::Mark, Fault::refuse()));
    assert!(world.sim.block_on(settings(world.builder(&links)).init()).is_err());
    let client = world.client_without(0);
    world.sim.advance(3 * TTL);
    client.links[0].set(Fault::none());
    world.sim.advance(3 * TTL);
    let obstacles = world.sim.block_on(client.locks.readiness()).obstacles;
    assert!(obstacles[0].to_string().contains("empty this one server"), "{obstacles:?}");
    world.nodes[0].flush();
    world.sim.advance(3 * TTL);
    assert!(world.is_united());
}

/// The first client after the move adds the old addresses to the roster of the young fleet.
#[test]
fn other_client_hides_no_move_of_the_addresses() {
    let world = World::admitted();
    let (other, holder) = (world.other_fleet(), world.client_with(settings));
    let servers = world.servers(&other);
    let slow = world.client_of(&servers, settings);
    servers.iter().flat_map(|server| &server.links).for_each(|link| link.set(Fault::refuse()));
    let guard = world.acquire(&holder, "a", TTL);
    world.sim.advance(100 * MS);
    drop(world.found(&other));
    let moved = world.servers(&other);
    move_addresses(&moved);
    let _first = world.client_of(&moved, settings);
    holder.meets(&Fault::refuse());
    world.sim.advance(300 * MS);
    move_addresses(&servers);
    servers.iter().for_each(|server| server.links[1].set(Fault::none()));
    let _second = world.within(3 * TTL, slow.lock("a").acquire()).unwrap();
    assert!(!guard.is_valid(), "two holders");
}

#[test]
fn key_in_a_new_fleet_hides_no_old_leader() {
    let world = World::admitted();
    let (other, candidate) = (world.other_fleet(), world.client_with(settings));
    let _key = world.sim.block_on(world.found(&other).lock("a").acquire()).unwrap();
    let leadership = world.sim.block_on(candidate.locks.election("a").campaign()).unwrap();
    let servers = world.servers(&other);
    let observer = world.client_of(&servers, settings).election("a");
    assert!(world.sim.block_on(observer.leader()).unwrap().is_some());
    move_addresses(&servers);
    world.sim.advance(500 * MS);
    let leader = world.sim.block_on(observer.leader());
    assert!(leader.is_err() && leadership.term().is_valid(), "{leader:?}");
}

/// The other nodes of the new fleet are in quarantine, where the lock could be restored.
#[test]
fn admitted_node_of_a_new_fleet_ends_leases_without_a_probe() {
    let world = World::admitted();
    let other = world.other_fleet();
    let _founder = world.found(&other);
    other[1..].iter().for_each(|node| node.crash_losing_memory());
    world.sim.advance(500 * MS);
    let servers = world.servers(&other);
    let guard = world.sim.block_on(world.client_of(&servers, settings).lock("a").acquire()).unwrap();
    servers[0].links[1].set_for(Op::Probe, Fault::refuse());
    move_addresses(&servers);
    world.sim.advance(SECOND);
    assert_eq!(guard.state(), redlock::LockState::Lost(redlock::LostReason::OtherFleet));
}
