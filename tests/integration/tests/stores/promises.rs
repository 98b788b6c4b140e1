//! The promises of `docs/guarantees.md` and `docs/stores.md`, on every store.
//!
//! Each promise is one function, which uses only the public API and names no store.
//! `every_store/stores.rs` has all differences between the stores. Servers are costly, so a test
//! checks many promises on one set of them. It reports each broken promise by name.

mod ends;
mod faults;
mod features;
mod fixture;
mod forcing;
mod steps;
mod waiters;

use std::thread::{self, Scope, ScopedJoinHandle};

use crate::every_store::Store;
use fixture::{Fixture, Tier};

#[derive(Clone, Copy)]
struct Promise {
    /// Also the name of its lock.
    name: &'static str,
    check: fn(&Fixture, &str),
}

macro_rules! promises {
    ($($module:ident::$check:ident,)+) => {
        &[$(Promise { name: stringify!($check), check: $module::$check }),+]
    };
}

/// These promises keep the servers busy for a moment, so they run in turn.
const BRIEF: &[Promise] = promises![
    features::holders_take_turns_with_rising_tokens,
    features::several_locks_do_not_deadlock,
    features::semaphore_limits_its_holders,
    features::election_has_one_leader,
    features::readers_exclude_only_writers,
    features::locks_and_periods_are_listed,
];

/// These promises mostly wait, and leave the servers alone. So they run side by side.
const WAITING: &[Promise] = promises![
    features::job_starts_once_per_period,
    features::job_counts_once_it_has_succeeded,
    features::replicas_take_over_a_failed_job_and_keep_its_schedule,
    ends::dead_holder_expires_after_renewals,
    ends::paused_holder_loses_its_lock,
    ends::short_locks_last_for_their_ttl,
    ends::renew_limit_ends_the_lock,
    ends::lost_guard_blocks_only_until_its_keys_expire,
    ends::cancelled_work_gets_its_takeover_delay,
    ends::lock_is_left_to_expire,
    ends::minimum_hold_outlasts_a_release,
    ends::minimum_hold_outlasts_the_process,
    ends::revoked_holder_has_time_to_stop,
    steps::abandoned_step_delays_the_release,
    steps::last_step_has_its_time,
    steps::keys_stay_for_a_long_step,
    steps::every_holder_takes_a_step_of_an_hour,
    steps::healthy_lock_allows_half_of_its_ttl,
    waiters::release_reaches_the_waiter,
    waiters::waker_runs_outside_our_mutexes,
    waiters::queue_serves_every_waiter,
    waiters::cancelled_waiter_is_passed,
    waiters::exited_waiter_is_passed,
    waiters::killed_waiter_is_passed,
];

/// These promises wait too, but on servers of their own.
const WITH_OTHER_SETTINGS: &[Promise] = promises![forcing::long_keys_are_freed_after_the_validity,];

const AFTER_DATA_LOSS: &[Promise] = promises![
    faults::tokens_rise_after_a_restart,
    faults::tokens_rise_after_a_flush,
    faults::no_rival_goes_unnoticed_after_a_restart,
    faults::no_rival_goes_unnoticed_after_a_flush,
];

/// These promises need real time.
const IN_REAL_TIME: &[Promise] = promises![
    waiters::queue_serves_in_order,
    faults::outage_is_reported_and_ends,
    faults::minority_fails_unnoticed,
];

on_every_store!(
    are_kept,
    #[ignore = "second tier: upper bounds on real time"]
    are_kept_in_time,
    #[ignore = "second tier: many restarts, and whole quarantines"]
    are_kept_in_time_after_data_loss,
);

fn are_kept(store: Store) {
    check(store, Tier::First, &[WITH_OTHER_SETTINGS, WAITING].concat(), &[BRIEF, AFTER_DATA_LOSS]);
}

fn are_kept_in_time(store: Store) {
    check(store, Tier::Second, WAITING, &[BRIEF, IN_REAL_TIME]);
}

fn are_kept_in_time_after_data_loss(store: Store) {
    check(store, Tier::Second, &[], &[AFTER_DATA_LOSS]);
}

fn check(store: Store, tier: Tier, side_by_side: &[Promise], in_turn: &[&[Promise]]) {
    let fixture = Fixture::start(store, tier);
    let mut broken = broken_promises(&fixture, side_by_side);

    for promise in in_turn.iter().copied().flatten() {
        // The previous promise may have begun a quarantine.
        fixture.init();
        broken.extend(broken_promises(&fixture, std::slice::from_ref(promise)));
    }

    assert!(broken.is_empty(), "broken promises: {broken:?}");
}

/// Checks promises side by side.
fn broken_promises(fixture: &Fixture, promises: &[Promise]) -> Vec<&'static str> {
    thread::scope(|scope| {
        let threads: Vec<_> = promises.iter().map(|promise| spawn(scope, fixture, promise)).collect();

        let mut broken = Vec::new();
        for (promise, thread) in promises.iter().zip(threads) {
            if thread.join().is_err() {
                broken.push(promise.name);
            }
        }
        broken
    })
}

/// The message of a panic names its thread, and so its promise.
fn spawn<'a>(
    scope: &'a Scope<'a, '_>,
    fixture: &'a Fixture,
    promise: &'a Promise,
) -> ScopedJoinHandle<'a, ()> {
    fixture.stagger();

    let thread = thread::Builder::new().name(promise.name.to_owned());
    thread.spawn_scoped(scope, || (promise.check)(fixture, promise.name)).unwrap()
}
