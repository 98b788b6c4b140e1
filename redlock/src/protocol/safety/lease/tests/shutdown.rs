//! How a shutdown divides its timeout. Times are milliseconds.

use super::*;
use crate::protocol::StopReason;
use crate::protocol::safety::stop::{Drain, Grace, StepDown};

const STEP_DOWN: [WorkEvent; 2] = [WorkEvent::Grace(Grace::Default), WorkEvent::StepDown(StepDown::ShutDown)];

/// A shutdown that begins at 0.
fn drain(timeout: u64) -> WorkEvent {
    WorkEvent::Drain(Drain::new(at(0), Duration::from_millis(timeout)))
}

fn told(is_own_future: bool) -> WorkEvent {
    WorkEvent::Told { reason: StopReason::ShutDown, is_own_future }
}

fn leader(reports: &[WorkEvent]) -> LeaseMachine {
    // Only the first grace counts, so the default comes last.
    with(&[&[WorkEvent::Leads], reports, &STEP_DOWN].concat())
}

fn count_interruption(lease: &mut LeaseMachine, hold: usize) -> bool {
    lease.handle(Event::CountInterruption { hold }, at(0)).outcome == Outcome::Done
}

#[test]
fn any_step_starts_in_the_first_half() {
    assert_eq!(step(&mut with(&[drain(4_000)]), 1_999, 6_000), Ok(()));
    assert_eq!(step(&mut with(&[drain(4_000)]), 2_000, 6_000), Err(StepError::StopRequested));
}

#[test]
fn step_in_the_second_half_must_end_before_the_deadline() {
    assert_eq!(step(&mut with(&[drain(4_000)]), 3_000, 3_999), Ok(()));
    assert_eq!(step(&mut with(&[drain(4_000)]), 3_000, 4_000), Err(StepError::StopRequested));
}

#[test]
fn long_step_waits_no_longer_than_it_could_begin() {
    let lease = with(&[drain(4_000)]);
    assert_eq!(lease.check_wait(0, request_for(60_000), at(0)), Check::RepeatAt(at(2_000)));
}

#[test]
fn part_of_a_running_step_may_begin_until_the_deadline() {
    for (is_nested, refused_from) in [(true, 4_000), (false, 2_000)] {
        let request = StepRequest { is_nested, is_follow_up: true, ..request_for(3_000) };
        let begin = |millis| {
            with(&[drain(4_000)]).admit_step(0, StepKind::Short, request, at(millis + 3_000), at(millis))
        };

        assert_eq!([refused_from - 1, refused_from].map(begin), [Ok(()), Err(StepError::StopRequested)]);
    }
}

#[test]
fn follow_up_lets_others_acquire_only_on_a_lock_from_the_shutdown() {
    let follow_up = StepRequest { is_follow_up: true, ..request_for(2_000) };
    for (reports, end) in [(&[drain(4_000)][..], 1_000), (&[drain(4_000), WorkEvent::TakenByStep], 2_000)] {
        let mut lease = with(reports);
        assert_eq!(step(&mut lease, 0, 1_000), Ok(()));
        assert_eq!(lease.admit_step(0, StepKind::Short, follow_up, at(2_000), at(0)), Ok(()));

        assert_eq!(lease.work(0).running_step_end(at(0)), Some(at(end)));
    }
}

#[test]
fn lock_that_a_step_has_taken_gets_no_more_time_for_its_own_steps() {
    assert!(!with(&[drain(4_000)]).work(0).draining().is_for_outer_step());

    let mut lease = with(&[drain(4_000), WorkEvent::TakenByStep]);
    assert!(lease.work(0).draining().is_for_outer_step());
    assert_eq!(step(&mut lease, 2_000, 6_000), Err(StepError::StopRequested));
}

#[test]
fn lock_from_the_shutdown_is_unused_until_its_first_step() {
    let mut lease = with(&[drain(4_000), WorkEvent::TakenByStep]);
    assert_eq!(lease.work(0).draining().unused(), Some(at(0)..Instant::NEVER));

    for millis in [100, 200] {
        assert_eq!(step(&mut lease, millis, 1_000), Ok(()));
        assert_eq!(lease.work(0).draining().unused(), Some(at(0)..at(100)));
    }
}

#[test]
fn work_is_asked_to_stop_when_the_margin_is_left_but_not_in_the_first_half() {
    for (timeout, asked_at) in [(7_000, 4_500), (4_000, 2_000)] {
        let lease = with(&[drain(timeout)]);
        assert_eq!(lease.stop_request(0, at(asked_at - 1)), Check::RepeatAt(at(asked_at)));
        assert_eq!(lease.stop_request(0, at(asked_at)), Check::Done(StopReason::ShutDown));
    }
}

#[test]
fn deadline_cancels_no_work() {
    assert_cancelled_at(&with(&[drain(1_000)]), MARGIN, EXPIRED);
}

