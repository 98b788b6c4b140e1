//! Callers that block, give up or shut down in the middle of an acquisition.

use futures::FutureExt;
use futures::future::{join, join_all};
use redlock::testing::faulty::{Fault, Op};
use redlock::{AcquireError, Lock};

use crate::world::{Client, MS, SECOND, World, begin};

/// Runs a future until it has to wait for a holder.
pub(super) fn run_briefly<F: Future>(world: &World, future: F) -> std::pin::Pin<Box<F>> {
    let mut future = begin(future);
    world.sim.advance(MS);
    assert!((&mut future).now_or_never().is_none());
    future
}

#[test]
fn a_caller_that_blocks_during_its_acquire_keeps_the_lock() {
    for blocked in [1_000, 1_490, 2_400, 2_950, 2_965, 3_300] {
        let world = World::new(3);
        let trying = begin(world.distant_client(5).locks.lock("a").ttl(3 * SECOND).try_acquire());
        world.sim.advance(blocked * MS);
        let guard = world.within(5 * SECOND, trying).unwrap().unwrap();
        for _ in 0..100 {
            assert!(guard.remaining() > SECOND, "blocked for {blocked} ms: {guard:?}");
            world.sim.advance(50 * MS);
        }
    }
}

#[test]
fn a_grant_that_arrived_in_time_beats_the_wait_limit() {
    let world = World::new(3);
    let acquiring = begin(world.distant_client(5).locks.lock("a").wait_at_most(100 * MS).acquire());
    world.sim.advance(8 * SECOND);
    assert!(world.within(SECOND, acquiring).unwrap().is_valid());
}

#[test]
fn callers_of_a_full_semaphore_share_their_inspections() {
    let world = World::new(1);
    let full = world.client().locks.semaphore("a", 16);
    let _permits = [(); 16].map(|()| world.within(SECOND, full.acquire()).unwrap());
    let client = world.distant_client(5);
    let semaphore = client.locks.semaphore("a", 16).wait_at_most(300 * MS);
    let waiters = join_all((0..1_000).map(|_| semaphore.acquire()));
    let tries = join_all((0..1_000).map(|_| semaphore.try_acquire()));
    let (errors, tries) = world.within(SECOND, join(waiters, tries));
    for error in errors {
        assert!(
            matches!(&error, Err(AcquireError::NoPermit { holders, .. }) if holders.len() == 16),
            "{error:?}"
        );
    }
    assert!(tries.iter().all(|result| matches!(result, Ok(None))));
    assert!(client.arrivals(Op::Inspect).len() <= 5 * 16, "{}", client.arrivals(Op::Inspect).len());
}

#[test]
fn timeout_in_the_local_queue_reports_an_outage() {
    let world = World::new(3);
    let client = world.client();
    client.meets(&Fault::refuse());
    let _head = begin(client.locks.lock("a").acquire());
    let error = world.within(SECOND, client.locks.lock("a").wait_at_most(10 * MS).acquire()).unwrap_err();
    assert!(error.is_unavailable(), "{error}");
}

#[test]
fn undelivered_lock_has_no_minimum_hold_time() {
    let world = World::new(3);
    let _second = world.acquire(&world.client(), "b", 10 * SECOND);
    let client = world.client();
    let both =
        || ["a", "b"].map(|name| client.locks.lock(name).hold_at_least(20 * SECOND).wait_at_most(50 * MS));
    assert!(world.within(SECOND, Lock::acquire_each(both())).is_err());
    world.sim.advance(MS);
    assert_eq!(world.holders("a"), 0);
    assert!(world.within(SECOND, Lock::acquire_all(both())).is_err());
    world.sim.advance(MS);
    assert_eq!(world.holders("a"), 0);
    let cancelled = run_briefly(&world, Lock::acquire_each(both()));
    assert_eq!(world.holders("a"), 3);
    drop(cancelled);
    world.sim.advance(MS);
    assert_eq!(world.holders("a"), 0);
}

/// Shuts the client down while `acquiring` is not polled, and checks that nothing is left of the
/// lock `a`.
fn assert_shutdown_releases<T>(
    world: &World,
    client: &Client,
    acquiring: impl Future<Output = Result<T, AcquireError>>,
) {
    let report = world.within(50 * MS, client.locks.shutdown(SECOND));
    assert_eq!((report.open_guards, report.unsettled, world.holders("a")), (0, 0, 0));
    world.sim.advance(50 * MS);
    assert_eq!(world.holders("a"), 0);
    assert!(matches!(world.within(MS, acquiring), Err(AcquireError::ShutDown)));
}

#[test]
fn shutdown_releases_a_round_in_flight() {
    for delay in [0, 7, 20] {
        let world = World::new(3);
        let client = world.distant_client(5);
        let acquiring = begin(client.locks.lock("a").hold_at_least(20 * SECOND).acquire());
        world.sim.advance(delay * MS);
        assert_shutdown_releases(&world, &client, acquiring);
    }
}

#[test]
fn shutdown_releases_the_first_of_several_locks() {
    let world = World::new(3);
    let _second = world.acquire(&world.client(), "b", 10 * SECOND);
    let client = world.client();
    let acquiring = run_briefly(&world, Lock::acquire_each(["a", "b"].map(|name| client.locks.lock(name))));
    assert_eq!(world.holders("a"), 3);
    assert_shutdown_releases(&world, &client, acquiring);
}

#[test]
fn shutdown_releases_a_lease_that_was_handed_over_and_not_taken() {
    let world = World::new(3);
    let client = world.client();
    let guard = world.acquire(&client, "a", 10 * SECOND);
    let acquiring = begin(client.locks.lock("a").acquire());
    drop(guard);
    assert_eq!(world.holders("a"), 3);
    assert_shutdown_releases(&world, &client, acquiring);
}

#[test]
fn blocked_caller_gets_its_whole_minimum_hold_time() {
    let world = World::new(3);
    let job = world.distant_client(5).locks.lock("a").hold_at_least(20 * SECOND);
    let trying = begin(job.try_acquire());
    world.sim.advance(3 * SECOND);
    drop(world.within(SECOND, trying).unwrap().unwrap());
    world.sim.advance(19_900 * MS);
    assert_eq!(world.holders("a"), 3);
}
