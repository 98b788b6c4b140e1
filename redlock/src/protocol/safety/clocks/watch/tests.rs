//! The moves of one clock. Times are milliseconds, and offsets microseconds.

use super::*;
use crate::protocol::safety::tests::at;

/// A trusted clock after these exact readings, each a time and an offset.
fn watch_within(window: u64, readings: &[(u64, i64)]) -> Watch {
    let budget =
        Budget { min_change: 100_000, drift: DriftFactor::DEFAULT, window: Duration::from_millis(window) };
    let mut watch = Watch { was_trusted: true, ..Watch::default() };

    for &(millis, offset) in readings {
        watch.observe(
            Slot { from: at(millis), to: at(millis), min_offset: offset, max_offset: offset },
            &budget,
        );
    }
    watch
}

fn watch(readings: &[(u64, i64)]) -> Watch {
    watch_within(30_000, readings)
}

#[test]
fn setback_is_slight_up_to_two_seconds_and_half_of_the_window() {
    for (window, largest, caught_up_at) in [(30_000, 1_900_000, 3_000), (2_000, 900_000, 2_000)] {
        let after =
            |setback: i64| watch_within(window, &[(0, 0), (1_000, -setback)]).moved.unwrap().caught_up_at;
        assert_eq!([after(largest), after(largest + 1)], [Some(at(caught_up_at)), None]);
    }
}

#[test]
fn small_step_forward_is_not_waited_out() {
    let watch = watch(&[(0, 0), (1_000, 500_000)]);
    assert_eq!((watch.moved.unwrap().caught_up_at, watch.was_trusted), (None, false));
}

#[test]
fn jump_after_a_long_silence_is_no_move_but_ends_the_trust() {
    let watch = watch(&[(0, 0), (60_000, -1_000_000)]);
    assert!(watch.moved.is_none() && !watch.was_trusted);
}

#[test]
fn first_move_is_kept_unless_it_would_hide_a_step_forward() {
    let kept =
        |first: i64, second: i64| watch(&[(0, 0), (1_000, first), (2_000, first + second)]).moved.unwrap().at;
    let step = 500_000;

    assert_eq!([kept(step, step), kept(step, -step), kept(-step, -step)], [at(1_000); 3]);
    assert_eq!(kept(-step, step), at(2_000));
}

#[test]
fn gain_counts_from_the_lowest_reading_in_the_window() {
    assert_eq!(watch(&[(0, 0), (5_000, 50_000), (6_000, 1_000_000)]).gain, Duration::from_millis(1_100));
}
