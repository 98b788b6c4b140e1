//! The exact limits of the clock guard. Times are milliseconds, and offsets are microseconds.

use super::*;
use crate::protocol::safety::tests::{at, majority};

/// The drift allowance of the default TTL.
const ALLOWANCE: i64 = 102_000;
const STEP: i64 = 5_000_000;

/// An exact reading: the node, the time and the offset.
type Reading = (usize, u64, i64);

fn read(clocks: &mut Clocks, readings: &[Reading]) {
    for &(node, millis, offset) in readings {
        clocks.observe(node, offset, offset, at(millis));
    }
}

fn after(nodes: usize, readings: &[Reading]) -> Clocks {
    let ttl = Ttl::from_const(Duration::from_secs(10));
    let mut clocks = Clocks::new(majority(nodes), WINDOW, ttl, DriftFactor::DEFAULT);
    read(&mut clocks, readings);
    clocks
}

fn slot(millis: u64, min_offset: i64, max_offset: i64) -> Slot {
    Slot { from: at(millis), to: at(millis), min_offset, max_offset }
}

#[test]
fn move_is_a_change_beyond_the_drift_allowance() {
    for (millis, limit) in [(1_000, ALLOWANCE), (20_000, 202_000)] {
        for sign in [1, -1] {
            assert!(!after(3, &[(0, 0, 0), (0, millis, sign * limit)]).any_moved());
            assert!(after(3, &[(0, 0, 0), (0, millis, sign * (limit + 1))]).any_moved());
        }
    }
}

#[test]
fn uncertainty_takes_up_to_half_of_the_safe_gain() {
    let budget = after(3, &[]).budget;
    for (case, millis, uncertainty, safe) in [
        ("exact", 1_000, 0, ALLOWANCE),
        ("slow", 1_000, 20_000, ALLOWANCE - 20_000),
        ("very slow", 1_000, 90_000, ALLOWANCE / 2),
        ("crossed bounds", 1_000, -20_000, ALLOWANCE),
        ("old", 20_000, 0, 202_000),
        ("old and very slow", 20_000, 150_000, 101_000),
        ("older than any lock", 60_000, 0, 302_000),
    ] {
        let old = slot(0, -uncertainty, 0);
        assert!(!slot(millis, safe, safe).is_unsafely_ahead_of(&old, &budget), "{case}");
        assert!(slot(millis, safe + 1, safe + 1).is_unsafely_ahead_of(&old, &budget), "{case}");
    }
}

#[test]
fn different_readings_of_one_instant_all_count() {
    for readings in [[(0, 9), (0, 9), (1, 9)], [(0, 9), (0, 9), (0, 8)], [(0, 9), (1, 8), (0, 9)]] {
        let mut clocks = after(3, &[]);
        for (least, most) in readings {
            clocks.observe(0, least, most, at(1));
        }

        let latest = clocks.watches[0].latest.unwrap();
        assert_eq!((latest.min_offset, latest.max_offset), readings[2]);
    }
}

#[test]
fn overtaken_reading_is_ignored() {
    assert!(!after(3, &[(0, 10, 0), (0, 9, STEP)]).any_moved());
}

#[test]
fn new_clock_may_be_half_an_allowance_from_the_median() {
    for (offset, trust) in [(51_000, Trust::Trusted), (51_001, Trust::Unwatched(Some(51_001)))] {
        assert_eq!(after(3, &[(0, 0, offset), (1, 0, 0), (2, 0, -10_000)]).trust(0, at(0)), trust);
    }
}

#[test]
fn new_clock_may_be_half_an_allowance_from_late_replies() {
    // Its own reading is uncertain by 200.
    assert!(is_trusted_beside(51_200, &[(-200_000, 0)]));
    assert!(!is_trusted_beside(51_201, &[(-200_000, 0)]));
}

#[test]
fn fresh_readings_of_others_allow_for_no_more_drift() {
    let clocks = after(3, &[(0, 0, 60_000), (0, 20_000, 60_000), (1, 20_000, 0), (2, 20_000, 0)]);
    assert_eq!(clocks.trust(0, at(20_000)), Trust::Unwatched(Some(60_000)));
}

#[test]
fn old_readings_of_others_excuse_no_possible_jump() {
    for (uncertainty, trust) in [(0, Trust::Trusted), (200_000, Trust::Unwatched(Some(110_000)))] {
        let mut clocks = after(3, &[(1, 0, 0), (2, 0, 0)]);
        clocks.observe(0, -uncertainty, 0, at(0));
        read(&mut clocks, &[(0, 20_000, 110_000)]);
        assert_eq!(clocks.trust(0, at(29_000)), trust);
    }
}

#[test]
fn old_readings_vouch_for_no_clock() {
    let clocks = after(3, &[(0, 0, 0), (1, 0, 0), (2, 29_000, 0)]);
    assert_eq!(clocks.trust(2, at(30_000)), Trust::Trusted);
    assert_eq!(clocks.trust(2, at(30_001)), Trust::Unwatched(None));
}

#[test]
fn forgotten_clock_vouches_for_no_other() {
    let mut clocks = after(3, &[(0, 0, 0), (1, 0, 0)]);
    assert_eq!(clocks.trust(1, at(0)), Trust::Trusted);

    clocks.forget(0, at(0));
    assert_eq!(clocks.trust(1, at(0)), Trust::Unwatched(None));
}

