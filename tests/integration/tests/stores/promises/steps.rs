//! A step has its stated time, and a healthy lock refuses none.

use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::{Held, Instant, Step, StepError};
use redlock_testkit::support::{LIMIT, poll};

use super::fixture::{Fixture, Tier, assert_not_before, hold};

const PAUSE: Duration = Duration::from_millis(20);
const HOUR: Duration = Duration::from_secs(3_600);

pub(super) fn abandoned_step_delays_the_release(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let guard = hold(&fixture.client(), name);
    let longest = Duration::from_secs(2);

    let step = guard.step(longest).unwrap();
    let earliest = Instant::now() + longest;
    drop(step);
    let latest = Instant::now() + longest;

    guard.finish();
    fixture.assert_free_between(&waiter, name, earliest, latest);
}

/// The lock is not renewed, as in an outage, and its holder loops until a step is refused.
pub(super) fn last_step_has_its_time(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let lock = fixture.client().lock(name).renew_at_most(Duration::from_nanos(1));
    let guard = lock.acquire().unwrap();
    let longest = guard.ttl().get() / 3;

    let mut last_start = guard.acquired_at();
    let refusal = loop {
        let now = Instant::now();
        match guard.step(longest) {
            Ok(step) => step.done(),
            Err(refusal) => break refusal,
        }
        last_start = now;
        thread::sleep(PAUSE);
    };
    assert!(matches!(refusal, StepError::Expiring | StepError::Lost(_)), "{refusal}");

    waiter.lock(name).acquire().unwrap().finish();
    assert_not_before(last_start + longest);
}

pub(super) fn healthy_lock_allows_half_of_its_ttl(fixture: &Fixture, name: &str) {
    // A stalled machine delays a renewal, so this is an upper bound on real time.
    if fixture.tier == Tier::First {
        return hold(&fixture.client(), name).step(Duration::from_secs(5)).unwrap().done();
    }

    let guard = fixture.client().lock(name).acquire().unwrap();
    let ttl = guard.ttl().get();
    while Instant::now() < guard.acquired_at() + 2 * ttl {
        guard.step(ttl / 2).unwrap().done();
        thread::sleep(PAUSE);
    }
}

/// Begins a long step. `Expiring` is the refusal that is worth a retry.
fn long_step(held: &Held, longest: Duration) -> Result<Step, StepError> {
    poll(LIMIT, || held.long_step_blocking(longest), |result| !matches!(result, Err(StepError::Expiring)))
}

/// The holder neither renews nor releases its lock, as after a crash.
pub(super) fn keys_stay_for_a_long_step(fixture: &Fixture, name: &str) {
    let waiter = fixture.client();
    let guard = fixture.client().lock(name).acquire().unwrap();
    let ttl = guard.ttl().get();

    // In the second tier, the step outlasts the longest TTL wherever the store allows that.
    let is_long = fixture.tier == Tier::Second && fixture.store.session.is_none();
    let longest = if is_long { waiter.as_async().max_ttl() + ttl } else { ttl * 4 / 3 };

    let earliest = Instant::now() + longest;
    long_step(&guard, longest).unwrap().done();
    let latest = Instant::now() + (longest + ttl / 4) * 103 / 100 + fixture.store.rounding;

    guard.let_expire();
    fixture.assert_free_between(&waiter, name, earliest, latest);
}

pub(super) fn every_holder_takes_a_step_of_an_hour(fixture: &Fixture, name: &str) {
    let locks = fixture.client();
    let waiter = fixture.client();
    let check = |held: &Held| {
        let step = long_step(held, HOUR);
        if fixture.store.session.is_some() {
            let Err(StepError::Unsupported { limit, .. }) = step else { panic!("{step:?}") };
            return long_step(held, limit).unwrap().done();
        }

        // A later extension must not shorten the keys.
        let step = step.unwrap();
        block_on(held.extend()).unwrap();
        assert!(held.remaining() <= locks.as_async().max_ttl());

        let view = block_on(waiter.as_async().look(held.name().as_bytes())).unwrap();
        let remaining = view.holder().unwrap().remaining.unwrap();
        assert!(remaining > HOUR - LIMIT && remaining < HOUR * 103 / 100, "{remaining:?}");
        step.done();
    };

    // Each holder gets the lock only if the release has removed the keys of the previous one.
    check(&locks.lock(name).acquire().unwrap());
    check(&locks.election(name).campaign().unwrap());
    if fixture.store.features.shares {
        check(&locks.lock(name).shared().acquire().unwrap());
    }
    waiter.lock(name).acquire().unwrap().finish();

    check(&locks.semaphore(name, 1).acquire().unwrap());
    waiter.semaphore(name, 1).acquire().unwrap().finish();
}
