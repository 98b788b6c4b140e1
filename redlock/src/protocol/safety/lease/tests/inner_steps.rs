//! The steps that a holder takes on other locks, and steps that are impossible. Times are
//! milliseconds.

use super::*;
use crate::protocol::safety::stop::{Grace, StepDown};

const RETIRED: [WorkEvent; 3] =
    [WorkEvent::Leads, WorkEvent::Grace(Grace::Default), WorkEvent::StepDown(StepDown::Retired)];
const GRACE: Cutoff = Cutoff::Grace(SECOND);

fn inner_step(lease: &mut LeaseMachine, from: u64, until: u64) -> Result<(), StepError> {
    lease.admit_step(0, StepKind::Inner, request_for(until - from), at(until), at(from))
}

#[test]
fn inner_step_defers_the_end_of_the_grace() {
    let mut lease = with(&RETIRED);
    assert_eq!(inner_step(&mut lease, 0, 5_000), Ok(()));
    assert_eq!(inner_step(&mut lease, 0, 3_000), Ok(()));
    assert_cancelled_at(&lease, 5_000, GRACE);

    lease.report(0, WorkEvent::InnerStepEnded(at(5_000)), at(2_000));
    assert_cancelled_at(&lease, 3_000, GRACE);
}

#[test]
fn overdue_inner_step_changes_nothing_when_it_ends() {
    let mut lease = with(&RETIRED);
    assert_eq!(inner_step(&mut lease, 0, 2_000), Ok(()));
    assert_eq!(inner_step(&mut lease, 0, 3_000), Ok(()));

    for stated_end in [3_000, 2_000] {
        lease.report(0, WorkEvent::InnerStepEnded(at(stated_end)), at(4_000));
    }
    assert_cancelled_at(&lease, 3_000, GRACE);
}

#[test]
fn work_gets_a_moment_for_the_result_of_an_inner_step() {
    let mut lease = with(&RETIRED);
    assert_eq!(inner_step(&mut lease, 0, 5_000), Ok(()));
    lease.report(0, WorkEvent::InnerStepEnded(at(5_000)), at(2_000));

    assert!(matches!(supervise(&lease, 2_000), Check::RepeatAt(time) if time < at(3_000)));
}

#[test]
fn inner_step_gets_nothing_of_the_margin() {
    let clean_up = [&RETIRED[..], &[WorkEvent::CleanUp(SECOND)]].concat();
    for (reports, cutoff) in [(&[][..], EXPIRED), (&RETIRED, EXPIRED), (&clean_up, GRACE)] {
        for stated_end in [VALID - 1, 60_000] {
            let mut lease = with(reports);
            assert_eq!(inner_step(&mut lease, 0, stated_end), Ok(()));
            assert_cancelled_at(&lease, MARGIN, cutoff);
        }
    }
}

#[test]
fn loss_cancels_an_inner_step_and_refuses_the_next() {
    let mut lease = with(&[]);
    assert_eq!(inner_step(&mut lease, 0, 5_000), Ok(()));

    let _ = lease.handle(Event::Lose(LostReason::Revoked), at(0));
    assert_eq!(supervise(&lease, 0), Check::Done(Cutoff::Fault(LostReason::Revoked)));
    assert_eq!(inner_step(&mut lease, 0, 5_000), Err(StepError::Lost(LostReason::Revoked)));
}

#[test]
fn no_inner_step_starts_once_the_cancellation_is_due() {
    for (reports, due, refusal) in
        [(&RETIRED[..], 1_000, StepError::StopRequested), (&[], MARGIN, StepError::Expiring)]
    {
        let mut lease = with(reports);
        assert_eq!(inner_step(&mut lease, due - 1, due + 1_000), Ok(()));
        assert_eq!(inner_step(&mut lease, due, due + 1_000), Err(refusal));
    }
}

#[test]
fn running_step_may_always_take_inner_steps() {
    let nested = StepRequest { is_nested: true, ..request_for(1_000) };
    assert_eq!(with(&RETIRED).admit_step(0, StepKind::Inner, nested, at(3_000), at(2_000)), Ok(()));
}

#[test]
fn inner_step_of_another_hold_defers_nothing() {
    let mut lease = with(&RETIRED);
    assert_eq!(lease.admit_step(1, StepKind::Inner, request_for(5_000), at(5_000), at(0)), Ok(()));
    assert_cancelled_at(&lease, 1_000, GRACE);
}

#[test]
fn step_runs_until_its_stated_end() {
    let mut lease = with(&[]);
    assert_eq!(step(&mut lease, 0, 1_000), Ok(()));

    assert_eq!(
        [999, 1_000].map(|millis| lease.work(0).running_step_end(at(millis))),
        [Some(at(1_000)), None]
    );
}

#[test]
fn work_is_futile_if_its_only_steps_were_impossible() {
    let too_long = step(&mut with(&[]), 0, 6_000).unwrap_err();
    let refused_inner = |hold, error: &StepError| {
        let mut lease = with(&[]);
        lease.refuse_inner_step(hold, error);
        lease.work(0).impossible_step()
    };
    assert_eq!(refused_inner(0, &too_long), Some(too_long.clone()));
    assert_eq!(refused_inner(1, &too_long), None);
    assert_eq!(refused_inner(0, &StepError::Expiring), None);

    for possible_step in [step, inner_step] {
        let mut lease = with(&[]);
        assert!(step(&mut lease, 0, 6_000).is_err());
        assert_eq!(lease.work(0).impossible_step(), Some(too_long.clone()));

        assert_eq!(possible_step(&mut lease, 0, 1_000), Ok(()));
        assert!(step(&mut lease, 0, 6_000).is_err());
        assert_eq!(lease.work(0).impossible_step(), None);
    }
}
