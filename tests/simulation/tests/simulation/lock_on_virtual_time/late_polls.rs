//! Callers whose futures are polled late, or not at all.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use redlock::testing::faulty::Fault;
use redlock::{AcquireError, Lock, LockGuard, Locks, Permit};

use super::interrupted::run_briefly;
use crate::world::{Client, MS, SECOND, World, begin};

const TTL: Duration = Duration::from_secs(3);

/// Starts a call for the name `a`.
type Call = fn(&Locks) -> BoxFuture<'static, LockGuard>;

fn lock(locks: &Locks) -> BoxFuture<'static, LockGuard> {
    locks.lock("a").ttl(TTL).acquire().map(Result::unwrap).boxed()
}

fn short_lock(locks: &Locks) -> BoxFuture<'static, LockGuard> {
    locks.lock("a").ttl(TTL / 30).acquire().map(Result::unwrap).boxed()
}

fn permit(locks: &Locks) -> BoxFuture<'static, LockGuard> {
    locks.semaphore("a", 1).ttl(TTL).acquire().map(|permit| Permit::into_guard(permit.unwrap())).boxed()
}

fn one_of_several(locks: &Locks) -> BoxFuture<'static, LockGuard> {
    let both = ["a", "b"].map(|name| locks.lock(name).ttl(TTL));
    Lock::acquire_each(both).map(|guards| guards.unwrap().into_iter().next().unwrap()).boxed()
}

#[test]
fn lock_is_renewed_however_late_its_handoff_is_taken() {
    let calls: [(Call, Call); 4] =
        [(lock, lock), (lock, short_lock), (permit, permit), (lock, one_of_several)];

    for (index, (first, second)) in calls.into_iter().enumerate() {
        for tenths in (9..=21).chain([30]) {
            let world = World::new(1);
            let locks = world.client().locks;
            let holder = world.sim.block_on(first(&locks));
            let waiter = begin(second(&locks));

            drop(holder);
            world.sim.advance(TTL * tenths / 10);
            let guard = world.within(SECOND, waiter);
            world.sim.advance(TTL + SECOND);

            assert!(guard.is_valid(), "call {index}, late by {tenths} tenths of a TTL: {guard:?}");
        }
    }
}

#[test]
fn handoff_resumes_the_renewals_that_a_limit_has_stopped() {
    let world = World::new(3);
    let lock = world.client().locks.lock("a").ttl(150 * MS);
    let holder = world.sim.block_on(lock.clone().renew_at_most(MS).acquire()).unwrap();
    let waiter = begin(lock.acquire());

    // The first renewal was due after a third of the TTL, and more than half of it is left.
    world.sim.advance(60 * MS);
    drop(holder);
    let guard = world.within(MS, waiter).unwrap();
    world.sim.advance(SECOND);

    assert!(guard.is_valid(), "{guard:?}");
}

/// The time until another process gets the lock `a`.
fn wait_of_rival(world: &World) -> Duration {
    let began = world.sim.now();
    drop(world.within(10 * TTL, lock(&world.client().locks)));
    world.since(began)
}

#[test]
fn unread_grant_blocks_others_for_one_ttl() {
    let world = World::new(3);
    let _unpolled = begin(lock(&world.distant_client(5).locks));
    world.sim.advance(10 * MS);

    let waited = wait_of_rival(&world);

    assert!((TTL - 10 * MS..=TTL).contains(&waited), "{waited:?}");
}

#[test]
fn unclaimed_handoff_blocks_others_for_up_to_two_ttls() {
    let world = World::new(3);
    let locks = world.client().locks;
    let holder = world.sim.block_on(lock(&locks));
    let unpolled = begin(lock(&locks));

    drop(holder);
    let waited = wait_of_rival(&world);

    assert!((TTL..=2 * TTL).contains(&waited), "{waited:?}");
    assert!(world.sim.block_on(unpolled).is_valid(), "the waiter is served when it is polled again");
}