#[test]
fn shutdown_that_ends_first_counts() {
    for drains in [[drain(4_000), drain(8_000)], [drain(8_000), drain(4_000)]] {
        assert_eq!(with(&drains).stop_request(0, at(0)), Check::RepeatAt(at(2_000)));
    }
}

#[test]
fn second_shutdown_withdraws_no_request() {
    let lease = with(&[drain(4_000), WorkEvent::Drain(Drain::new(at(2_500), SECOND))]);
    assert_eq!(lease.stop_request(0, at(2_500)), Check::Done(StopReason::ShutDown));
}

#[test]
fn leader_that_has_noticed_cleans_up_until_a_second_before_the_deadline() {
    let cutoff = Cutoff::Grace(SECOND);
    assert_cancelled_at(&leader(&[drain(6_000), told(true), told(false)]), 5_000, cutoff);
    assert_cancelled_at(&leader(&[drain(500), told(true)]), 1_000, cutoff);
}

#[test]
fn refused_step_begins_a_clean_up_unless_the_leader_asks_again() {
    let refusal = WorkEvent::ToldByRefusal;
    let cases = [
        (&[refusal][..], 5_000),
        (&[refusal; 2], 1_000),
        (&[refusal; 3], 1_000),
        (&[told(true), refusal, refusal], 5_000),
    ];
    for (reports, end) in cases {
        let mut lease = leader(&[drain(6_000)]);
        reports.iter().for_each(|&report| lease.report(0, report, at(0)));
        assert_cancelled_at(&lease, end, Cutoff::Grace(SECOND));
    }

    assert!(!with(&[refusal]).work(0).has_clean_up());
}

#[test]
fn other_leaders_get_only_their_grace() {
    let chosen = WorkEvent::Grace(Grace::Chosen(SECOND));
    let at_risk = WorkEvent::Told { reason: StopReason::AtRisk, is_own_future: true };
    for reports in
        [&[][..], &[told(false)], &[at_risk], &[told(true), chosen], &[told(true), WorkEvent::LeftToTokens]]
    {
        let lease = leader(&[&[drain(6_000)], reports].concat());
        assert_eq!(lease.grace_end(at(0)).map(|(_, end)| end), Some(at(1_000)), "{reports:?}");
    }
}

#[test]
fn stalled_leader_gets_no_time_for_a_clean_up() {
    let lease = leader(&[drain(6_000), told(true), WorkEvent::ExpectHeartbeats(2 * SECOND)]);
    assert_cancelled_at(&lease, 2_000, Cutoff::Fault(LostReason::Stalled));
}

#[test]
fn holder_that_was_stopped_counts_once() {
    let mut refused = with(&[drain(4_000)]);
    assert!(step(&mut refused, 3_000, 4_000).is_err());

    for mut lease in [refused, with(&[drain(4_000), told(false)])] {
        assert!(!count_interruption(&mut lease, 1));
        assert!(count_interruption(&mut lease, 0));

        lease.report(0, told(true), at(3_000));
        assert!(!count_interruption(&mut lease, 0));
    }
}

#[test]
fn step_that_is_refused_for_another_reason_is_no_interruption() {
    let mut lease = with(&[drain(4_000)]);
    let without_token = StepRequest { has_token: false, ..request_for(1) };
    assert_eq!(
        lease.admit_step(0, StepKind::Short, without_token, at(1), at(0)),
        Err(StepError::StopRequested)
    );

    let _ = lease.handle(Event::Lose(LostReason::Missing), at(0));
    assert_eq!(step(&mut lease, 3_000, 4_000), Err(StepError::Lost(LostReason::Missing)));
    assert!(!count_interruption(&mut lease, 0));
}

#[test]
fn cancellation_for_an_outage_is_no_interruption() {
    let mut lease = with(&[drain(60_000), WorkEvent::CleanUp(SECOND)]);
    let _ = lease.handle(Event::Supervise, at(VALID - 1));

    assert!(!count_interruption(&mut lease, 0));
}

#[test]
fn request_to_stop_for_an_outage_counts_as_a_warning_of_the_risk() {
    let at_risk = WorkEvent::Told { reason: StopReason::AtRisk, is_own_future: true };
    assert_eq!(with(&[at_risk]).work(0), with(&[WorkEvent::TOLD_OF_RISK]).work(0));
}

#[test]
fn leader_counts_only_if_a_shutdown_cancels_its_clean_up() {
    let clean_up = WorkEvent::CleanUp(SECOND);
    let cases = [
        (&[drain(6_000), told(true)][..], true),
        (&[drain(6_000), clean_up], true),
        (&[drain(6_000)], false),
        (&[clean_up], false),
    ];
    for (reports, counts) in cases {
        let mut lease = leader(reports);
        assert!(step(&mut lease, 4_000, 7_000).is_err());
        assert!(!count_interruption(&mut lease, 0));

        let _ = lease.handle(Event::Supervise, at(5_000));
        assert_eq!(count_interruption(&mut lease, 0), counts, "{reports:?}");
    }
}
