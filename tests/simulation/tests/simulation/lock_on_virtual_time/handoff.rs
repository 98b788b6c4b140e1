//! The lock goes from one holder of a process to the next without the nodes.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all, select};
use redlock::{AcquireError, Lock, LockGuard, LostReason};

use crate::world::{Client, MS, SECOND, World, begin};

type Acquire = BoxFuture<'static, Result<LockGuard, AcquireError>>;

/// Starts an acquire, which queues behind all earlier ones.
fn waiter(lock: Lock) -> Acquire {
    begin(lock.acquire())
}

/// Three nodes, a round trip of 2 ms away.
fn near(fencing: bool) -> (World, Client) {
    let world = World::new(3);
    let client = world.distant_client_with(1, |builder| builder.handoff(8).fencing(fencing));
    (world, client)
}

#[test]
fn handoffs_are_ordered_and_local_with_rising_tokens() {
    for fencing in [true, false] {
        let (world, client) = near(fencing);
        let mut guard = world.acquire(&client, "a", 30 * SECOND);
        world.sim.advance(10 * MS);
        let requests = client.requests();
        let line: Vec<_> = (0..8).map(|_| waiter(client.locks.lock("a"))).collect();

        let began = world.sim.now();
        for next in line {
            let before = guard.fencing_token().map(|token| token.get());
            drop(guard);
            guard = world.sim.block_on(next).unwrap();
            assert!(guard.is_valid());
            assert_eq!(guard.fencing_token().map(|token| token.get()), before.map(|token| token + 1));
        }
        assert_eq!((world.sim.now(), client.requests()), (began, requests));

        // A long wait sends no request either.
        let _waiter = waiter(client.locks.lock("a"));
        world.sim.advance(4 * SECOND);
        assert_eq!(client.requests(), requests);
    }
}

#[test]
fn each_hold_has_its_own_ttl_and_renew_limit() {
    let (world, client) = near(true);
    let lock = |ttl| client.locks.lock("a").ttl(ttl);
    let guard = world.sim.block_on(lock(SECOND).renew_at_most(50 * MS).acquire()).unwrap();
    let (next, last) = (waiter(lock(20 * SECOND)), waiter(lock(SECOND).renew_at_most(SECOND)));
    drop(guard);
    let guard = world.sim.block_on(next).unwrap();
    assert_eq!(guard.ttl().get(), 20 * SECOND);
    assert!(guard.remaining() > 19 * SECOND, "{:?}", guard.remaining());
    world.sim.advance(60 * SECOND);
    assert!(guard.is_valid());
    drop(guard);
    let guard = world.sim.block_on(last).unwrap();
    world.sim.advance(SECOND);
    assert!(guard.is_valid());
    assert_eq!(world.sim.block_on(guard.lost()), Some(LostReason::RenewLimit));
}

#[test]
fn try_can_give_but_not_receive_a_handoff() {
    let (world, client) = near(true);
    let guard = world.sim.block_on(client.locks.lock("a").try_acquire()).unwrap().unwrap();
    let next = waiter(client.locks.lock("a"));
    assert!(world.sim.block_on(client.locks.lock("a").try_acquire()).unwrap().is_none());
    assert!(world.sim.block_on(client.locks.lock("a").retries(0).acquire()).is_err());
    let requests = client.requests();
    drop(guard);
    assert!(world.sim.block_on(next).unwrap().is_valid());
    assert_eq!(client.requests(), requests);
}

#[test]
fn handoff_limits_give_another_process_its_turn() {
    // Handoffs stop after 100 ms. With holds of 20 ms, the sixth holder is the last within that
    // time.
    for (handoff, hold, expected) in [(3, MS, 4..=4), (256, 20 * MS, 5..=6)] {
        let world = World::new(3);
        let [client, other] = [(); 2]
            .map(|()| world.distant_client_with(1, |builder| builder.handoff(handoff).acquire_interval(MS)));

        let served = Cell::new(0);
        let work = async |acquiring: Acquire| {
            let guard = acquiring.await.unwrap();
            served.set(served.get() + 1);
            world.sim.sleep(hold).await;
            drop(guard);
        };

        // All local waiters arrive before the other process.
        let first = world.acquire(&client, "a", 30 * SECOND);
        let line: Vec<_> = (0..40).map(|_| waiter(client.locks.lock("a"))).collect();
        let line = join_all([async { Ok(first) }.boxed()].into_iter().chain(line).map(work));
        world.within(SECOND, select(pin!(line), other.locks.lock("a").acquire().boxed()));
        assert!(expected.contains(&served.get()), "{handoff}: {}", served.get());
    }
}

const ONE_WAY_MILLIS: u64 = 20;
const ROUND_TRIP: Duration = Duration::from_millis(2 * ONE_WAY_MILLIS);
/// Too long for a handoff without the nodes.
const LONG_HOLD: Duration = Duration::from_millis(120);

/// Four tasks each take the lock `turns` times.
async fn take_turns(world: &World, client: &Client, turns: u32) {
    let task = async |_| {
        for _ in 0..turns {
            client.locks.lock("a").run(|_| world.sim.sleep(LONG_HOLD)).await.unwrap();
        }
    };
    join_all((0..4).map(task)).await;
}

#[test]
fn next_acquire_follows_the_release_only_with_a_wait_queue() {
    for (has_queue, round_trips) in [(true, 1.1..1.2), (false, 3.2..3.4)] {
        let world = World::new(3);
        let client = world.distant_client_with(ONE_WAY_MILLIS, |builder| builder.wait_queue(has_queue));
        let began = world.sim.now();
        world.sim.block_on(take_turns(&world, &client, 25));
        let gap = (world.since(began) / 100 - LONG_HOLD).div_duration_f64(ROUND_TRIP);
        assert!(round_trips.contains(&gap), "{gap}");
    }
}

#[test]
fn every_kind_of_caller_gets_a_turn_between_long_holds() {
    for (kind, limit) in [("queues", SECOND / 2), ("watches", 3 * SECOND), ("tries", 3 * SECOND)] {
        let world = World::new(3);
        let client = world.distant_client(ONE_WAY_MILLIS);
        let lock = world
            .distant_client_with(ONE_WAY_MILLIS, |builder| builder.wait_queue(kind == "queues"))
            .locks
            .lock("a");
        let other = async {
            for arrival in 0..10 {
                world.sim.sleep(SECOND + arrival * 130 * MS).await;
                let began = world.sim.now();
                match kind {
                    "tries" => while lock.try_acquire().await.unwrap().is_none() {},
                    _ => drop(lock.acquire().await.unwrap()),
                }
                assert!(world.since(began) < limit, "{kind}: {:?}", world.since(began));
            }
        };
        world.within(60 * SECOND, select(pin!(other), pin!(take_turns(&world, &client, u32::MAX))));
    }
}
