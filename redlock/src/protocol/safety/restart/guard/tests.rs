use super::*;
use crate::id::Stage;
use crate::protocol::Trust;
use crate::protocol::safety::restart::{MAX_TOKEN_SPAN, NodeSets, actions, agree};
use crate::protocol::safety::tests::*;

const SECOND: u64 = 1_000_000;
const FRESH: Incarnation = Incarnation::new(99);
const DUE: NodeTiming = NodeTiming {
    time: Some(UNTIL),
    was_due: true,
    is_trusted: true,
    is_too_far: false,
    far_ahead: NodeMask::EMPTY,
    min_floor: 0,
};
/// One longest TTL after the quarantine.
const OVERDUE: NodeTiming = NodeTiming { time: Some(UNTIL + 30 * SECOND), ..DUE };

/// The mark for the first of three nodes. The second one is admitted.
fn mark(first: MemoryStatus, third: MemoryStatus, timing: NodeTiming) -> Option<Mark> {
    let seen = observed(&[first, admitted(2, OURS), third]);
    let agreed = agree(OURS, &seen, NodeSets::Compared);
    let actions = actions(&seen, agreed, NodeSets::Compared);

    let judgement = Judgement { seen, agreed, actions, exclusions: vec![None; 3], mixed: None };
    Some(guard().next_mark(0, first, &judgement, timing, || FRESH)?.mark)
}

fn new_quarantine() -> Option<Mark> {
    Some(Mark::Quarantine { incarnation: FRESH, lasts: Duration::from_millis(30_302) })
}

#[test]
fn empty_node_waits_for_the_longest_ttl_and_its_drift() {
    assert_eq!(mark(EMPTY, AWAY, DUE), new_quarantine());
}

#[test]
fn counter_bound_counts_only_under_an_unchanged_marker() {
    for (before, bound) in
        [(admitted(1, OURS), Some(5)), (admitted(2, OURS), None), (quarantined(1, OURS), None)]
    {
        assert_eq!(guard().observed(before, Some(5), admitted(1, OURS)).counter_bound, bound, "{before:?}");
    }
}

#[test]
fn floor_is_needed_from_the_end_of_the_quarantine_until_it_is_final() {
    for (status, time, is_needed) in [
        (quarantined(1, OURS), UNTIL - 1, false),
        (quarantined(1, OURS), UNTIL, true),
        (provisional(1, OURS), UNTIL, true),
        (admitted(1, OURS), UNTIL, false),
    ] {
        assert_eq!(guard().needs_floor(status, Some(time)), is_needed, "{status:?} at {time}");

        let found = mark(status, admitted(3, OURS), NodeTiming { time: Some(time), ..DUE });
        assert_eq!(found, is_needed.then_some(Mark::Admit { floor: 102 }), "{status:?} at {time}");
    }
}

#[test]
fn client_of_a_replaced_set_admits_no_node() {
    assert_eq!(mark(quarantined(1, OURS), admitted(3, NEXT), DUE), None);
}

#[test]
fn quarantine_begins_again_if_more_than_twice_its_length_is_left() {
    let earliest = UNTIL - 2 * micros(guard().quarantine);
    assert_eq!(mark(quarantined(1, OURS), AWAY, NodeTiming { time: Some(earliest), ..DUE }), None);

    let set_back = NodeTiming { time: Some(earliest - 1), ..DUE };
    assert_eq!(mark(quarantined(1, OURS), AWAY, set_back), new_quarantine());
    assert_eq!(mark(provisional(1, OURS), AWAY, set_back), None);
}

#[test]
fn provisional_admission_needs_another_max_ttl_and_a_near_clock() {
    let opened = NodeSetConfig { nodes: 2, stage: Stage::Open { nodes: 3, quorum: 2 }, ..NEXT };
    for (status, timing, floor) in [
        (quarantined(1, OURS), OVERDUE, Some(100 + MAX_TOKEN_SPAN)),
        (quarantined(1, opened), OVERDUE, Some(100 + MAX_TOKEN_SPAN)),
        (quarantined(1, OURS), NodeTiming { min_floor: 5_000, ..OVERDUE }, Some(5_000)),
        (quarantined(1, OURS), NodeTiming { time: Some(UNTIL + 30 * SECOND - 1), ..DUE }, None),
        (quarantined(1, OURS), NodeTiming { is_too_far: true, ..OVERDUE }, None),
        (provisional(1, OURS), OVERDUE, None),
    ] {
        let expected = floor.map(|floor| Mark::AdmitProvisionally { floor, after: OURS.max_ttl });
        assert_eq!(mark(status, AWAY, timing), expected, "{status:?} {timing:?}");
    }
}

#[test]
fn clock_that_is_far_ahead_raises_no_floor_and_ends_no_quarantine() {
    let mark_with = |node| {
        let mut timing = DUE;
        timing.far_ahead.insert(node);
        mark(quarantined(1, OURS), quarantined(3, OURS), timing)
    };

    assert_eq!(mark(quarantined(1, OURS), quarantined(3, OURS), DUE), Some(Mark::Admit { floor: 102 }));
    assert_eq!(mark_with(2), Some(Mark::Admit { floor: 101 }));
    assert_eq!(mark_with(0), None);
}

