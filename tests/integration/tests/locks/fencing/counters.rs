//! Counters that are damaged, exhausted, retained for long, or disabled. The rules of the scripts
//! check each request.

use std::time::Duration;

use futures::executor::block_on;
use redlock::node::{Effect, NodeErrorKind};
use redlock::testing::servers::RedisFleet;
use redlock::{AcquireError, FencingToken, NodeVote};
use redlock_testkit::support::{builder, connect, eventually, servers_with};

/// The keys of the lock `a` and of its counter, under the default prefix.
const COUNTER: &str = "#redlock:aux:{redlock:a}";
const LOCK: &str = "redlock:a";

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn damaged_counter_refuses_everything_but_a_release() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = connect(&fleet);

    for damage in [&["SET", COUNTER, "no number"][..], &["HSET", COUNTER, "a", "b"]] {
        let guard = block_on(locks.lock("a").acquire()).unwrap();
        fleet.server(0).command(&["DEL", COUNTER]).unwrap();
        fleet.server(0).command(damage).unwrap();
        block_on(guard.extend()).unwrap_err();
        block_on(guard.release()).unwrap();

        let error = block_on(locks.lock("a").try_acquire()).unwrap_err();
        let AcquireError::Unavailable { nodes, .. } = &error else { panic!("{error}") };
        let NodeVote::Failed(refusal) = &nodes[0].vote else { panic!("{error}") };
        assert_eq!((refusal.kind, refusal.effect), (NodeErrorKind::WrongType, Effect::None), "{error}");
        assert_eq!(servers_with(&fleet, LOCK), 0);
        fleet.server(0).command(&["DEL", COUNTER]).unwrap();
    }
}

#[test]
fn counter_lasts_ttl_plus_retention_after_its_last_use() {
    let fleet = RedisFleet::start(1).unwrap();
    let acquire = |retention| {
        let locks = block_on(builder(&fleet).ttl(MINUTE).fencing_retention(retention).build()).unwrap();
        block_on(locks.lock("a").acquire()).unwrap()
    };
    // Time may pass before this check. A counter is kept up to two seconds longer than asked.
    let assert_retained = || {
        let left = fleet.server(0).command(&["PTTL", COUNTER]).unwrap().integer().unwrap();
        assert!((630_000..=662_001).contains(&left), "{left}");
    };

    let guard = acquire(10 * MINUTE);
    assert_retained();
    fleet.server(0).command(&["PEXPIRE", COUNTER, "60000"]).unwrap();
    block_on(guard.extend()).unwrap();
    assert_retained();
    block_on(guard.release()).unwrap();

    // An unlimited retention must not overflow.
    let guard = acquire(Duration::MAX);
    block_on(guard.extend()).unwrap();
    block_on(guard.release()).unwrap();
}

#[test]
fn exhausted_counters_are_reported_and_leave_no_lock() {
    let fleet = RedisFleet::start(5).unwrap();
    let last = FencingToken::MAX.to_string();
    fleet.iter().for_each(|server| drop(server.command(&["SET", COUNTER, &last]).unwrap()));
    let locks = connect(&fleet);
    let error = block_on(locks.lock("a").retries(1).acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::Busy { .. }), "{error}");
    assert!(error.to_string().contains("its fencing counter is exhausted"), "{error}");
    eventually("no lock is left", || servers_with(&fleet, LOCK) == 0);
    assert!(block_on(locks.lock("b").try_acquire()).unwrap().is_some(), "another name is as good as ever");
}

#[test]
fn without_fencing_there_is_no_token_and_no_counter() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = block_on(builder(&fleet).fencing(false).build()).unwrap();
    let guard = block_on(locks.lock("a").acquire()).unwrap();
    assert_eq!(guard.fencing_token(), None);
    block_on(guard.extend()).unwrap();
    eventually("all nodes have granted", || servers_with(&fleet, LOCK) == 3);
    assert_eq!(fleet.all_keys().unwrap(), vec![vec![LOCK.to_owned()]; 3]);
    block_on(guard.release()).unwrap();
    eventually("nothing is left", || fleet.all_keys().unwrap().iter().all(Vec::is_empty));
}
