//! Extensions that restore a lock on a node.

use std::sync::Arc;
use std::time::Duration;

use redlock::LockGuard;
use redlock::node::{Node, ReleaseRequest};
use redlock::testing::faulty::{Fault, Op};

use super::fixture::{TTL, name};
use crate::world::{Client, World, millis};

/// A lock that is held on all of three nodes but the last, which never voted.
fn held_on_two(world: &World, client: &Client) -> LockGuard {
    client.links[2].next(Op::Acquire, Fault::refuse());
    let guard = world.try_acquire(client).unwrap().unwrap();
    world.sim.advance(millis(100));
    assert_eq!(world.holding_nodes(), [0, 1]);
    guard
}

#[test]
fn cancelled_extension_is_released_too() {
    let (world, client) = World::initialised(3);
    let guard = held_on_two(&world, &client);
    for link in &client.links {
        link.next(Op::Extend, Fault::delay(millis(200), Duration::ZERO));
    }
    assert!(world.run_for(millis(5), guard.extend()).is_none());
    drop(guard);
    world.sim.advance(millis(1_000));
    assert_eq!(client.asked(2, Op::Extend), 1);
    assert_eq!(world.holding_nodes(), [0_usize; 0]);
}

#[test]
fn nothing_is_restored_after_the_validity_ends() {
    let (world, client) = World::initialised(3);
    let guard = held_on_two(&world, &client);
    client.links[2].next(Op::Extend, Fault::delay(TTL, Duration::ZERO));
    world.sim.block_on(guard.extend()).unwrap();
    client.env.crash();
    world.sim.advance(TTL + millis(10));
    assert_eq!(client.asked(2, Op::Extend), 1, "it has come");
    assert!(!world.holding_nodes().contains(&2));
}

#[test]
fn node_with_a_pending_vote_is_not_restored() {
    let (world, client) = World::initialised(3);
    client.links[2].next(Op::Acquire, Fault::delay(Duration::ZERO, millis(100)));
    let guard = world.try_acquire(&client).unwrap().unwrap();
    world.sim.advance(millis(10));
    let request = ReleaseRequest::new(name(), client.owner(), None);
    assert!(world.sim.block_on(Arc::clone(&world.nodes[2]).release(request)).unwrap().was_held);
    world.sim.block_on(guard.extend()).unwrap();
    assert_eq!(world.holding_nodes(), [0, 1]);
}

#[test]
fn lock_returns_to_nodes_that_were_away_for_a_ttl() {
    let (world, client) = World::initialised(3);
    let guard = world.try_acquire(&client).unwrap().unwrap();
    for node in 0..3 {
        client.cut(node);
        world.sim.advance(2 * TTL);
        assert!(guard.is_valid() && !world.holding_nodes().contains(&node));
        client.links[node].set(Fault::none());
    }
    world.sim.advance(TTL);
    assert!(guard.is_valid());
    assert_eq!(world.holding_nodes(), [0, 1, 2]);
}
