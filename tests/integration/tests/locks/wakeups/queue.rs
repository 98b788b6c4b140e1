//! The wait queue on Redis.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use futures::FutureExt;
use futures::executor::block_on;
use futures::future::try_join_all;
use redlock::node::{Blocker, QueuePlace, Ticket};
use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock::{LockName, Locks};
use redlock_testkit::support::{connect, eventually, start_with_slow_clocks};

use super::watched::{calls, free, occupy, reset_calls, waiter};

const QUEUE: &str = "#redlock:aux:queue:{redlock:a}";
const OVERFLOW: &str = "#redlock:aux:overflow:{redlock:a}";

fn await_waiters(observer: &Locks, count: usize) {
    eventually("the waiters are queued", || block_on(observer.look("a")).unwrap().waiters() == Some(count));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn clients_behind_a_foreign_holder_are_served_in_order() {
    let fleet = start_with_slow_clocks(3);
    let observer = connect(&fleet);
    fleet.iter().for_each(occupy);
    let enqueue = |count| {
        // A ticket is a client's estimate of the nodes' time. The step outweighs its error.
        fleet
            .iter()
            .for_each(|server| server.step_clock(ClockStep::Forward(Duration::from_secs(3))).unwrap());
        let waiter = waiter(&connect(&fleet));
        await_waiters(&observer, count);
        thread::spawn(move || waiter.join().unwrap().fencing_token().unwrap())
    };
    let turns: Vec<_> = (1..=8).map(enqueue).collect();
    fleet.iter().for_each(free);
    let tokens: Vec<_> = turns.into_iter().map(|turn| turn.join().unwrap()).collect();
    assert!(tokens.is_sorted(), "{tokens:?}");
    await_waiters(&observer, 0);
}

#[test]
fn a_malformed_queue_counts_as_empty() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = connect(&fleet);
    let far_ahead = format!("{}w{}?", "0".repeat(23), "9".repeat(13));
    let no_entry = "!".repeat(38);
    for (command, value) in [("SET", "short"), ("SET", &far_ahead), ("SET", &no_entry), ("LPUSH", "a list")] {
        fleet.server(0).command(&["DEL", QUEUE]).unwrap();
        fleet.server(0).command(&[command, QUEUE, value]).unwrap();
        await_waiters(&locks, 0);
        block_on(waiter(&locks).join().unwrap().finish());
    }
}

#[test]
fn a_release_also_leaves_the_queue() {
    let fleet = start_with_slow_clocks(1);
    let (server, locks) = (fleet.server(0), connect(&fleet));
    occupy(server);
    let waiter = waiter(&locks);
    await_waiters(&locks, 1);
    free(server);
    let guard = waiter.join().unwrap();
    reset_calls(server);
    block_on(guard.release()).unwrap();
    assert_eq!([calls(server, "set"), length(server, QUEUE)], [1, 0]);
}

#[test]
fn releases_in_a_batch_leave_their_queues() {
    let fleet = start_with_slow_clocks(1);
    let (holder, locks) = (connect(&fleet), connect(&fleet));
    let names: Vec<_> = (0..50).map(|number| number.to_string()).collect();
    let acquire_all = |locks: &Locks| try_join_all(names.iter().map(|name| locks.lock(name).acquire()));
    let held = block_on(acquire_all(&holder)).unwrap();
    let mut waiting = acquire_all(&locks);
    let keys = |kind| fleet.server(0).command(&["EVAL", "return #redis.call('KEYS', ARGV[1])", "0", kind]);
    let count = |kind| keys(kind).unwrap().integer().unwrap();
    let release = thread::scope(|scope| {
        let guards = scope.spawn(|| block_on(&mut waiting).unwrap());
        eventually("all wait", || count("#redlock:aux:queue:*") == 50);
        drop(held);
        try_join_all(guards.join().unwrap().into_iter().map(|guard| guard.release()))
    });
    block_on(release).unwrap();
    assert_eq!([count("redlock:*"), count("#redlock:aux:queue:*")], [0, 0]);
}

fn length(server: &RedisServer, key: &str) -> u64 {
    server.command(&["STRLEN", key]).unwrap().integer().unwrap().unsigned_abs()
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn clients_behind_a_full_queue_are_listed_and_served() {
    let fleet = RedisFleet::start(1).unwrap();
    let server = fleet.server(0);
    occupy(server);
    let clients: Vec<_> = (0..80).map(|_| connect(&fleet)).collect();
    let turns: Vec<_> =
        clients.iter().map(waiter).map(|it| thread::spawn(|| drop(it.join().unwrap()))).collect();
    eventually("16 are listed", || length(server, OVERFLOW) >= 16 * Ticket::BYTES as u64);
    free(server);
    turns.into_iter().for_each(|turn| turn.join().unwrap());
    eventually("all have left", || length(server, OVERFLOW) == 0);
}

/// Fills the queue with the tickets 1 to 64. Their entries last for 2 s from each call.
fn fill_queue(server: &RedisServer) {
    let script = "local ends, queue = redis.call('TIME'), '' \
        for rank = 1, 64 do \
            queue = queue .. string.format('%016d0000000w%013.0f?', rank, ends[1] * 1000 + ends[2] / 1000 + 1999) \
        end \
        redis.call('SET', KEYS[1], queue)";
    server.command(&["EVAL", script, "1", QUEUE]).unwrap();
}

#[test]
fn a_leave_notifies_the_waiter_32_places_behind() {
    let fleet = start_with_slow_clocks(1);
    let (server, locks) = (fleet.server(0), connect(&fleet));
    let node = || Arc::clone(&locks.nodes()[0]);
    let place = |rank| QueuePlace::new(LockName::new("a").unwrap(), Ticket::new(rank, 0));
    let watch = |rank| {
        fill_queue(server);
        block_on(node().watch_blocker(Blocker::FullQueue(place(rank)))).unwrap()
    };

    server.command(&["LPUSH", OVERFLOW, "a malformed list counts as empty"]).unwrap();
    // Neither the order of arrival nor a repetition changes the list.
    drop([70, 66, 70].map(watch));
    let mut watches: Vec<_> = (65..=110).map(|rank| (rank, watch(rank))).collect();
    assert_eq!(length(server, OVERFLOW), 46 * Ticket::BYTES as u64);

    for leaving in [33, 64, 65, 78] {
        block_on(node().leave_queue(place(leaving))).unwrap();
        let index = watches.iter().position(|(rank, _)| *rank == leaving + 32).unwrap();
        block_on(watches.remove(index).1).unwrap();
        assert!(watches.iter_mut().all(|(_, watch)| watch.now_or_never().is_none()));
    }

    assert_eq!(length(server, OVERFLOW), 44 * Ticket::BYTES as u64);
    assert!(watch(32).now_or_never().is_some(), "there is room");
}
