//! Clients and markers that disagree on `maxExpiration`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use redlock::node::{Incarnation, Mark, MarkRequest, Node};
use redlock::testing::faulty::Fault;
use redlock::{BuildError, LockState, LostReason};

use super::fixture::{NAME, name};
use crate::world::{SECOND, World};

const DEFAULT: Duration = Duration::from_secs(30);
const SHORT_TTL: Duration = Duration::from_secs(3);
const LONG_TTL: Duration = Duration::from_secs(100);
const MAX_TTL: Duration = Duration::from_secs(200);

#[test]
fn holder_with_learnt_max_ttl_stops_within_a_default_quarantine() {
    let world = World::with_max_ttl(3, MAX_TTL);
    let (sim, links) = (&world.sim, world.links(&[1; 3]));
    let first = sim.block_on(world.builder(&links).ttl(LONG_TTL).max_ttl_from_nodes().build()).unwrap();
    let guard = sim.block_on(first.lock(NAME).acquire()).unwrap();
    sim.advance(LONG_TTL * 2);
    assert!(guard.is_valid());
    let on_node = sim.block_on(Arc::clone(&world.nodes[0]).inspect(name())).unwrap();
    assert!(on_node.remaining > Some(LONG_TTL - DEFAULT), "{on_node:?}");

    links.iter().for_each(|link| link.set(Fault::refuse()));
    world.nodes.iter().for_each(|node| node.crash_losing_memory());
    let second = sim.block_on(world.near().max_ttl_from_nodes().build()).unwrap();
    let _next = sim.block_on(second.lock(NAME).acquire()).unwrap();
    assert!(!guard.is_valid());
}

#[test]
fn programs_with_different_ttls_share_nodes_in_either_order() {
    for count in [1, 3] {
        for ttls in [[SHORT_TTL, LONG_TTL], [LONG_TTL, SHORT_TTL]] {
            let world = World::fresh(count);
            let clients = ttls.map(|ttl| world.client_with(|builder| builder.ttl(ttl)));

            for (client, ttl) in clients.iter().zip(ttls) {
                let guard = world.wait_for_lock(client, MAX_TTL).unwrap();
                let on_node = world.sim.block_on(Arc::clone(&world.nodes[0]).inspect(name())).unwrap();
                assert!(on_node.remaining > Some(ttl - SECOND), "{on_node:?}");
                assert!(guard.remaining() <= DEFAULT);
            }
        }
    }
}

#[test]
fn programs_with_different_ttls_start_at_the_same_time() {
    for ttls in [[SHORT_TTL, LONG_TTL], [LONG_TTL, SHORT_TTL]] {
        let world = World::fresh(1);
        let builds = ttls.map(|ttl| world.near().ttl(ttl).build());

        for locks in world.sim.block_on(join_all(builds)) {
            drop(world.within(MAX_TTL, locks.unwrap().lock(NAME).acquire()).unwrap());
        }
    }
}

#[test]
fn holder_with_a_long_ttl_stops_within_the_quarantine_of_another_program() {
    let world = World::with_max_ttl(1, LONG_TTL);
    let first = world.client_with(|builder| builder.ttl(LONG_TTL));
    let guard = world.wait_for_lock(&first, DEFAULT).unwrap();

    first.cut(0);
    world.nodes[0].crash_losing_memory();
    let other_program = world.client_with(|builder| builder.ttl(SHORT_TTL));

    let _next = world.wait_for_lock(&other_program, DEFAULT * 2).unwrap();
    assert!(!guard.is_valid());
}

