//! The round trips from a release to the next holder, and the cost of a false alarm.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use futures::executor::block_on;
use redlock::testing::servers::RedisServer;
use redlock::{LockGuard, Locks};
use redlock_testkit::network::{Network, RoundTrips, Stage};
use redlock_testkit::support::{LIMIT, LONG, eventually, patient, poll};

use crate::wakeups::watched::listeners;

const ROUND_TRIP: Duration = Duration::from_millis(60);

type Acquire = fn(&Locks) -> LockGuard;

fn writer(locks: &Locks) -> LockGuard {
    block_on(locks.lock("a").acquire()).unwrap()
}

fn reader(locks: &Locks) -> LockGuard {
    block_on(locks.lock("a").shared().acquire()).unwrap()
}

fn permit(locks: &Locks) -> LockGuard {
    block_on(locks.semaphore("a", 1).acquire()).unwrap().into_guard()
}

fn connect(url: &str) -> Locks {
    block_on(patient().nodes([url]).restart_guard(false).ttl(LONG).build()).unwrap()
}

#[test]
fn every_kind_changes_hands_in_two_round_trips() {
    let server = RedisServer::start().unwrap();
    let network = Network::start(&[server.address()], 1).unwrap();
    let round_trips = RoundTrips::of(&network);
    let url = server.url().replace(&server.address(), &network.proxy(0, 0).reached_at());
    let (holder, waiter) = (connect(&url), connect(&url));
    network.proxy(0, 0).delay(Some(ROUND_TRIP / 2..ROUND_TRIP / 2), 0);

    let kinds: [(&str, Acquire, Acquire); 4] = [
        ("a lock", writer, writer),
        ("a permit", permit, permit),
        ("writer to reader", writer, reader),
        ("reader to writer", reader, writer),
    ];
    for (kind, first, next) in kinds {
        let hand_over = || {
            let held = first(&holder);
            round_trips.reset();
            thread::scope(|scope| {
                let waiting = scope.spawn(|| (next(&waiter), round_trips.count()));
                eventually("the waiter has been refused", || round_trips.count() > 0);
                eventually("the waiter only watches", || round_trips.quiet_for() > ROUND_TRIP);

                round_trips.reset();
                block_on(held.release()).unwrap();
                let (guard, count) = waiting.join().unwrap();
                block_on(guard.release()).unwrap();
                count
            })
        };

        // A stall or a refresh of the waiter's place can change one count.
        assert_eq!(poll(LIMIT, || [hand_over(), hand_over()], |counts| *counts == [2; 2]), [2; 2], "{kind}");
    }
}

#[test]
fn renewals_at_most_double_the_rounds_of_a_waiter() {
    /// Less than the time after which a waiter refreshes its place in the queue.
    const REFRESH_INTERVAL: Duration = Duration::from_millis(600);

    let kinds: [(Acquire, Acquire); 2] = [(permit, permit), (reader, writer)];
    for (first, next) in kinds {
        let server = RedisServer::start().unwrap();
        let network = Network::start(&[server.address()], 1).unwrap();
        let holder = connect(&server.url());
        let waiter = connect(&server.url().replace(&server.address(), &network.proxy(0, 0).reached_at()));
        let held = first(&holder);
        let waiting = thread::spawn(move || next(&waiter));
        eventually("the waiter watches", || listeners(&server) > 0);

        let rounds = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&rounds);
        network.observe(move |message| {
            let is_request = message.reply.is_none() && message.stage == Stage::Received;
            let has_queue = message.command.arguments.iter().any(|word| word.contains("queue"));
            counted.fetch_add(u32::from(is_request && has_queue), Ordering::SeqCst);
            None
        });

        let started = Instant::now();
        for _ in 0..50 {
            // A renewal within the same millisecond would not change the key.
            thread::sleep(Duration::from_millis(20));
            block_on(held.extend()).unwrap();
        }
        let rounds = rounds.load(Ordering::SeqCst);
        let refreshes = started.elapsed().div_duration_f64(REFRESH_INTERVAL).ceil() as u32;
        assert!((1..=2 * refreshes + 1).contains(&rounds), "{rounds} rounds for {refreshes} refreshes");

        block_on(held.release()).unwrap();
        drop(waiting.join().unwrap());
    }
}
