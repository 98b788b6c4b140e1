//! Notifications for each way in which a lock becomes free.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::LockName;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{NODE_TIMEOUT, assert_no_key_is_left, connect, eventually, lock_keys};

use crate::wakeups::watched::{
    KEY, calls, client, eventually_watched, free, listeners, occupy, reset_calls, waiter,
};

#[test]
fn any_foreign_release_notifies_the_watcher() {
    let fleet = RedisFleet::start(1).unwrap();
    let (server, locks) = (fleet.server(0), connect(&fleet));
    for command in [&["DEL", KEY][..], &["PEXPIRE", KEY, "-1"], &["PEXPIRE", KEY, "50"]] {
        occupy(server);
        let watch = Arc::clone(&locks.nodes()[0]).watch(LockName::new("a").unwrap());
        let watch = block_on(watch).unwrap();
        let told = thread::spawn(move || block_on(watch));
        server.command(command).unwrap();
        eventually("it is told, long before the lock would have ended", || told.is_finished());
        told.join().unwrap().unwrap();
    }
}

#[test]
fn waiter_needs_a_free_quorum() {
    let fleet = RedisFleet::start(5).unwrap();
    let locks = client(&fleet);
    fleet.iter().for_each(occupy);
    let waiter = waiter(&locks);
    eventually_watched(&fleet);
    fleet.iter().for_each(reset_calls);

    fleet.iter().take(2).for_each(free);
    // The waiter is notified, but needs a third node. It inspects the other nodes periodically.
    eventually("it has read the two free keys", || {
        fleet.iter().take(2).all(|server| calls(server, "pttl") > 0)
    });
    eventually("it has looked at the others", || {
        fleet.iter().skip(2).all(|server| calls(server, "pttl") > 0)
    });
    assert!(!waiter.is_finished());
    fleet.iter().for_each(|server| assert_eq!(calls(server, "set"), 0));

    free(fleet.server(2));
    drop(waiter.join().unwrap());
    assert!(fleet.iter().take(3).all(|server| calls(server, "set") > 0));
}

#[test]
fn every_waiter_of_several_clients_gets_its_turn_after_one_release() {
    let fleet = RedisFleet::start(5).unwrap();
    let clients: Vec<_> = (0..8).map(|_| client(&fleet)).collect();
    let held = block_on(connect(&fleet).lock("a").acquire()).unwrap();
    let waiters = clients.iter().map(|client| {
        let waiter = waiter(client);
        thread::spawn(move || block_on(waiter.join().unwrap().release()).unwrap())
    });
    let waiters: Vec<_> = waiters.collect();
    eventually("all of them watch", || fleet.iter().all(|server| listeners(server) == 8));
    block_on(held.release()).unwrap();
    for waiter in waiters {
        waiter.join().unwrap();
    }
    assert_no_key_is_left(&fleet);
}

#[test]
fn a_waiter_that_gives_up_leaves_nothing_behind() {
    let fleet = RedisFleet::start(3).unwrap();
    fleet.iter().for_each(occupy);
    let locks = client(&fleet);
    let error = block_on(locks.lock("a").wait_at_most(NODE_TIMEOUT).acquire()).unwrap_err();
    assert!(matches!(error, redlock::AcquireError::Busy { .. }), "{error}");
    fleet.iter().for_each(|server| assert_eq!(lock_keys(server), [KEY]));
    // Without waiters, the notification connections close after a while. That frees the servers'
    // tracking state.
    eventually("no connection listens", || fleet.iter().all(|server| listeners(server) == 0));
    assert!(block_on(locks.lock("b").acquire()).unwrap().is_valid(), "the first connection is still there");
}

#[test]
#[ignore = "second tier: needs real time, because a waiter also asks every few seconds"]
fn renewal_triggers_no_attempt_by_waiters() {
    let fleet = RedisFleet::start(3).unwrap();
    let holder = connect(&fleet);
    let rival = client(&fleet);
    // Each renewal of a longer lock would write its stamp with `SET`.
    let held = block_on(holder.lock("a").ttl(Duration::from_secs(30)).acquire()).unwrap();
    eventually("each server has the lock", || fleet.iter().all(|server| !lock_keys(server).is_empty()));

    // The test asks for each renewal, because a stall would end a TTL that is short enough to wait
    // for.
    let renew = || {
        // A renewal within the same millisecond would not change the key.
        thread::sleep(Duration::from_millis(20));
        block_on(held.extend()).unwrap();
    };
    let await_calls = |command, count| {
        eventually(command, || fleet.iter().all(|server| calls(server, command) >= count));
    };
    let attempts = || fleet.iter().map(|server| calls(server, "set")).sum::<u64>();

    // The first renewal may store the counter. Later ones run no `SET`.
    fleet.iter().for_each(reset_calls);
    renew();
    await_calls("pexpire", 1);

    fleet.iter().for_each(reset_calls);
    let waiter = waiter(&client(&fleet));
    eventually_watched(&fleet);

    fleet.iter().for_each(reset_calls);
    for renewals in 1..=5 {
        renew();
        // The renewal reads the TTL, and the notified waiter reads it again.
        await_calls("pttl", 2 * renewals);
    }
    assert_eq!(attempts(), 0);

    // An attempt would have shown.
    assert!(block_on(rival.lock("a").try_acquire()).unwrap().is_none());
    assert!(attempts() > 0);

    block_on(held.release()).unwrap();
    drop(waiter.join().unwrap());
}
