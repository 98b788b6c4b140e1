//! Work tokens of locks and permits.

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use redlock::testing::faulty::Fault;
use redlock::{LockGuard, LockState, LostReason, ReleaseError};

use crate::world::{MS, SECOND, World, begin};

#[test]
fn last_token_ends_the_hold_however_the_guard_has_ended() {
    let ends: [fn(&World, LockGuard); 3] = [
        |_, guard| drop(guard),
        |world, guard| world.within(MS, guard.release()).unwrap(),
        |world, guard| world.within(MS, guard.finish()),
    ];
    let world = World::new(3);
    let [here, there] = [(); 2].map(|()| world.client().locks.lock("a"));

    for end in ends {
        for next in [&here, &there] {
            let guard = world.within(SECOND, here.acquire()).unwrap();
            let held = guard.held();
            let first = held.working().unwrap();
            let mut waiter = begin(next.acquire());

            end(&world, guard);
            let second = held.working().unwrap();
            drop(first);
            world.sim.advance(30 * SECOND);
            assert!(held.is_valid() && (&mut waiter).now_or_never().is_none());

            drop(second);
            assert_eq!(held.state(), LockState::Released);
            let next = world.within(SECOND, waiter).unwrap();
            let _of_next = next.working().unwrap();
            assert!(held.working().is_none());
            assert!(held.is_stop_requested() && !next.is_stop_requested());
        }
    }
}

#[test]
fn cancelled_run_keeps_its_permit_for_the_token() {
    let world = World::new(3);
    let semaphore = world.client().locks.semaphore("a", 1);
    let mut token = None;
    let run = semaphore.run(|held, _| {
        token = held.working();
        std::future::pending::<()>()
    });

    world.run_for(MS, run);
    world.sim.advance(30 * SECOND);
    assert!(world.within(SECOND, semaphore.try_acquire()).unwrap().is_none());

    drop(token);
    drop(world.within(SECOND, semaphore.acquire()).unwrap());
}

#[test]
fn token_that_ends_first_leaves_the_lock_to_its_guard() {
    let world = World::new(3);
    let guard = world.acquire(&world.client(), "a", SECOND);
    let held = guard.held();

    for _ in 0..2 {
        drop(held.working().unwrap());
        assert!(held.is_valid());
    }

    world.within(SECOND, guard.release()).unwrap();
    assert_eq!(world.holders("a"), 0);
    assert!(held.working().is_none());
}

#[test]
fn token_keeps_both_groups() {
    let world = World::new(2);
    let lock = world.changing_groups().0.lock("a");

    let token = world.within(SECOND, lock.acquire()).unwrap().working();
    world.sim.advance(30 * SECOND);
    assert_eq!(world.holders("a"), 2);

    drop(token);
    world.sim.advance(MS);
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn expiry_begins_after_the_last_token() {
    let world = World::new(3);
    let guard = world.acquire(&world.client(), "a", SECOND);
    let token = guard.working();
    guard.let_expire();
    world.sim.advance(5 * SECOND);

    drop(token);
    world.sim.advance(SECOND / 2);
    assert_eq!(world.holders("a"), 3);
    world.sim.advance(SECOND);
    assert_eq!(world.holders("a"), 0);
}

#[test]
fn shutdown_waits_for_a_token() {
    let world = World::new(3);
    let client = world.client();
    let token = world.acquire(&client, "a", SECOND).working();
    let started = world.sim.now();

    let work = world.sim.sleep(5 * SECOND).map(|()| drop(token));
    let (report, ()) = world.sim.block_on(futures::future::join(client.locks.shutdown(30 * SECOND), work));
    assert_eq!(world.since(started).as_secs(), 5);
    assert_eq!(report.open_guards + report.unsettled + world.holders("a"), 0);
}

#[test]
fn token_of_a_lost_lock_counts_as_open() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", SECOND);
    let token = guard.working();

    client.meets(&Fault::refuse());
    world.sim.advance(2 * SECOND);
    assert!(guard.working().is_none());
    let released = world.within(MS, guard.release());
    assert!(matches!(released, Err(ReleaseError::NotHeld { reason: Some(LostReason::Expired), .. })));

    assert_eq!(world.sim.block_on(client.locks.shutdown(SECOND)).open_guards, 1);
    drop(token);
    assert_eq!(world.sim.block_on(client.locks.shutdown(SECOND)).open_guards, 0);
}

#[test]
fn shutdown_does_not_wait_for_a_lost_guard_after_its_token() {
    for work_left in [None, Some(SECOND)] {
        let world = World::new(3);
        let locks = world.client().locks;
        let guard = world.within(SECOND, locks.lock("a").ttl(SECOND).renew_at_most(MS).acquire()).unwrap();
        let mut token = guard.working();
        world.sim.advance(2 * SECOND);

        if work_left.is_none() {
            drop(token.take());
        }
        let work = world.sim.sleep(work_left.unwrap_or_default()).map(|()| drop(token));
        let (report, ()) = world.within(2 * SECOND, futures::future::join(locks.shutdown(30 * SECOND), work));
        assert_eq!((report.open_guards, report.unprotected_work), (0, usize::from(work_left.is_some())));
    }
}

#[test]
fn every_end_of_the_guard_wakes_its_work() {
    let ends: [fn(&World, LockGuard); 3] = [
        |_, guard| drop(guard),
        |_, guard| guard.let_expire(),
        |world, guard| world.within(SECOND, guard.finish()),
    ];

    for end in ends {
        for has_token in [true, false] {
            let world = World::new(3);
            let guard = world.acquire(&world.client(), "a", SECOND);
            let held = guard.held();
            let _token = if has_token { held.working() } else { None };

            // This set polls its future again only after a wake-up.
            let mut stop = FuturesUnordered::from_iter([held.stop_requested()]);
            assert!(stop.next().now_or_never().is_none());
            assert!(!held.is_stop_requested());

            end(&world, guard);
            assert_eq!(stop.next().now_or_never(), Some(Some(redlock::StopReason::Resigned)));
            assert!(held.is_stop_requested());
            assert_eq!(held.is_valid(), has_token);
        }
    }
}
