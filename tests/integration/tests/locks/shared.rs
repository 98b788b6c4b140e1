//! Shared locks on Redis, as a user with the documented ACL rule. The conformance suite checks each
//! request.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use futures::future::try_join_all;
use redlock::node::ReaderEntry;
use redlock::testing::servers::{ClockStep, RedisFleet};
use redlock::{AcquireError, LockGuard, Locks};
use redlock_testkit::on_every_redis;
use redlock_testkit::redis_kind::RedisKind;
use redlock_testkit::support::{
    self, LIMIT, assert_no_key_is_left, builder, eventually, start_with_slow_clocks,
};

const KEY: &str = "redlock:a";

fn connect(fleet: &RedisFleet) -> Locks {
    block_on(builder(fleet).restart_guard(true).init()).unwrap()
}

fn read(locks: &Locks) -> LockGuard {
    block_on(locks.lock("a").shared().wait_at_most(LIMIT).acquire()).unwrap()
}

fn await_waiters(locks: &Locks, count: usize) {
    eventually("the waiters are queued", || block_on(locks.look("a")).unwrap().waiters() == Some(count));
}

#[test]
fn readers_and_a_foreign_writer_exclude_each_other() {
    let fleet = RedisFleet::start(3).unwrap();
    let (locks, other) = (connect(&fleet), connect(&fleet));
    let on_all =
        |command: &[&str]| fleet.iter().map(|server| server.command(command).unwrap()).collect::<Vec<_>>();
    let foreign_votes =
        || on_all(&["SET", KEY, "foreign", "NX"]).iter().filter(|reply| reply.text().is_some()).count();
    let is_everywhere = |guard: &LockGuard| {
        let owner = redlock::testing::owner_of(guard).to_hex();
        on_all(&["GET", KEY]).iter().all(|value| value.text().is_some_and(|text| text.contains(&owner)))
    };

    assert_eq!(foreign_votes(), 3);
    thread::scope(|scope| {
        let waiting = [&locks, &other].map(|locks| scope.spawn(move || read(locks)));
        await_waiters(&locks, 2);
        on_all(&["DEL", KEY]);

        for guard in waiting.map(|reader| reader.join().unwrap()) {
            eventually("all nodes have the reader", || {
                block_on(guard.extend()).is_ok() && is_everywhere(&guard)
            });
            assert_eq!(foreign_votes(), 0);
            block_on(guard.release()).unwrap();
        }
    });

    assert_no_key_is_left(&fleet);
}

#[test]
fn a_waiting_writer_goes_between_earlier_and_later_readers() {
    let fleet = start_with_slow_clocks(3);
    let locks = support::connect(&fleet);
    let earlier = read(&locks);

    let tokens = thread::scope(|scope| {
        let writer = scope.spawn(|| locks.blocking().lock("a").acquire().unwrap().fencing_token());
        await_waiters(&locks, 1);

        // A ticket is a client's estimate of the nodes' time. The step outweighs its error.
        fleet
            .iter()
            .for_each(|server| server.step_clock(ClockStep::Forward(Duration::from_secs(3))).unwrap());
        await_waiters(&locks, 1);
        let later = scope.spawn(|| locks.blocking().lock("a").shared().acquire().unwrap().fencing_token());
        await_waiters(&locks, 2);

        let first = earlier.fencing_token();
        drop(earlier);
        [first, writer.join().unwrap(), later.join().unwrap()]
    });

    assert!(tokens.is_sorted_by(|one, next| one < next), "{tokens:?}");
}

#[test]
fn restarted_node_restores_readers_but_admits_no_new_one() {
    let fleet = RedisFleet::start(3).unwrap();
    let locks = connect(&fleet);
    let guards = [read(&locks), read(&locks)];
    fleet.server(0).restart().unwrap();
    eventually("both readers are restored", || {
        guards.iter().for_each(|guard| drop(block_on(guard.extend())));
        let value = fleet.server(0).command(&["GET", KEY]).unwrap();
        value.text().is_some_and(|text| text.lines().count() == 3)
    });
    fleet.server(1).kill();
    assert!(guards.iter().all(|guard| block_on(guard.extend()).is_ok()));
    assert!(block_on(locks.lock("a").shared().try_acquire()).unwrap_err().is_unavailable());
}

#[test]
fn a_name_has_room_for_a_limited_number_of_readers() {
    let fleet = RedisFleet::start(1).unwrap();
    let locks = block_on(builder(&fleet).fencing(false).build()).unwrap();
    // A description is shortened, and cannot add an entry.
    let lock = locks.lock("a").shared().description("\nabc 9999999999999 é".repeat(99));
    let mut guards = block_on(try_join_all((0..ReaderEntry::MAX_PER_NAME).map(|_| lock.acquire()))).unwrap();
    assert_eq!(block_on(locks.look("a")).unwrap().readers().len(), guards.len());
    assert!(block_on(lock.try_acquire()).unwrap().is_none());
    block_on(guards.remove(5).release()).unwrap();
    block_on(read(&locks).extend()).unwrap();
    drop(guards);
    assert_no_key_is_left(&fleet);
}

on_every_redis!(readers_renew_and_release_on_a_full_server);

fn readers_renew_and_release_on_a_full_server(redis: RedisKind) {
    let fleet = RedisFleet::start_with(1, &redis.options()).unwrap();
    let locks = connect(&fleet);
    let guards = [read(&locks), read(&locks)];
    fleet.server(0).command(&["CONFIG", "SET", "maxmemory", "1"]).unwrap();
    assert!(block_on(locks.lock("a").shared().try_acquire()).unwrap_err().is_unavailable());
    for guard in guards {
        block_on(guard.extend()).unwrap();
        block_on(guard.release()).unwrap();
    }
    assert_no_key_is_left(&fleet);
}

#[test]
fn one_node_of_another_store_refuses_readers() {
    let (fleet, directory) = (RedisFleet::start(2).unwrap(), tempfile::tempdir().unwrap());
    let mixed = builder(&fleet).nodes([format!("file://{}", directory.path().display())]);
    let error = block_on(block_on(mixed.build()).unwrap().lock("a").shared().acquire()).unwrap_err();
    assert!(matches!(error, AcquireError::SharingUnsupported { .. }), "{error}");
}