#[test]
fn agreement_counts_again_one_window_after_a_move() {
    let mut clocks = after(3, &[]);
    clocks.forget(0, at(0));
    read(&mut clocks, &[(0, 29_000, 0), (1, 29_000, 0)]);

    assert_eq!(clocks.trust(0, at(29_999)), Trust::Settling(0));
    assert_eq!(clocks.trust(0, at(30_000)), Trust::Trusted);
}

#[test]
fn own_history_must_cover_the_window_and_be_recent() {
    let clocks = after(3, &[(0, 0, 0), (0, 10_000, 0)]);
    for (millis, is_trusted) in [(29_999, false), (30_000, true), (40_000, true), (40_001, false)] {
        assert_eq!(clocks.trust(0, at(millis)) == Trust::Trusted, is_trusted, "{millis}");
    }
}

#[test]
fn reading_is_recent_for_one_window() {
    let clocks = after(3, &[(0, 0, 0)]);
    assert_eq!([30_000, 30_001].map(|millis| clocks.recent_offsets(at(millis)).count()), [1, 0]);
}

#[test]
fn only_a_distance_above_the_limit_is_reported() {
    let clocks = after(5, &[(0, 0, 50), (1, 0, 90), (2, 0, 10), (3, 0, 70), (4, 0, 30)]);
    let distances =
        [0, 1, 2, 3, 4].map(|node| clocks.distance_if_above(node, at(0), Duration::from_micros(20)));
    assert_eq!(distances, [None, Some(40), Some(-40), None, None]);
}

#[test]
fn distance_counts_from_the_nearer_bound() {
    assert_eq!([0, 15, 50].map(|offset| slot(0, 10, 30).distance_from(offset)), [10, 0, -20]);
}

#[test]
fn estimate_is_the_middle_of_the_round_trip() {
    assert_eq!(slot(0, 10, 30).middle(), 20);
}

#[test]
fn merged_readings_keep_the_tightest_bounds() {
    for (mut first, second) in [(slot(0, 10, 30), slot(5, 20, 40)), (slot(0, 20, 40), slot(5, 10, 30))] {
        first.narrow(&second);
        assert_eq!(first, Slot { from: at(0), to: at(5), min_offset: 20, max_offset: 30 });
    }
}

#[test]
fn huge_limit_exceeds_every_distance() {
    let clocks = after(3, &[(0, 0, 1 << 60), (1, 0, 0), (2, 0, 0)]);
    assert_eq!(clocks.distance_if_above(0, at(0), Duration::MAX), None);
}

#[test]
fn first_move_stays_until_it_is_handled() {
    let clocks = after(3, &[(0, 1, 7), (0, 2, 7 + STEP), (0, 3, 7)]);
    let first = Moved { by: STEP, at: at(2), good_until: at(1), before: 7, caught_up_at: None };
    assert_eq!(clocks.trust(0, at(3)), Trust::Moved(first));
}

#[test]
fn change_after_a_long_silence_only_restarts_the_watch() {
    assert!(after(3, &[(0, 0, 0), (0, 30_000, STEP)]).any_moved());

    let clocks = after(3, &[(0, 0, 0), (0, 30_001, STEP)]);
    assert_eq!(clocks.trust(0, at(60_000)), Trust::Unwatched(None));
    assert_eq!(clocks.trust(0, at(60_001)), Trust::Trusted);
}

#[test]
fn own_clock_is_blamed_only_for_moves_in_one_direction() {
    for (first, second, fault) in
        [(STEP, STEP, ClockFault::Own), (-STEP, -STEP, ClockFault::Own), (STEP, -STEP, ClockFault::Undecided)]
    {
        assert_eq!(after(3, &[(0, 0, 0), (1, 0, 0), (0, 1, first), (1, 1, second)]).culprit(at(1)), fault);
    }
}

#[test]
fn steady_clocks_must_be_read_before_and_after_the_first_move() {
    for (first, last, blames_nodes) in [(10, 21, true), (11, 50, false), (10, 20, false)] {
        let mut clocks = after(5, &[(0, 10, 0), (0, 20, STEP), (1, 30, 0), (1, 40, STEP)]);
        for node in 2..5 {
            read(&mut clocks, &[(node, first, 0), (node, last, 0)]);
        }
        assert_eq!(matches!(clocks.culprit(at(50)), ClockFault::Nodes(_)), blames_nodes, "{first} to {last}");
    }
}

#[test]
fn moved_clock_does_not_vouch_for_ours() {
    let mut clocks = after(3, &[(0, 10, 0), (1, 10, 0)]);

    // This slow request was sent before the last good reading.
    clocks.observe(0, STEP, STEP + 15_000, at(20));
    read(&mut clocks, &[(0, 30, STEP), (1, 30, 0)]);
    assert_eq!(clocks.culprit(at(30)), ClockFault::Undecided);
}

#[test]
fn unexplained_move_matters_for_one_window() {
    let clocks = after(3, &[(0, 0, 0), (0, 1, STEP)]);
    assert_eq!(clocks.culprit(at(30_000)), ClockFault::Undecided);
    assert!(matches!(clocks.culprit(at(30_001)), ClockFault::Past(_)));
}

#[test]
fn half_of_the_clocks_give_no_median() {
    assert_eq!(after(4, &[(0, 0, 0), (1, 0, 0)]).trust(0, at(0)), Trust::Unwatched(None));
}

#[test]
fn clock_without_a_reading_passes_no_check() {
    let clocks = after(3, &[(1, 0, 0), (2, 0, 0)]);
    assert_eq!(clocks.trust(0, at(0)), Trust::Unwatched(None));
    assert!(!clocks.agrees_with_all(&clocks.watches[0], at(0)));
    assert!(clocks.watches[0].may_have_jumped(&clocks.budget));
}
