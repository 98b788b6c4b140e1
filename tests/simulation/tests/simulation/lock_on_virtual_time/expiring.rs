//! Locks that are left to expire.

use futures::future::join;
use redlock::testing::faulty::Op;
use redlock::{ExtendError, LockGuard, LockState};

use crate::world::{MS, SECOND, World};

/// Lets the lock expire while `next` waits, which must succeed right after the validity.
fn assert_waits<T, E>(world: &World, guard: LockGuard, next: impl Future<Output = Result<T, E>>) {
    let valid_until = guard.valid_until();
    let leave = world.after(10 * MS, || guard.let_expire());
    assert!(world.within(20 * SECOND, join(next, leave)).0.is_ok());
    assert!((valid_until..valid_until + 300 * MS).contains(&world.sim.now()));
}

#[test]
fn local_and_remote_writers_wait_for_the_validity() {
    let world = World::new(3);
    let [here, there] = [(); 2].map(|()| world.client().locks.lock("a"));
    for first in [here.clone(), here.clone().shared()] {
        for next in [&here, &there] {
            assert_waits(&world, world.within(SECOND, first.acquire()).unwrap(), next.acquire());
        }
    }
}

#[test]
fn permit_keeps_only_its_slot() {
    let world = World::new(3);
    let semaphore = world.client().locks.semaphore("a", 2);
    world.within(SECOND, semaphore.acquire()).unwrap().let_expire();
    let _other = world.within(SECOND, semaphore.acquire()).unwrap();
    let started = world.sim.now();
    drop(world.within(11 * SECOND, semaphore.acquire()).unwrap());
    assert!(world.since(started) > 9 * SECOND);
}

#[test]
fn both_groups_keep_the_lock() {
    let world = World::new(2);
    let (groups, clients) = world.changing_groups();
    let both = groups.lock("a");
    for client in &clients {
        assert_waits(&world, world.within(SECOND, both.acquire()).unwrap(), client.locks.lock("a").acquire());
    }
}

#[test]
fn shutdown_neither_waits_nor_releases() {
    let world = World::new(3);
    let client = world.client();
    world.acquire(&client, "a", 10 * SECOND).let_expire();
    let report = world.within(MS, client.locks.shutdown(SECOND));
    assert_eq!((report.open_guards, report.unsettled), (0, 0));
    drop(client);
    world.sim.advance(9 * SECOND);
    assert_eq!(world.holders("a"), 3);
}

#[test]
fn views_end_and_cannot_extend() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", SECOND);
    let held = guard.held();
    guard.let_expire();
    assert_eq!((held.state(), world.within(MS, held.lost())), (LockState::Released, None));
    assert!(matches!(world.within(MS, held.extend()), Err(ExtendError::Released)));
    world.sim.advance(2 * SECOND);
    assert!(client.arrivals(Op::Extend).is_empty());
}

#[test]
fn only_the_current_holder_lets_a_handed_lock_expire() {
    let world = World::new(3);
    let client = world.client();
    let lock = client.locks.lock("a");
    let mut first = world.within(SECOND, lock.acquire()).unwrap();
    let second = world.within(SECOND, join(lock.acquire(), first.try_release())).0.unwrap();
    assert!(client.arrivals(Op::Release).is_empty(), "the lock was handed over");
    first.let_expire();
    assert!(second.is_valid());
    assert_waits(&world, second, lock.acquire());
}
