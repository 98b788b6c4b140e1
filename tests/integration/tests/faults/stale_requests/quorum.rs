//! Some of five servers stand still while a client acquires, extends and releases, and go on later.

use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::testing::servers::RedisFleet;
use redlock::{ExtendError, Instant, LockGuard, Locks, ReleaseError};
use redlock_testkit::support::{
    LIMIT, assert_no_key_is_left, builder, eventually, is_disconnected, lock_keys,
};

const LOCKS: usize = 20;
/// How long the client waits for a node.
const PATIENCE: Duration = Duration::from_millis(400);

/// One attempt each, all at once; those that succeed.
fn acquire(locks: &Locks, what: &str) -> Vec<LockGuard> {
    let attempts = (0..LOCKS).map(|number| {
        let lock = locks.lock(format!("{what}-{number}"));
        // With a majority that is silent it is an error.
        async move { lock.try_acquire().await.ok().flatten() }
    });
    block_on(join_all(attempts)).into_iter().flatten().collect()
}

fn nothing_is_left(stopped: usize) {
    let fleet = RedisFleet::start(5).unwrap();
    let locks = block_on(builder(&fleet).node_timeout(PATIENCE).build()).unwrap();
    let (is_majority, stopped) = (stopped >= 3, || fleet.iter().take(stopped));
    let held = acquire(&locks, "held");
    assert_eq!(held.len(), LOCKS);
    eventually("all servers have all keys", || fleet.iter().all(|server| lock_keys(server).len() == LOCKS));

    stopped().for_each(|server| server.pause().unwrap());
    let extended = block_on(join_all(held.iter().map(|guard| guard.extend())));
    let released = block_on(join_all(held.into_iter().map(LockGuard::release)));
    for (extended, released) in extended.into_iter().zip(released) {
        if is_majority {
            assert!(matches!(extended, Err(ExtendError::Failed { .. })), "{extended:?}");
            assert!(matches!(released, Err(ReleaseError::Unconfirmed { .. })), "{released:?}");
        } else {
            extended.unwrap();
            released.unwrap();
        }
    }
    let asked = acquire(&locks, "asked");
    assert_eq!(asked.len(), if is_majority { 0 } else { LOCKS });
    drop(asked);
    // No acquire may run any more then.
    let deadline = Instant::now().saturating_add(PATIENCE);
    eventually("it is too late", || Instant::now() > deadline);
    let given_up = || stopped().zip(locks.nodes()).all(|(_, node)| is_disconnected(node));
    eventually("the silent connections have been given up", given_up);
    stopped().for_each(|server| server.resume().unwrap());

    // No server has a key, and somebody else gets every lock at the first attempt, also on a machine that is busy.
    assert_no_key_is_left(&fleet);
    let other = block_on(builder(&fleet).node_timeout(LIMIT).build()).unwrap();
    for what in ["held", "asked"] {
        assert_eq!(acquire(&other, what).len(), LOCKS, "{what}");
    }
    assert_no_key_is_left(&fleet);
}

#[test]
fn nothing_is_left_on_a_minority_that_stood_still() {
    nothing_is_left(2);
}

#[test]
fn nothing_is_left_on_a_majority_that_stood_still() {
    nothing_is_left(3);
}
