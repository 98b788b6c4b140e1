//! Readiness and votes follow the server that is behind an address now.

use std::time::Duration;

use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};
use redlock::{LockName, ObstacleKind};

use crate::world::{MS, SECOND, World};

#[test]
fn quarantine_hides_no_refused_setting() {
    let world = World::fresh(3);
    let servers = world.servers(&world.nodes);
    let locks = world.client_of(&servers, |builder| builder);
    servers[0].evicts.set(true);
    world.nodes[0].crash_losing_memory();
    world.sim.advance(8 * SECOND);
    let obstacles = world.sim.block_on(locks.readiness()).obstacles;
    let is_refused =
        matches!(&obstacles[0].kind, ObstacleKind::Failed(error) if error.kind == NodeErrorKind::Unsupported);
    assert!(is_refused, "{obstacles:?}");
}

#[test]
fn evicted_leader_gets_no_successor_until_its_term_has_ended() {
    let world = World::fresh(1);
    let servers = world.servers(&world.nodes);
    let [first, second] = [(); 2].map(|()| world.client_of(&servers, |builder| builder));
    let leadership = world.sim.block_on(first.election("a").campaign()).unwrap();

    servers[0].evicts.set(true);
    assert!(!world.sim.block_on(second.readiness()).is_ready());
    world.nodes[0].evict(&LockName::new("a").unwrap());

    let standby = second.election("a");
    let error = world.sim.block_on(standby.try_campaign()).unwrap_err();
    assert!(format!("{error:#}").contains("evicts locks"), "{error:#}");

    servers[0].evicts.set(false);
    world.sim.block_on(second.readiness());
    assert!(leadership.is_valid());

    let _successor = world.sim.block_on(standby.campaign()).unwrap();
    assert!(!leadership.is_valid());
}

#[test]
fn evicted_lock_is_not_reported_as_free() {
    let world = World::fresh(1);
    let servers = world.servers(&world.nodes);
    let [holder, observer] = [(); 2].map(|()| world.client_of(&servers, |builder| builder));
    let _guard = world.sim.block_on(holder.lock("a").acquire()).unwrap();

    servers[0].evicts.set(true);
    assert!(!world.sim.block_on(observer.readiness()).is_ready());
    assert_eq!(world.sim.block_on(observer.list()).unwrap_err().found.len(), 1);

    world.nodes[0].evict(&LockName::new("a").unwrap());
    let error = world.sim.block_on(observer.list()).unwrap_err();
    assert!(error.to_string().contains("evicts locks"), "{error}");
}

#[test]
fn node_that_disconnects_after_its_probe_is_not_ready() {
    let world = World::fresh(3);
    let servers = world.servers(&world.nodes);
    let locks = world.client_of(&servers, |builder| builder);
    assert!(world.sim.block_on(locks.readiness()).is_ready());
    servers[..2].iter().for_each(|server| server.will_disconnect.set(true));
    assert!(!world.sim.block_on(locks.readiness()).is_ready());
}

#[test]
fn new_server_inherits_no_refusal() {
    let world = World::fresh(3);
    let servers = world.servers(&world.nodes);
    let locks = world.client_of(&servers, |builder| builder);
    servers[2].links[0].set(Fault::fail(NodeErrorKind::Denied, Effect::None));
    let acquire_after_restart = |evicts| {
        servers[0].evicts.set(evicts);
        world.nodes[0].crash_losing_memory();
        drop(world.sim.block_on(world.near().init()).unwrap());
        world.sim.block_on(locks.lock("a").wait_at_most(5 * SECOND).acquire())
    };
    let error = acquire_after_restart(true).unwrap_err();
    assert!(error.to_string().contains("evicts"), "{error}");
    servers[0].links[0].set_for(Op::Examine, Fault::delay(Duration::ZERO, 200 * MS));
    drop(acquire_after_restart(false).unwrap());
}

/// The renewal fails on a new server, and its limit passes while it waits for the checks of that
/// server.
#[test]
fn renewal_is_not_repeated_after_its_limit() {
    let world = World::fresh(1);
    let servers = world.servers(&world.nodes);
    let locks = world.client_of(&servers, |builder| builder.node_timeout(SECOND));
    let limit = world.sim.now() + 1_100 * MS;
    let guard =
        world.sim.block_on(locks.lock("a").ttl(3 * SECOND).renew_at_most(1_100 * MS).acquire()).unwrap();
    world.sim.advance(600 * MS);
    servers[0].links[0].set_for(Op::Examine, Fault::delay(Duration::ZERO, 600 * MS));
    world.nodes[0].crash_losing_memory();
    world.sim.block_on(guard.lost());
    let renewals = servers[0].links[0].log().into_iter().filter(|event| event.op == Op::Extend);
    let last = renewals.map(|event| event.at).max().unwrap();
    assert!(last <= limit, "{:?} too late", last.saturating_since(limit));
}
