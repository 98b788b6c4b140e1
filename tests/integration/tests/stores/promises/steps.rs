//! A step has its stated time, and a healthy lock refuses none.

use std::thread;
use std::time::Duration;

use redlock::{Instant, StepError};

use super::fixture::{Fixture, Tier, assert_not_before, hold};

const PAUSE: Duration = Duration::from_millis(20);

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
