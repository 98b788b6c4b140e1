//! Shared locks: fairness, limits and queries. The mixed workload checks exclusion and tokens.

use std::time::Duration;

use futures::future::{Either, join, join_all, select};
use redlock::node::ReaderEntry;
use redlock::testing::faulty::Fault;
use redlock::{Lock, LockGuard, LockState, LostReason};

use crate::world::{Client, HOUR, MS, SECOND, World};

fn reader(client: &Client) -> Lock {
    client.locks.lock("a").shared()
}

fn read(world: &World, client: &Client, ttl: Duration) -> LockGuard {
    world.within(MS, reader(client).ttl(ttl).acquire()).unwrap()
}

/// The time that `lock` waits while three tasks take `rival` again and again, 30 ms each.
fn wait_against(world: &World, rival: &Lock, lock: &Lock) -> Duration {
    let rivals = join_all((0..3).map(async |index| {
        world.sim.sleep(index * 10 * MS).await;
        loop {
            rival.run(|_| world.sim.sleep(30 * MS)).await.unwrap();
        }
    }));
    let waiter = Box::pin(async {
        world.sim.sleep(205 * MS).await;
        let began = world.sim.now();
        let _guard = lock.acquire().await.unwrap();
        world.since(began)
    });
    let Either::Left((waited, _)) = world.within(5 * SECOND, select(waiter, rivals)) else {
        unreachable!("rivals never end")
    };
    waited
}

#[test]
fn overlapping_readers_do_not_starve_a_writer() {
    let world = World::new(3);
    let (one, other) = (world.client(), world.client());
    for rival in [reader(&one), reader(&other), reader(&other).retries(1_000)] {
        let waited = wait_against(&world, &rival, &one.locks.lock("a"));
        assert!((20 * MS..=30 * MS).contains(&waited), "{waited:?}");
    }
}

#[test]
fn writer_handoffs_do_not_starve_a_local_reader() {
    let world = World::new(3);
    let client = world.client();
    let waited = wait_against(&world, &client.locks.lock("a").handoff(256), &reader(&client));
    assert!((MS..=130 * MS).contains(&waited), "{waited:?}");
}

#[test]
fn a_dead_reader_expires_alone() {
    let world = World::new(3);
    let (dead, alive) = (world.client(), world.client());
    let guards = [read(&world, &dead, SECOND), read(&world, &alive, 3 * SECOND)];
    dead.meets(&Fault::delay(HOUR..2 * HOUR, HOUR..2 * HOUR));
    world.sim.block_on(world.sim.sleep(2 * SECOND));
    assert_eq!(guards.each_ref().map(|guard| guard.is_valid()), [false, true]);
    drop(guards);
    drop(world.within(MS, alive.locks.lock("a").acquire()).unwrap());
}

#[test]
fn a_reader_beyond_the_limit_waits_for_room() {
    let world = World::new(1);
    let client = world.client();
    let mut guards: Vec<_> =
        (0..ReaderEntry::MAX_PER_NAME).map(|_| read(&world, &client, 20 * SECOND)).collect();
    let error = world.within(SECOND, reader(&client).wait_at_most(100 * MS).acquire()).unwrap_err();
    assert!(error.to_string().contains("shared by 128 readers (the limit)"), "{error}");
    let before = client.requests();
    let make_room = world.after(SECOND, || drop(guards.pop()));
    assert!(world.within(2 * SECOND, join(reader(&client).acquire(), make_room)).0.is_ok());
    assert!(client.requests() - before < 600, "it polls, and does not spin");
}

#[test]
fn reader_of_a_full_name_asks_once_more_before_its_limit() {
    let world = World::new(1);
    let holder = world.client();
    let guards: Vec<_> = (0..ReaderEntry::MAX_PER_NAME).map(|_| read(&world, &holder, 20 * SECOND)).collect();
    let client = world.start(world.equal_links(10), |it| it.acquire_interval(HOUR).build());

    // The second reader inherits the pause of the first.
    let call = async |arrival: u32| {
        world.sim.sleep(arrival * MS).await;
        reader(&client).wait_at_most(200 * MS).acquire().await.is_ok()
    };
    let make_room = world.after(220 * MS, || drop(guards));

    let (results, ()) = world.within(SECOND, join(join(call(0), call(100)), make_room));
    assert_eq!(results, (false, true));
}

#[test]
fn revoke_ends_every_reader_and_waits_for_the_longest() {
    let world = World::new(3);
    let client = world.client();
    let guards = [SECOND, 5 * SECOND].map(|ttl| read(&world, &client, ttl));
    let revoked = world.within(6 * SECOND, world.client().locks.revoke("a")).unwrap().unwrap();
    assert_eq!((revoked.readers, world.holders("a")), (2, 0));
    for guard in guards {
        assert_eq!(guard.state(), LockState::Lost(LostReason::Revoked));
        assert!(guard.valid_until() <= world.sim.now());
    }
}
