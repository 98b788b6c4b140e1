//! Calls keep their limits, and their errors name the true cause.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, LockGroups, LockName};

use crate::world::{HOUR, MS, SECOND, World};

const NODE_TIMEOUT: Duration = Duration::from_millis(500);

#[test]
fn lost_win_does_not_restart_the_wait_limit() {
    let world = World::new(1);
    let client = world.client();
    world.occupy(0, 1_500 * MS);
    client.meets_for(Op::Extend, &Fault::delay(100 * MS, Duration::ZERO));
    let mut campaign = Box::pin(client.locks.election("a").wait_at_most(2 * SECOND).campaign());
    world.run_for(1_550 * MS, &mut campaign);
    assert_eq!(world.holders("a"), 1, "the candidate has not won");
    world.nodes[0].evict(&LockName::new("a").unwrap());
    world.occupy(0, 10 * SECOND);
    assert!(world.within(NODE_TIMEOUT + 100 * MS, campaign).is_err());
}

/// The first lease is lost while the error of the second is being explained.
#[test]
fn lock_of_two_groups_keeps_its_wait_limit() {
    let world = World::new(2);
    let links = world.equal_links(0);
    let group = |name, node: usize| {
        let client =
            world.start(vec![links[node].clone()], |builder| builder.node_timeout(NODE_TIMEOUT).build());
        LockGroups::new([(name, client.locks)]).unwrap()
    };
    let groups = LockGroups::changing(&group("first", 0), &group("second", 1)).unwrap();
    world.occupy(1, 10 * SECOND);
    links[1].set_for(Op::Inspect, Fault::drop_request());
    let lock = groups.lock("a").ttl(1_300 * MS).wait_at_most(SECOND);
    let cut = world.sim.sleep(100 * MS).map(|()| links[0].set(Fault::drop_request()));
    assert!(world.within(SECOND + NODE_TIMEOUT + MS, join(lock.acquire(), cut)).0.is_err());
}

#[test]
fn hung_node_prolongs_no_pause() {
    let world = World::new(3);
    let client = world.client_with(|builder| builder.node_timeout(NODE_TIMEOUT));
    // Only a waiter that polls makes pauses.
    client.meets_for(Op::Watch, &Fault::fail(NodeErrorKind::Unsupported, Effect::None));
    client.links[2].set(Fault::drop_request());
    world.occupy(1, 20 * SECOND);
    drop(world.within(HOUR, client.locks.lock("a").acquire()).unwrap());
    let rounds = client.links[0].log().into_iter().filter(|event| event.op == Op::Acquire);
    let rounds: Vec<_> = rounds.map(|event| event.at).collect();
    let longest = rounds.windows(2).map(|pair| pair[1].saturating_since(pair[0])).max().unwrap();
    assert!((NODE_TIMEOUT..=2 * NODE_TIMEOUT).contains(&longest), "{longest:?}");
}

/// The error of a call that gets no room, because a caller that is not polled has reserved it. The
/// nodes are idle, unless a release is sent this long after the start of the call.
fn error_beside_idle_nodes(release_after: Duration) -> AcquireError {
    let world = World::new(3);
    let settings = |builder: redlock::LocksBuilder| builder.max_rounds(1).node_timeout(NODE_TIMEOUT).build();
    let client = world.start(world.equal_links(5), settings);
    let (mut first, mut stalled) =
        (Box::pin(client.locks.lock("a").acquire()), Box::pin(client.locks.lock("b").acquire()));
    assert!((&mut first).now_or_never().is_none() && (&mut stalled).now_or_never().is_none());
    let guard = world.sim.block_on(first).unwrap();
    world.sim.advance(2 * MS);
    let release = world.sim.sleep(release_after).map(|()| drop(guard));
    world.sim.block_on(join(client.locks.lock("c").wait_at_most(5 * MS).acquire(), release)).0.unwrap_err()
}

#[test]
fn error_blames_no_node_that_was_never_asked() {
    let error = error_beside_idle_nodes(SECOND);
    assert!(error.is_overloaded(), "{error}");
}

#[test]
fn error_blames_no_node_that_was_only_just_asked() {
    let error = error_beside_idle_nodes(NODE_TIMEOUT);
    assert!(error.is_overloaded(), "{error}");
}
