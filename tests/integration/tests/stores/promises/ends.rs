//! A lock that is not released ends neither early nor late.

use std::future::pending;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::Locks;
use redlock::{AcquireError, Instant, LostReason, RevokeError, RunError};
use redlock_testkit::child::Process;
use redlock_testkit::support::LIMIT;
use rustix::process::Signal;

use super::fixture::{Fixture, Tier, assert_not_before, time_until};

const TAKEOVER_DELAY: Duration = Duration::from_secs(1);

pub(super) fn dead_holder_expires_after_renewals(fixture: &Fixture, name: &str) {
    // An error of rounding can grow with each renewal, and can start again after some.
    let counts = if fixture.tier == Tier::First { 1..=1 } else { 5..=12 };

    thread::scope(|scope| {
        for renewals in counts {
            scope.spawn(move || kill_holder(fixture, &format!("{name}-{renewals}"), renewals));
            fixture.stagger();
        }
    });
}

fn kill_holder(fixture: &Fixture, name: &str, renewals: usize) {
    let waiter = fixture.client();
    let mut holder = fixture.process(name, None);
    let mut valid_until = next_validity(&mut holder);
    for _ in 0..renewals {
        valid_until = next_validity(&mut holder);
    }

    holder.kill();
    fixture.assert_free_between(&waiter, name, valid_until, end_of_silent_holder(fixture, &waiter));
}

pub(super) fn paused_holder_loses_its_lock(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let mut holder = fixture.process(name, None);
    let valid_until = next_validity(&mut holder);

    holder.signal(Signal::STOP);
    let expired = Instant::now() + waiter.as_async().ttl();
    fixture.assert_free_between(&waiter, name, valid_until, end_of_silent_holder(fixture, &waiter));

    // A renewal may have succeeded just before the pause.
    thread::sleep(time_until(expired));
    holder.signal(Signal::CONT);
    let resumed = Instant::now();
    holder.wait_for_stdout("lost");
    fixture.assert_not_after(resumed);
}

pub(super) fn renew_limit_ends_the_lock(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let limit = Duration::from_millis(1_500);
    let guard = fixture.client().lock(name).renew_at_most(limit).acquire().unwrap();
    let latest = expiry_from_now(fixture, &waiter) + limit;

    fixture.assert_free_between(&waiter, name, guard.valid_until(), latest);
    assert!(!guard.is_valid());
    assert_eq!(guard.wait_lost(), Some(LostReason::RenewLimit));
}

/// The guard is never dropped, and its client keeps running.
pub(super) fn lost_guard_blocks_only_until_its_keys_expire(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let locks = fixture.client();
    let lock = locks.lock(name).renew_at_most(Duration::from_millis(1)).takeover_delay(TAKEOVER_DELAY);
    let guard = lock.acquire().unwrap();
    let earliest = guard.valid_until() + TAKEOVER_DELAY;
    let latest = expiry_from_now(fixture, &waiter) + TAKEOVER_DELAY;

    assert_eq!(guard.wait_lost(), Some(LostReason::RenewLimit));
    fixture.assert_free_between(&waiter, name, earliest, latest);

    // The holder's own client can take the lock again too.
    locks.lock(name).wait_at_most(LIMIT).acquire().unwrap().finish();
}

pub(super) fn cancelled_work_gets_its_takeover_delay(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let locks = fixture.client();
    let lock = locks.as_async().lock(name).renew_at_most(Duration::from_millis(1));

    let mut bounds = None;
    let result = block_on(lock.takeover_delay(TAKEOVER_DELAY).run(|held| {
        bounds = Some((held.valid_until(), expiry_from_now(fixture, &waiter)));
        pending::<()>()
    }));
    assert!(matches!(result, Err(RunError::Lost(LostReason::RenewLimit))), "{result:?}");

    // Not even the end of the client releases it.
    drop(locks);
    let (earliest, latest) = bounds.unwrap();
    fixture.assert_free_between(&waiter, name, earliest + TAKEOVER_DELAY, latest + TAKEOVER_DELAY);
}

pub(super) fn lock_is_left_to_expire(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let locks = fixture.client();
    let guard = block_on(locks.as_async().lock(name).takeover_delay(TAKEOVER_DELAY).acquire()).unwrap();
    let earliest = guard.valid_until() + TAKEOVER_DELAY;

    guard.let_expire();
    let latest = expiry_from_now(fixture, &waiter) + TAKEOVER_DELAY;

    // Neither a shutdown nor the end of the client releases it.
    locks.shutdown(Duration::from_secs(1));
    drop(locks);
    fixture.assert_free_between(&waiter, name, earliest, latest);
}

