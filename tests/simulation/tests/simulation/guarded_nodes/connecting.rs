//! A single attempt waits for nodes that are connecting, if they are needed.

use std::time::Duration;

use futures::future::join;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::Fault;

use super::fixture::NAME;
use crate::world::{World, millis};

#[test]
fn start_awaits_a_slow_node_if_another_is_quarantined() {
    for connects_in in [10, 6_000] {
        let world = World::with_max_ttl(3, Duration::from_secs(30));
        world.nodes[0].crash_losing_memory();
        let links = world.links(&[0, 0, 10]);
        links[2].hang();
        let connect = world.after(millis(connects_in), || links[2].resume());
        let attempt = async { world.builder(&links).build().await.unwrap().lock(NAME).try_acquire().await };
        assert!(world.sim.block_on(join(attempt, connect)).0.unwrap().is_some());
    }
}

#[test]
fn an_attempt_waits_for_a_late_node_if_another_refuses_writes() {
    let world = World::with_max_ttl(3, Duration::from_secs(30));
    let links = world.links(&[0, 0, 50]);
    let locks = world.sim.block_on(world.builder(&links).build()).unwrap();
    links[0].set(Fault::fail(NodeErrorKind::ReadOnly, Effect::None));
    assert!(world.sim.block_on(locks.lock(NAME).try_acquire()).unwrap().is_some());
}

#[test]
fn an_attempt_waits_for_broken_connections_to_be_reopened() {
    let (world, client) = World::initialised(3);
    client.links.iter().for_each(|link| link.set(Fault::fail(NodeErrorKind::Disconnected, Effect::None)));
    let reconnect = world.after(millis(700), || client.links.iter().for_each(|link| link.set(Fault::none())));
    assert!(world.sim.block_on(join(client.locks.lock(NAME).try_acquire(), reconnect)).0.unwrap().is_some());
}

#[test]
fn an_outage_delays_at_most_the_first_attempt() {
    for (fault, first) in [(Fault::refuse(), 0), (Fault::fail(NodeErrorKind::Unreachable, Effect::None), 2)] {
        let (world, client) = World::initialised(3);
        client.links.iter().for_each(|link| link.set(fault.clone()));
        for seconds in [first, 0] {
            let started = world.sim.now();
            assert!(world.try_acquire(&client).unwrap_err().is_unavailable());
            assert_eq!(world.sim.now().saturating_since(started).as_secs(), seconds);
        }
    }
}