#[test]
fn long_ttl_is_waited_out_even_after_a_shorter_quarantine() {
    // Without another program, the rival begins the quarantine itself.
    for lead_of_other_program in [None, Some(Duration::ZERO), Some(DEFAULT * 2)] {
        let world = World::with_max_ttl(1, LONG_TTL);
        let first = world.client_with(|builder| builder.ttl(LONG_TTL).max_ttl(LONG_TTL));
        let guard = world.wait_for_lock(&first, DEFAULT).unwrap();

        first.cut(0);
        world.nodes[0].crash_losing_memory();
        let crashed = world.sim.now();
        let _other_program =
            lead_of_other_program.map(|_| world.client_with(|builder| builder.ttl(SHORT_TTL)));
        world.sim.advance(lead_of_other_program.unwrap_or_default());
        let second = world.client_with(|builder| builder.ttl(LONG_TTL));

        let _next = world.wait_for_lock(&second, MAX_TTL).unwrap();
        assert!(!guard.is_valid());
        assert!(world.since(crashed) < LONG_TTL + DEFAULT);
    }
}

#[test]
fn long_ttl_needs_no_wait_after_init() {
    let world = World::with_max_ttl(1, DEFAULT);
    let client = world.client_with(|builder| builder.ttl(LONG_TTL));

    drop(world.wait_for_lock(&client, SECOND).unwrap());
}

#[test]
fn value_below_the_default_is_not_adopted() {
    let world = World::with_max_ttl(1, SHORT_TTL);
    let refused = world.sim.block_on(world.near().build()).unwrap_err();

    assert!(matches!(refused, BuildError::Misconfigured { .. }), "{refused}");
}

#[test]
fn a_holder_that_sees_one_short_quarantine_stops_before_its_end() {
    let world = World::with_max_ttl(3, MAX_TTL);
    let (sim, links) = (&world.sim, world.links(&[1; 3]));
    let first = sim.block_on(world.builder(&links).ttl(LONG_TTL).max_ttl(MAX_TTL).build()).unwrap();
    let guard = sim.block_on(first.lock(NAME).acquire()).unwrap();
    links.iter().for_each(|link| link.set(Fault::refuse()));
    sim.advance(Duration::from_secs(10));
    world.nodes.iter().for_each(|node| node.crash_losing_memory());
    let _second = sim.block_on(world.near().build()).unwrap();
    links[0].set(Fault::none());
    sim.advance(DEFAULT - Duration::from_secs(5));
    assert_eq!(guard.state(), LockState::Lost(LostReason::MaxTtlLowered));
}

#[test]
fn a_client_with_another_value_leaves_empty_nodes_alone() {
    for empty in [1, 2] {
        let world = World::with_max_ttl(3, MAX_TTL);
        world.nodes[..empty].iter().for_each(|node| node.crash_losing_memory());
        let builder = world.builder(&world.links(&[1, 1, 50])).max_ttl(DEFAULT);
        let refused = world.sim.block_on(builder.build()).unwrap_err();
        assert!(matches!(refused, BuildError::Misconfigured { .. }), "{refused}");
        assert!((0..empty).all(|node| world.marker(node).is_none()));
    }
}

#[test]
fn a_minority_with_another_value_heals_by_a_full_quarantine() {
    let (right, incarnation) = (Duration::from_secs(60), Incarnation::new(7));
    let marks = [Mark::Quarantine { incarnation, lasts: DEFAULT }, Mark::Init { incarnation, floor: 0 }];
    for (mark, wrong) in marks.into_iter().flat_map(|mark| [(mark, DEFAULT), (mark, MAX_TTL)]) {
        let world = World::with_max_ttl(3, right);
        let (sim, mut config) = (&world.sim, world.marker(0).unwrap().node_set);
        config.max_ttl = wrong;
        world.nodes[0].crash_losing_memory();
        sim.block_on(Arc::clone(&world.nodes[0]).mark(MarkRequest::new(config, mark))).unwrap();

        let locks =
            sim.block_on(world.builder(&world.links(&[1, 1, 50])).max_ttl_from_nodes().build()).unwrap();
        let guard = sim.block_on(locks.lock(NAME).try_acquire()).unwrap().unwrap();
        assert_eq!(world.marker(0).unwrap().node_set.max_ttl, right);
        sim.advance(right - Duration::from_secs(1));
        assert!(!world.is_admitted(0));
        sim.advance(Duration::from_secs(5));
        assert!(world.is_admitted(0) && guard.is_valid());
    }
}