/// A store that counts whole seconds must round up, in whichever part of a second a lock begins.
pub(super) fn short_locks_last_for_their_ttl(fixture: &Fixture, name: &str) {
    let locks = fixture.client();
    let waiter = &fixture.client();
    let ttl = Duration::from_secs(2);

    thread::scope(|scope| {
        for quarter in 0..4 {
            let name = format!("{name}-{quarter}");
            let guard = locks.lock(&name).ttl(ttl).acquire().unwrap();
            let earliest = guard.valid_until();
            guard.let_expire();

            let latest = Instant::now() + ttl + fixture.store.rounding;
            scope.spawn(move || fixture.assert_free_between(waiter, &name, earliest, latest));
            thread::sleep(Duration::from_millis(250));
        }
    });
}

pub(super) fn minimum_hold_outlasts_a_release(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let minimum = minimum_hold(fixture, &waiter);
    let lock = fixture.client().lock(name).hold_at_least(minimum);
    if !fixture.store.features.holds_at_least {
        assert!(matches!(lock.acquire(), Err(AcquireError::EndsWithHolder { .. })));
        return;
    }

    let earliest = Instant::now() + minimum;
    let guard = lock.acquire().unwrap();
    let latest = expiry_from_now(fixture, &waiter) + minimum;

    // Each renewal asks for the rest of the time again, and must not add to it.
    if fixture.tier == Tier::Second {
        thread::sleep(minimum - Duration::from_secs(1));
    }

    guard.finish();
    fixture.assert_free_between(&waiter, name, earliest, latest);
}

pub(super) fn minimum_hold_outlasts_the_process(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let minimum = minimum_hold(fixture, &waiter);
    let earliest = Instant::now() + minimum;
    let mut holder = fixture.process(name, Some(minimum));
    if !fixture.store.features.holds_at_least {
        holder.wait_for_stdout("cannot have a minimum hold time");
        return;
    }

    next_validity(&mut holder);
    holder.kill();
    fixture.assert_free_between(&waiter, name, earliest, expiry_from_now(fixture, &waiter) + minimum);
}

pub(super) fn revoked_holder_has_time_to_stop(fixture: &Fixture, name: &str) {
    let operator = fixture.client();
    let waiter = fixture.client();
    let guard = fixture.client().lock(name).acquire().unwrap();
    if !fixture.store.features.revokes {
        assert!(matches!(operator.revoke(name), Err(RevokeError::Unsupported { .. })));
        assert!(guard.is_valid());
        return;
    }

    let next_renewal = Instant::now() + guard.ttl().get() / 3;
    let latest = Instant::now() + guard.ttl().get() + fixture.store.revoked_rounding;
    thread::scope(|scope| {
        scope.spawn(|| {
            assert!(operator.revoke(name).unwrap().is_some());
            assert_not_before(guard.valid_until());
        });

        assert_eq!(guard.wait_lost(), Some(LostReason::Revoked));
        fixture.assert_not_after(next_renewal);
        fixture.assert_free_between(&waiter, name, guard.valid_until(), latest);
    });
}

/// A time that no lock reaches by its TTL alone.
fn minimum_hold(fixture: &Fixture, locks: &Locks) -> Duration {
    match fixture.tier {
        Tier::First => locks.as_async().ttl() + Duration::from_secs(2),
        Tier::Second => Duration::from_secs(20),
    }
}

/// The latest end of a lock that was last renewed now.
fn expiry_from_now(fixture: &Fixture, locks: &Locks) -> Instant {
    Instant::now() + locks.as_async().ttl() + fixture.store.rounding
}

/// The latest end of a lock whose holder's process has stopped now.
fn end_of_silent_holder(fixture: &Fixture, locks: &Locks) -> Instant {
    match fixture.store.session {
        Some(session) => Instant::now() + session,
        None => expiry_from_now(fixture, locks),
    }
}

/// Waits for the grant or the next renewal, and returns the end of its validity.
fn next_validity(holder: &mut Process) -> Instant {
    let line = holder.line();
    Instant::from_nanos(line.parse().unwrap_or_else(|_| panic!("the holder says {line:?}")))
}