#[test]
fn limits_end_the_locks_of_unpolled_calls_with_further_steps() {
    type Unfinished = fn(&Locks, Option<Duration>) -> BoxFuture<'static, ()>;

    fn limited(locks: &Locks, name: &str, limit: Option<Duration>) -> Lock {
        limit.into_iter().fold(locks.lock(name).ttl(TTL), Lock::renew_at_most)
    }
    let calls: [Unfinished; 3] = [
        |locks, limit| {
            Lock::acquire_each(["a", "b"].map(|name| limited(locks, name, limit))).map(drop).boxed()
        },
        |locks, limit| limited(locks, "a", limit).once_per(TTL).acquire().map(drop).boxed(),
        |locks, limit| {
            let election = locks.election("a").ttl(TTL);
            let election = limit.into_iter().fold(election, redlock::Election::heartbeat_timeout);
            election.campaign().map(drop).boxed()
        },
    ];

    for (index, call) in calls.into_iter().enumerate() {
        for (limit, holders) in [(None, 3), (Some(TTL), 0)] {
            let world = World::new(3);
            let mut call = call(&world.distant_client(5).locks, limit);

            // The call reads its grant after 10 ms, and is then left in its second round.
            world.run_for(15 * MS, &mut call);
            world.sim.advance(2 * TTL + SECOND);

            assert_eq!(world.holders("a"), holders, "call {index} with the limit {limit:?}");
        }
    }
}

#[test]
fn stored_value_is_reported_however_late_its_call_is_polled() {
    for tenths in [4, 6, 9, 15, 30] {
        let world = World::new(3);
        let locks = world.distant_client(5).locks;
        let election = locks.election("chief").ttl(TTL);
        let leadership = world.sim.block_on(election.campaign()).unwrap();
        let guard = world.sim.block_on(lock(&locks));

        let proclaiming = begin(leadership.proclaim("value"));
        let describing = begin(guard.describe("text"));
        world.sim.advance(TTL * tenths / 10);

        // A second round would fail the same way if each poll is that late.
        proclaiming.now_or_never().expect("one round is enough").unwrap();
        describing.now_or_never().expect("one round is enough").unwrap();
        assert_eq!(world.sim.block_on(election.leader()).unwrap().unwrap().value, "value");
    }
}

#[test]
fn late_extension_within_a_longer_inherited_validity_is_repeated() {
    let world = World::new(3);
    let locks = world.distant_client(5).locks;
    let holder = world.sim.block_on(locks.lock("a").ttl(10 * TTL).acquire()).unwrap();
    let waiter = begin(lock(&locks));
    drop(holder);
    let guard = world.sim.block_on(waiter);

    let extending = begin(guard.extend());
    world.sim.advance(2 * TTL);

    assert!(world.within(SECOND, extending).unwrap() > world.sim.now());
}

/// Starts a call that waits for a second at most, and polls it until its first round has ended.
fn limited_waiter(world: &World, client: &Client) -> BoxFuture<'static, Result<LockGuard, AcquireError>> {
    let mut waiter = client.locks.lock("a").ttl(TTL).wait_at_most(SECOND).acquire().boxed();
    world.run_for(15 * MS, &mut waiter);
    waiter
}

/// Polls the call long after its limit, and requires an error that blames only the delay.
#[track_caller]
fn error_of_late_poll(
    world: &World,
    call: impl Future<Output = Result<LockGuard, AcquireError>>,
) -> AcquireError {
    world.sim.advance(2 * TTL);
    let error = world.within(SECOND, call).unwrap_err();

    let text = error.to_string();
    assert!(text.contains("this task was polled 5.0s after its wait limit"), "{text}");
    assert!(!text.contains("held") && !text.contains("node"), "{text}");
    error
}

#[test]
fn late_waiter_does_not_blame_a_holder_that_has_gone() {
    for is_local in [false, true] {
        let world = World::new(3);
        let client = world.distant_client_with(5, |builder| builder.handoff(0));
        let holder =
            world.sim.block_on(lock(&if is_local { client.locks.clone() } else { world.client().locks }));
        let waiter = limited_waiter(&world, &client);

        drop(holder);

        assert!(matches!(error_of_late_poll(&world, waiter), AcquireError::Busy { .. }));
    }
}

#[test]
fn late_waiter_does_not_blame_nodes_that_have_returned() {
    let world = World::new(3);
    let client = world.client();
    client.meets(&Fault::refuse());
    let waiter = limited_waiter(&world, &client);

    client.meets(&Fault::delay(5 * MS, 5 * MS));

    assert!(matches!(error_of_late_poll(&world, waiter), AcquireError::Unavailable { .. }));
}

