//! The wait queue on Redis.

use std::thread;

use futures::executor::block_on;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::{connect, eventually};

use super::watched::{free, occupy, waiter};

const QUEUE: &str = "#redlock:aux:queue:{redlock:a}";

fn await_waiters(observer: &Locks, count: usize) {
    eventually("the waiters are queued", || block_on(observer.look("a")).unwrap().waiters() == Some(count));
}

#[test]
fn clients_behind_a_foreign_holder_are_served_in_order() {
    let fleet = RedisFleet::start(3).unwrap();
    let observer = connect(&fleet);
    fleet.iter().for_each(occupy);
    let enqueue = |count| {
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
