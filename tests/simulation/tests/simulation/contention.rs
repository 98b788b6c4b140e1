//! Rates and waits under contention, beside an ideal FIFO server.
//!
//! The bounds of workloads that `workload_table` measures anyway are in its module `bounds`.

use redlock_simulation::contention::workloads::{self, FAR, LONG_HOLD, NEAR, SHORT_HOLD, on_redis};
use redlock_simulation::contention::{Figures, Group, Kind, Store, Wait, Workload};

use crate::world::{MS, SECOND};

fn measure(workload: &Workload, round_trips: u32) -> Vec<Figures> {
    workload.measure(workload.round_trip * round_trips, 1)
}

#[track_caller]
fn assert_reaches_percent_of_ideal(workload: &Workload, round_trips: u32, percent: u32) {
    let measured = measure(workload, round_trips)[0];
    let ideal = workload.ideal(workload.round_trip * round_trips)[0];
    assert!(measured.turns * 100 >= ideal.turns * percent, "{measured:?} against {ideal:?}");
}

#[test]
fn ideal_server_passes_a_permit_on_in_one_round_trip() {
    let ideal = workloads::scarce_permits().ideal(16 * SECOND)[0];
    assert_eq!(ideal.turns, 16 * 50);
    assert_eq!(ideal.longest_wait, FAR + LONG_HOLD + FAR);
}

#[test]
fn contended_lock_is_nearly_always_in_use() {
    let workload = on_redis(NEAR, [Group::new(Kind::Lock, 4, 4, SHORT_HOLD)]);
    assert_reaches_percent_of_ideal(&workload, 1_000, 100);
}

#[test]
fn many_clients_use_most_permits() {
    assert_reaches_percent_of_ideal(&workloads::permits_for_clients(), 300, 60);
}

#[test]
fn few_retries_mostly_win_beside_a_busy_client() {
    let figures = measure(&workloads::retries_beside_busy_client(3), 1_000)[1];
    assert!(figures.turns >= 30 && figures.turns >= 3 * figures.failed, "{figures:?}");
}

/// The visitor is the second group of its workload.
#[track_caller]
pub(crate) fn assert_visitor_is_always_served(workload: &Workload, figures: &[Figures], min_turns: u32) {
    let visitor = figures[1];
    assert!(visitor.turns >= min_turns && visitor.failed == 0, "{visitor:?} in {workload:?}");
}

#[test]
fn ten_retries_always_win_beside_a_busy_client() {
    for (busy, visiting) in [
        (Kind::Lock, Kind::Lock),
        (Kind::Lock, Kind::Reader),
        (Kind::Reader, Kind::Lock),
        (Kind::Permits(2), Kind::Permits(2)),
    ] {
        let groups = [Group::new(busy, 1, 4, LONG_HOLD), workloads::visitor(visiting, Wait::Retries(10))];
        let workload = on_redis(FAR, groups);
        assert_visitor_is_always_served(&workload, &measure(&workload, 250), 5);
    }
}

#[test]
fn retries_of_several_tasks_starve_no_queued_waiter() {
    let workload = workloads::waiter_beside_retries(Kind::Lock, 3);
    assert_visitor_is_always_served(&workload, &measure(&workload, 200), 5);
}

#[test]
fn loops_on_enough_permits_seldom_inspect_them() {
    let retrying = Group { wait: Wait::Retries(20), ..Group::new(Kind::Permits(16), 4, 4, SHORT_HOLD) };
    for workload in [workloads::permits_for_clients(), on_redis(NEAR, [retrying])] {
        // One inspection takes 16 requests.
        let figures = measure(&workload, 200)[0];
        assert!(figures.messages < 12 * figures.turns, "{figures:?} in {workload:?}");
    }
}

#[test]
fn worker_loop_lets_a_rival_in() {
    for (store, kind, wait) in [
        (Store::NoQueue, Kind::Lock, Wait::Unlimited),
        (Store::NoQueue, Kind::Lock, Wait::Retries(100)),
        (Store::NoQueue, Kind::Permits(1), Wait::Unlimited),
        (Store::Memcached, Kind::Lock, Wait::Unlimited),
    ] {
        let mut workload = Workload { store, ..workloads::worker_loop() };
        workload.groups[0].wait = wait;
        workload.groups.iter_mut().for_each(|group| group.kind = kind);
        assert_visitor_is_always_served(&workload, &measure(&workload, 4_000), 5);
    }
}

#[track_caller]
fn assert_visitor_is_served_within_2_s(workload: &Workload) {
    let figures = measure(workload, 3_000)[1];
    assert!(figures.failed == 0 && figures.longest_wait < 2 * SECOND, "{figures:?} in {workload:?}");
}

#[test]
fn waiter_without_notifications_is_served_beside_a_worker_loop() {
    for (kind, hold, visitor) in [
        (Kind::Lock, SHORT_HOLD, workloads::visitor(Kind::Lock, Wait::Unlimited)),
        (Kind::Lock, 400 * MS, workloads::visitor(Kind::Lock, Wait::Unlimited)),
        (Kind::Lock, 400 * MS, workloads::visitor(Kind::Lock, Wait::Retries(200))),
        (Kind::Lock, 400 * MS, workloads::visitor(Kind::Reader, Wait::Unlimited)),
        (Kind::Permits(1), 400 * MS, workloads::visitor(Kind::Permits(1), Wait::Unlimited)),
    ] {
        let worker = Group { awaits_release: false, ..Group::new(kind, 1, 1, hold) };
        assert_visitor_is_served_within_2_s(&Workload {
            store: Store::NoNotifications,
            ..on_redis(NEAR, [worker, visitor])
        });
    }
}

