//! The gaps that a busy process leaves for others, beside the wait limits of its own calls.

use std::time::Duration;

use futures::future::{join, join_all};
use redlock_simulation::contention::workloads::{FAR, LONG_HOLD, NEAR, on_redis, visitor};
use redlock_simulation::contention::{Group, Kind, Store, Wait, Workload};

use crate::contention::assert_visitor_is_always_served;
use crate::world::{HOUR, MS, SECOND, World};

/// The interval that the manual advises beside a library that polls slowly.
const LONG_INTERVAL: Duration = Duration::from_millis(200);

fn loops(tasks: u32, hold: Duration, limit: Duration) -> Group {
    Group { awaits_release: false, ..Group::new(Kind::Lock, 1, tasks, hold).wait_at_most(limit) }
}

fn with_long_interval(group: Group) -> Group {
    Group { acquire_interval: Some(LONG_INTERVAL), ..group }
}

#[test]
fn gaps_end_in_time_for_the_wait_limit() {
    for (store, round_trip, group) in [
        (Store::Redis, NEAR, with_long_interval(loops(3, 10 * MS, 150 * MS))),
        (Store::Redis, NEAR, with_long_interval(loops(16, 10 * MS, 170 * MS))),
        (Store::Redis, NEAR, with_long_interval(loops(3, 10 * MS, 150 * MS).lag(5 * MS))),
        (Store::Redis, NEAR, loops(2, 5 * MS, 20 * MS)),
        (Store::Redis, FAR, with_long_interval(loops(2, 20 * MS, 130 * MS))),
        (Store::NoQueue, NEAR, loops(1, LONG_HOLD, 20 * MS).lag(5 * MS)),
    ] {
        let workload = Workload { store, round_trip, groups: vec![group] };
        let figures = workload.measure(3 * SECOND, 1)[0];
        assert!(figures.turns > 15 && figures.failed == 0, "{figures:?} in {workload:?}");
    }
}

#[test]
fn shortened_gaps_still_let_others_in() {
    for (store, group, wait) in [
        (Store::Redis, with_long_interval(loops(3, 20 * MS, 200 * MS)), Wait::Polls(100 * MS)),
        (Store::Redis, with_long_interval(loops(3, 20 * MS, 300 * MS)), Wait::Polls(200 * MS)),
        (Store::NoQueue, loops(1, LONG_HOLD, 50 * MS), Wait::Unlimited),
    ] {
        let workload = Workload { store, round_trip: NEAR, groups: vec![group, visitor(Kind::Lock, wait)] };
        let figures = workload.measure(6 * SECOND, 1);
        assert!(
            figures[0].failed == 0 && figures[1].longest_wait < 2 * SECOND,
            "{figures:?} in {workload:?}"
        );
    }
}

#[test]
fn overloaded_process_keeps_its_gaps() {
    let flood = with_long_interval(loops(8, 40 * MS, 200 * MS));
    let single_attempts = visitor(Kind::Lock, Wait::Retries(0)).rate(50);

    // About ten of them fall into a whole gap.
    let figures = on_redis(NEAR, [flood, single_attempts]).measure(4 * SECOND, 1)[1];
    assert!(figures.turns >= 8, "{figures:?}");
}

#[test]
fn gap_stays_whole_if_the_calls_can_afford_it() {
    let limited = loops(4, 20 * MS, 100 * MS);
    let [with_limit, without] = [limited, Group { wait: Wait::Unlimited, ..limited }]
        .map(|group| on_redis(NEAR, [group]).measure(2 * SECOND, 1)[0].longest_wait);
    assert_eq!(with_limit, without);
}

#[test]
fn one_long_hold_is_not_taken_for_an_overload() {
    let world = World::new(1);
    let lock = world.client_with(|builder| builder.acquire_interval(LONG_INTERVAL)).locks.lock("a");
    let call = async |(arrival, limit, hold): (u32, u32, u32)| {
        world.sim.sleep(arrival * MS).await;
        let guard = lock.clone().wait_at_most(limit * MS).acquire().await;
        world.sim.sleep(hold * MS).await;
        guard.is_ok()
    };

    let calls = [(0, 150, 120), (1, 150, 1_000), (1_100, 150, 1), (1_110, 150, 1)];
    assert_eq!(world.within(HOUR, join_all(calls.map(&call))), [true; 4]);
}

#[test]
fn process_without_time_for_any_gap_starves_nobody() {
    let groups = vec![loops(6, 20 * MS, 105 * MS), visitor(Kind::Lock, Wait::AtMost(300 * MS))];
    let workload = Workload { store: Store::NoQueue, round_trip: NEAR, groups };
    assert_visitor_is_always_served(&workload, &workload.measure(3 * SECOND, 1), 2);
}

/// Keeps a lock busy with calls without a limit. Another call with this limit arrives `delay` after
/// the start of the last hold before a gap. Returns whether it succeeds, and how long the lock
/// stays unused.
fn call_behind_a_patient_head(has_queue: bool, delay: Duration, limit: Duration) -> (bool, Duration) {
    const HOLD: Duration = Duration::from_millis(120);

    let world = World::new(1);
    let client = world.client_with(|builder| {
        let builder = builder.acquire_interval(LONG_INTERVAL).wait_queue(has_queue);
        // Without handoffs, only the gap after a streak is left.
        if has_queue { builder } else { builder.handoff(0) }
    });
    let lock = client.locks.lock("a");

    // A lock with a queue is busy for 1.75 s at most, and a streak lasts for 25 gaps.
    let holds = if has_queue { 14 } else { 42 };
    let gap_start = world.sim.now() + holds * HOLD;
    let patient = join_all((0..=holds).map(async |index| {
        world.sim.sleep(index * MS).await;
        let _guard = lock.acquire().await.unwrap();
        let since_gap_start = world.since(gap_start);
        world.sim.sleep(HOLD).await;
        since_gap_start
    }));
    let hasty = async {
        world.sim.sleep((holds - 1) * HOLD + delay).await;
        lock.clone().wait_at_most(limit).acquire().await.is_ok()
    };

    let (starts, is_served) = world.within(HOUR, join(patient, hasty));
    (is_served, starts[holds as usize])
}

#[test]
fn gap_ends_in_time_for_a_caller_behind_the_head() {
    for has_queue in [true, false] {
        // The call arrives before the gap, or during it.
        for delay in [100 * MS, 140 * MS] {
            let (is_served, gap) = call_behind_a_patient_head(has_queue, delay, 250 * MS);
            assert!(is_served && gap > 50 * MS, "{is_served} after {gap:?}, with {has_queue} and {delay:?}");
        }
    }
}

#[test]
fn caller_that_would_fail_anyway_leaves_the_gap_alone() {
    assert_eq!(call_behind_a_patient_head(true, 140 * MS, 50 * MS), (false, LONG_INTERVAL));
}