#[test]
fn clock_is_far_ahead_only_of_a_quorum_and_before_admission() {
    const LIMIT: i64 = 60 * SECOND as i64;
    let waiting = quarantined(1, OURS);

    for (status, offset, others, expected) in [
        (waiting, LIMIT + 1, [0, 0], true),
        (EMPTY, LIMIT + 1, [0, 0], true),
        (waiting, LIMIT + 1, [0, 1], false),
        (waiting, -2 * LIMIT, [0, 0], false),
        (admitted(1, OURS), LIMIT + 1, [0, 0], false),
        (UNGUARDED, LIMIT + 1, [0, 0], false),
    ] {
        let is_far_ahead = guard().is_far_ahead(status, offset, others.into_iter(), 0);
        assert_eq!(is_far_ahead, expected, "{status:?} {offset} {others:?}");
    }

    let is_quorum_behind = !guard().is_far_ahead(EMPTY, 0, [-2 * LIMIT; 2].into_iter(), 0);
    assert!(is_quorum_behind, "the client's own clock decides who is wrong");
}

#[test]
fn clock_that_is_ahead_of_only_half_the_nodes_is_not_far_ahead() {
    const AHEAD: i64 = 100 * SECOND as i64;
    let guard = RestartGuard { quorum: majority(4), ..guard() };

    assert!(!guard.is_far_ahead(EMPTY, AHEAD, [0, 0, AHEAD, AHEAD].into_iter(), 0));
    assert!(guard.is_far_ahead(EMPTY, AHEAD, [0, 0, 0, AHEAD].into_iter(), 0));
}

#[test]
fn clock_within_twice_max_ttl_of_our_wall_clock_is_not_far_ahead() {
    const AHEAD: i64 = 100 * SECOND as i64;
    const LIMIT: i64 = 60 * SECOND as i64;
    let is_far_ahead = |wall| guard().is_far_ahead(EMPTY, AHEAD, [0, 0].into_iter(), wall);

    assert!(!is_far_ahead(AHEAD - LIMIT));
    assert!(is_far_ahead(AHEAD - LIMIT - 1));
}

#[test]
fn only_a_lower_floor_of_an_admitted_node_is_raised() {
    let request = RestartGuard::raise_floor(admitted(1, OURS), FLOOR + 1).unwrap();
    assert_eq!(request.mark, Mark::Raise { floor: FLOOR + 1 });

    assert!(RestartGuard::raise_floor(admitted(1, OURS), FLOOR).is_none());
    assert!(RestartGuard::raise_floor(quarantined(1, OURS), FLOOR + 1).is_none());
}

#[test]
fn clock_that_was_set_forward_begins_a_quarantine_of_the_right_length() {
    for (config, expected) in [(OURS, new_quarantine()), (LONGER, None)] {
        let request =
            guard().after_clock_move(admitted(1, config), clock_move(0, 5_000_000), at(1), &mut 0, || FRESH);
        assert_eq!(request.map(|request| request.mark), expected);
    }
}

#[test]
fn clock_that_was_set_back_raises_the_floor_above_its_old_time() {
    // Without the move, the clock would show second 7.
    let moved = clock_move(5_000_000, 0);
    for (status, mut min_floor, floor) in [
        (admitted(1, OURS), 0, 8 * SECOND),
        (admitted(1, OURS), 9 * SECOND, 9 * SECOND),
        (quarantined(1, OURS), 0, 8 * SECOND),
    ] {
        let request = guard().after_clock_move(status, moved, at(2_000), &mut min_floor, || FRESH);
        assert_eq!(min_floor, floor);
        assert_eq!(request.map(|request| request.mark), status.may_grant().then_some(Mark::Raise { floor }));
    }
}

#[test]
fn slight_setback_writes_no_floor() {
    let mut moved = clock_move(5_000_000, 0);
    moved.caught_up_at = Some(at(3_000));
    assert!(guard().after_clock_move(admitted(1, OURS), moved, at(2_000), &mut 0, || FRESH).is_none());
}

#[test]
fn move_of_our_own_clock_ends_all_trust() {
    let now = at(100_000);
    let mut clocks = clocks_with([0; 3], now);
    guard().after_own_clock_move(&mut clocks, Some(Duration::ZERO), now);

    for node in 0..3 {
        clocks.observe(node, 0, 0, now);
    }
    assert_eq!(clocks.trust(0, now), Trust::Settling(0));
}

#[test]
fn jump_stays_on_record_until_all_of_it_is_taken_off() {
    let now = at(100_000);
    let mut clocks = clocks_with([0; 3], now);
    clocks.observe(0, 1_000_000, 1_000_000, now);
    let lost_time = guard().lost_time(&clocks);
    clocks.observe(0, 2_000_000, 2_000_000, now);

    guard().after_own_clock_move(&mut clocks, lost_time, now);
    assert!(clocks.any_moved());

    let lost_time = guard().lost_time(&clocks);
    guard().after_own_clock_move(&mut clocks, lost_time, now);
    assert!(!clocks.any_moved());
}

#[test]
fn only_a_settable_clock_is_watched() {
    assert!(guard().watches(true));
    assert!(!guard().watches(false));
}

#[test]
fn clock_may_be_one_max_ttl_from_the_median() {
    let clocks = clocks_with([-30_000_000, 0, 30_000_001], at(0));
    assert_eq!(
        [0, 1, 2].map(|node| guard().clock_too_far(&clocks, node, at(0))),
        [None, None, Some(30_000_001)]
    );
}

#[test]
fn no_quarantine_is_over_without_a_marker_and_a_time() {
    assert!(!guard().needs_floor(EMPTY, Some(UNTIL)));
    assert!(!guard().needs_floor(quarantined(1, OURS), None));
}
