//! The errors when a limit is reached.

use std::sync::mpsc;
use std::thread;

use futures::FutureExt;
use futures::future::BoxFuture;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, Instant, Lock, LockName, LockState, Locks, NodeVote};

use crate::world::{MS, SECOND, World};

#[test]
fn held_lock_is_busy_at_any_wait_limit() {
    let world = World::new(3);
    let (holder, waiter) = (world.client(), world.distant_client(5));
    let guard = world.acquire(&holder, "a", 30 * SECOND);

    for limit in (1..100).map(|limit| limit * MS) {
        let started = world.sim.now();
        let error = world.sim.block_on(waiter.locks.lock("a").wait_at_most(limit).acquire()).unwrap_err();
        let AcquireError::Busy { holder: Some(_), nodes, .. } = &error else { panic!("{limit:?}: {error}") };
        assert_eq!(nodes.len(), 3);
        // One query for the holder follows the limit.
        assert!((limit..=limit + 10 * MS).contains(&world.since(started)), "{limit:?}");
    }
    drop(guard);

    // A limit that is shorter than a round trip is no outage, and the lock is not busy.
    for limit in (1..10).map(|limit| limit * MS) {
        world.sim.advance(100 * MS);
        let error = world.sim.block_on(waiter.locks.lock("a").wait_at_most(limit).acquire()).unwrap_err();
        assert!(error.is_unavailable() && error.readiness().is_none() && !error.is_overloaded(), "{error}");
        assert!(error.to_string().contains("the nodes had too little time to reply"), "{error}");
    }

    world.sim.advance(100 * MS);
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn busy_error_names_the_holder() {
    let world = World::new(3);
    let [locks, other] = [(); 2].map(|()| world.client().locks);
    let _guard = world.within(SECOND, locks.lock("a").description("nightly run").acquire()).unwrap();

    // The last caller never reaches the head of its own process's line.
    for lock in [other.lock("a").retries(1), other.lock("a"), locks.lock("a")] {
        let error = world.sim.block_on(lock.wait_at_most(SECOND).acquire()).unwrap_err();
        let AcquireError::Busy { holder: Some(holding), .. } = &error else { panic!("{error}") };
        let holder = holding.holder.as_ref().unwrap();
        assert_eq!(holder.pid, Some(std::process::id()));
        for part in [&format!("held by {holder} for "), "(nightly run)", " s left ("] {
            assert!(error.to_string().contains(part), "{error}");
        }
    }
}

#[test]
fn a_short_limit_hides_no_outage() {
    let world = World::new(3);
    let client = world.distant_client(5);
    let lock = client.locks.lock("a").wait_at_most(3 * MS);
    client.links.iter().take(2).for_each(|link| link.hang());
    let error = world.sim.block_on(lock.acquire()).unwrap_err();
    assert!(error.is_unavailable(), "{error}");
    assert_eq!(error.readiness().unwrap().obstacles.len(), 2, "{error}");
    client.links[0].resume();
    assert!(world.sim.block_on(lock.acquire()).unwrap_err().readiness().is_none());
    client.links[0].set(Fault::refuse());
    assert!(world.sim.block_on(lock.acquire()).unwrap_err().readiness().is_some());
}

#[test]
fn silent_majority_is_reported_despite_refusals() {
    let world = World::new(5);
    (0..2).for_each(|node| world.occupy(node, 30 * SECOND));
    let client = world.client();
    client.links.iter().skip(2).for_each(|link| link.hang());
    let error = world.within(SECOND, client.locks.lock("a").try_acquire()).unwrap_err();
    let AcquireError::Unavailable { nodes, .. } = &error else { panic!("{error}") };
    assert!(nodes.iter().take(2).all(|node| matches!(node.vote, NodeVote::Refused(_))), "{error}");
    assert!(nodes.iter().skip(2).all(|node| matches!(node.vote, NodeVote::Failed(_))), "{error}");
}

#[test]
fn error_lists_the_reply_of_each_node() {
    let world = World::new(5);
    let client = world.client_with(|builder| builder.node_timeout(50 * MS));
    world.occupy(0, 30 * SECOND);
    client.links[1].set(Fault::refuse());
    client.links[2].set(Fault::drop_request());

    let started = world.sim.now();
    let error = world.within(SECOND, client.locks.lock("a").ttl(SECOND).retries(0).acquire()).unwrap_err();
    assert!(
        world.since(started) < 400 * MS,
        "rounds for longer than a node timeout, and a look at who has it"
    );

    let AcquireError::Busy { nodes, attempts: 1, .. } = &error else { panic!("{error}") };
    assert!(matches!(&nodes[0].vote, NodeVote::Refused(refusal) if refusal.remaining > Some(29 * SECOND)));
    assert!(matches!(&nodes[1].vote, NodeVote::Failed(error) if error.kind == NodeErrorKind::Unreachable));
    assert!(matches!(&nodes[2].vote, NodeVote::Failed(error) if error.kind == NodeErrorKind::Timeout));

    let text = error.to_string();
    for part in [
        "node-0: held by another owner for another 29.",
        "node-1: connection refused",
        "node-2: no reply within 50.0ms",
        "node-3: granted",
        "node-4: granted",
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
}

#[test]
fn a_wait_limit_that_ends_a_raise_is_no_outage() {
    let world = World::new(3);
    world.count_ahead(1, SECOND);
    let client = world.distant_client_with(15, |builder| builder.node_timeout(50 * MS));
    client.links[0].set(Fault::none());
    let error = world.within(SECOND, client.locks.lock("a").wait_at_most(50 * MS).acquire()).unwrap_err();
    assert!(error.is_unavailable() && error.readiness().is_none(), "{error}");
}

#[test]
fn a_key_that_is_lost_before_the_raise_shows_no_holder() {
    let calls: [fn(Lock) -> BoxFuture<'static, AcquireError>; 2] = [
        |lock| lock.try_acquire().map(Result::unwrap_err).boxed(),
        |lock| lock.wait_at_most(200 * MS).acquire().map(Result::unwrap_err).boxed(),
    ];
    for call in calls {
        let world = World::new(3);
        world.count_ahead(1, SECOND);
        let client = world.client();
        client.meets_for(Op::Raise, &Fault::delay(20 * MS, MS));

        let mut acquiring = call(client.locks.lock("a"));
        let error = (0..10_000).find_map(|_| {
            world.sim.advance(MS);
            world.nodes.iter().for_each(|node| node.evict(&LockName::new("a").unwrap()));
            acquiring.as_mut().now_or_never()
        });
        assert!(
            error.as_ref().is_some_and(|error| error.is_unavailable() && !error.is_overloaded()),
            "{error:?}"
        );
    }
}

#[test]
fn unsettled_token_names_the_nodes_that_lack_it() {
    let world = World::new(3);
    world.count_ahead(1, SECOND);
    let client = world.client();
    client.meets_for(Op::Raise, &Fault::fail(NodeErrorKind::Denied, Effect::None));
    let error = world.within(SECOND, client.locks.lock("a").retries(0).acquire()).unwrap_err();
    let AcquireError::Unavailable { nodes, .. } = &error else { panic!("{error}") };
    assert!(matches!(nodes[0].vote, NodeVote::Granted), "{error}");
    for node in &nodes[1..] {
        let is_named = matches!(&node.vote, NodeVote::Failed(why) if why.kind == NodeErrorKind::Denied);
        assert!(is_named, "{error}");
    }
    world.sim.advance(SECOND);
    assert_eq!(world.holders("a"), 0);
}

/// On real time: a poll that never returns would stop a virtual clock.
#[test]
fn waiting_on_an_ended_lock_does_not_spin() {
    let (done, ended) = mpsc::channel();
    thread::spawn(move || {
        let locks = Locks::builder().memory().build_blocking().unwrap();
        let guard = locks.lock("a").ttl(100 * MS).acquire().unwrap();
        let held = guard.held();
        guard.release().unwrap();
        while Instant::now() < held.valid_until() {
            thread::sleep(MS);
        }
        let change = held.state_changed_from(LockState::Released).now_or_never();
        done.send(change).unwrap();
    });
    assert_eq!(ended.recv_timeout(30 * SECOND), Ok(None), "the first poll must return");
}