#[test]
fn late_waiter_still_names_a_holder_or_an_outage_that_lasts() {
    let world = World::new(3);
    let _holder = world.sim.block_on(lock(&world.client().locks));
    let cut_off = world.client();
    cut_off.meets(&Fault::refuse());
    let waiters = [&world.distant_client(5), &cut_off].map(|client| limited_waiter(&world, client));

    world.sim.advance(2 * TTL);
    let [busy, unavailable] = waiters.map(|waiter| world.within(SECOND, waiter).unwrap_err().to_string());

    assert!(busy.contains("held by") && !busy.contains("polled"), "{busy}");
    assert!(unavailable.contains("refuse connections") && !unavailable.contains("polled"), "{unavailable}");
}

#[test]
fn slightly_late_timer_does_not_hide_the_cause_of_a_long_wait() {
    let world = World::new(3);
    let holder = world.sim.block_on(lock(&world.client().locks));
    let dead = world.client();
    let mut dead_waiter = lock(&dead.locks);
    world.run_for(15 * MS, &mut dead_waiter);
    dead.env.crash();
    drop(holder);
    world.sim.advance(MS);

    let client = world.client();
    let mut waiter = client.locks.lock("a").ttl(TTL).wait_at_most(SECOND).acquire().boxed();
    world.run_for(999 * MS, &mut waiter);
    world.sim.advance(21 * MS);
    let text = world.within(SECOND, waiter).unwrap_err().to_string();

    assert!(text.contains("earlier waiters were first in the queue"), "{text}");
}

#[test]
fn short_wait_blames_the_executor_only_for_a_long_delay() {
    for (delay, is_blamed) in [(20 * MS, false), (49 * MS, false), (60 * MS, true)] {
        let world = World::new(3);
        let holder = world.sim.block_on(lock(&world.client().locks));
        let client = world.distant_client(5);
        let mut waiter = client.locks.lock("a").ttl(TTL).wait_at_most(40 * MS).acquire().boxed();
        world.run_for(15 * MS, &mut waiter);

        drop(holder);
        world.sim.advance(25 * MS + delay);
        let text = world.within(SECOND, waiter).unwrap_err().to_string();

        assert_eq!(text.contains("this task was polled"), is_blamed, "{delay:?}: {text}");
    }
}

#[test]
fn lock_that_is_released_at_the_limit_is_reported_as_free() {
    let world = World::new(3);
    let holder = world.sim.block_on(lock(&world.client().locks));
    let began = world.sim.now();
    let waiter = limited_waiter(&world, &world.distant_client(5));

    drop(holder);
    world.sim.advance(SECOND - world.since(began));
    let text = world.within(SECOND, waiter).unwrap_err().to_string();

    assert!(text.contains("it was held at the last attempt, and is free now"), "{text}");
}

#[test]
fn shutdown_withdraws_every_kind_of_unpolled_waiter() {
    let calls: [fn(&Locks) -> BoxFuture<'static, ()>; 5] = [
        |locks| locks.lock("a").acquire().map(drop).boxed(),
        |locks| locks.lock("a").retries(100).acquire().map(drop).boxed(),
        |locks| locks.lock("a").shared().acquire().map(drop).boxed(),
        |locks| locks.election("a").campaign().map(drop).boxed(),
        |locks| locks.election("a").priority(7).campaign().map(drop).boxed(),
    ];

    for (index, call) in calls.into_iter().enumerate() {
        let world = World::new(3);
        let other = world.client().locks;
        let holder = world.sim.block_on(lock(&other));
        let client = world.client();
        let _unpolled = run_briefly(&world, call(&client.locks));
        assert_eq!(world.sim.block_on(other.look("a")).unwrap().waiters(), Some(1));

        // The shutdown must not wait for a dead minority either.
        client.links[0].set(Fault::refuse());
        let report = world.within(10 * MS, client.locks.shutdown(TTL));
        client.env.crash();
        drop(holder);

        assert_eq!((report.open_guards, report.unsettled), (0, 0));
        assert!(wait_of_rival(&world) < 10 * MS, "call {index}");
    }
}

#[test]
fn holder_keeps_its_place_in_the_queue_during_a_shutdown() {
    let world = World::new(1);
    let first = world.sim.block_on(lock(&world.client().locks));
    let client = world.client();
    let waiter = run_briefly(&world, lock(&client.locks));
    drop(first);
    let _holder = world.within(SECOND, waiter);

    world.sim.block_on(client.locks.shutdown(10 * MS));
    let error =
        world.sim.block_on(world.client().locks.lock("a").wait_at_most(10 * MS).acquire()).unwrap_err();

    assert!(error.to_string().contains("queued behind the holder"), "{error}");
}