#[test]
fn foreign_poller_is_served_beside_a_busy_client() {
    for (tasks, hold, awaits_release) in [(4, SHORT_HOLD, true), (2, LONG_HOLD, true), (2, 700 * MS, false)] {
        let busy = Group { awaits_release, ..Group::new(Kind::Lock, 1, tasks, hold) };
        let poller = workloads::visitor(Kind::Lock, Wait::Polls(20 * MS));
        assert_visitor_is_served_within_2_s(&on_redis(NEAR, [busy, poller]));
    }
}

#[test]
fn slow_foreign_poller_is_served_with_a_matching_acquire_interval() {
    for pause in [100 * MS, 200 * MS] {
        let busy = Group { acquire_interval: Some(pause), ..Group::new(Kind::Lock, 1, 4, LONG_HOLD) };
        let poller = workloads::visitor(Kind::Lock, Wait::Polls(pause));
        assert_visitor_is_served_within_2_s(&on_redis(NEAR, [busy, poller]));
    }
}

#[test]
fn tasks_that_meet_once_leave_no_gap() {
    for hold in [LONG_HOLD, 5 * SECOND] {
        let workload = on_redis(FAR, [Group { calls: 1, ..Group::new(Kind::Lock, 1, 2, hold) }]);
        // The second task waits for the round and the hold of the first, and for its own round.
        let figures = measure(&workload, 200)[0];
        assert!(figures.longest_wait < hold + FAR * 5 / 2, "{figures:?}");
    }
}

#[test]
fn gaps_cost_a_lone_worker_few_turns() {
    for round_trip in [NEAR, FAR] {
        let groups = vec![Group::new(Kind::Lock, 1, 1, SHORT_HOLD)];
        assert_reaches_percent_of_ideal(&Workload { store: Store::NoQueue, round_trip, groups }, 1_500, 95);
    }
}

#[test]
fn gaps_fail_no_call_with_a_short_wait() {
    let worker = Group { wait: Wait::AtMost(5 * MS), ..Group::new(Kind::Lock, 1, 1, LONG_HOLD) };
    let figures =
        measure(&Workload { store: Store::NoQueue, round_trip: NEAR, groups: vec![worker] }, 2_000)[0];
    assert!(figures.turns > 30 && figures.failed == 0, "{figures:?}");
}

#[test]
fn brief_holders_of_permits_keep_their_handoffs() {
    let workload = on_redis(FAR, [Group::new(Kind::Permits(16), 1, 4, SHORT_HOLD)]);
    assert_reaches_percent_of_ideal(&workload, 150, 125);

    let workload = on_redis(FAR, [Group::new(Kind::Permits(16), 1, 16, MS)]);
    assert_reaches_percent_of_ideal(&workload, 150, 85);
}

#[test]
fn loop_over_many_names_lets_a_rival_in() {
    let mut workload = workloads::worker_loop();
    workload.groups[0].kind = Kind::Names(40);
    assert_visitor_is_always_served(&workload, &measure(&workload, 4_000), 5);
}

#[test]
fn tenfold_load_on_a_busy_runtime_keeps_the_rate() {
    // At 140 ms, a caller needs half of its wait limit for a round.
    for (kind, hold, round_trip) in
        [(Kind::Lock, 30 * MS, NEAR), (Kind::Permits(2), 120 * MS, NEAR), (Kind::Lock, 30 * MS, 140 * MS)]
    {
        let looping = Group::new(kind, 1, 8, hold).lag(20 * MS);
        let peak = on_redis(round_trip, [looping]).measure(4 * SECOND, 1)[0];

        let flood = Group { tasks: 400, ..looping }.rate(10 * peak.turns / 4).wait_at_most(800 * MS);
        let overloaded = on_redis(round_trip, [flood]).measure(4 * SECOND, 1)[0];
        assert!(overloaded.turns * 10 >= peak.turns * 8, "{overloaded:?} against {peak:?} in {flood:?}");
    }
}

#[test]
fn slow_waiter_without_notifications_is_served_after_about_fifty_intervals() {
    let interval = 200 * MS;
    let worker = Group { awaits_release: false, ..Group::new(Kind::Lock, 1, 1, LONG_HOLD) };
    let waiter = workloads::visitor(Kind::Lock, Wait::Unlimited);
    let waiter = Group { acquire_interval: Some(interval), calls: 1, ..waiter };

    let workload = Workload { store: Store::NoNotifications, ..on_redis(NEAR, [worker, waiter]) };
    let figures = workload.measure(60 * interval, 1)[1];
    assert!(figures.turns == 1 && figures.longest_wait < 55 * interval, "{figures:?}");
}

#[test]
fn flood_of_tasks_that_wake_late_keeps_the_lock_in_use() {
    let flood = Group::new(Kind::Lock, 1, 500, 10 * MS).rate(500).wait_at_most(800 * MS).lag(20 * MS);
    let figures = on_redis(NEAR, [flood]).measure(2 * SECOND, 1)[0];
    assert!(figures.turns >= 27, "{figures:?}");
}

#[test]
fn brief_holders_wait_for_a_handoff_instead_of_a_spare_permit() {
    let figures = measure(&on_redis(FAR, [Group::new(Kind::Permits(4), 4, 4, MS)]), 75)[0];
    assert!(figures.turns >= 160, "{figures:?}");
}
