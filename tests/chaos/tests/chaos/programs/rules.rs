//! The rules against false alarms, and the counting of evidence, on forged reports. Times are milliseconds.

use std::time::Duration;

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{RunEvent, Target, Workload};
use redlock_chaos::oracle::{Outcome, Rule, Status};
use redlock_chaos::program::holds::{ReportedHold, add_events};

use crate::oracle::forge::{Forge, MILLI};

/// A hold with `valid` lines, each a time and a remaining validity. Its token is the time of `enter`.
fn hold(client: usize, enter: u64, valid: &[(u64, u64)], leave: Option<u64>) -> ReportedHold {
    let mut hold = ReportedHold::enter(enter * MILLI, client, "job".to_owned(), Some(enter));
    let mut last_ok = enter;
    for &(at, remaining) in valid {
        hold.valid(at * MILLI, last_ok * MILLI, Duration::from_millis(remaining));
        last_ok = at;
    }
    leave.into_iter().for_each(|at| hold.leave(at * MILLI));
    hold
}

/// Client 0 has this hold and these pauses, and client 1 holds from 500 to 510. The TTL is 100.
fn with_rival(first: ReportedHold, pauses: &[(u64, u64)]) -> Forge {
    let mut forge = Forge::new(2);
    forge.run.workload = Workload::Program { connected: 2, failed_exits: 0, wipes_majority: false };
    for &(from, to) in pauses {
        forge.fault(from, FaultKind::ClientPause, Target::Client(0), Some(to));
    }
    add_events(
        &[first, hold(1, 500, &[(501, 99)], Some(510))],
        Duration::from_millis(100),
        &mut forge.events,
    );
    forge
}

#[track_caller]
fn assert_late_work(forge: &Forge) {
    forge.assert_good();
    assert_eq!(forge.verdict().figures.late_overlaps, 1);
}

#[test]
fn an_overlap_is_a_violation_only_within_the_validity() {
    with_rival(hold(0, 400, &[(401, 101)], Some(600)), &[(450, 550)]).assert_breaks(Rule::MutualExclusion);
    assert_late_work(&with_rival(hold(0, 400, &[(401, 99)], Some(600)), &[]));
}

#[test]
fn a_validity_counts_from_the_previous_reply() {
    assert_late_work(&with_rival(hold(0, 400, &[(490, 99)], Some(600)), &[]));
}

#[test]
fn a_later_validity_extends_or_withdraws_the_promise() {
    with_rival(hold(0, 400, &[(450, 90), (451, 90)], Some(600)), &[]).assert_breaks(Rule::MutualExclusion);
    assert_late_work(&with_rival(hold(0, 450, &[(451, 99), (520, 0)], Some(521)), &[]));
}

#[test]
fn without_a_validity_only_a_pause_excuses_an_overlap() {
    let paused = |pause| with_rival(hold(0, 400, &[], Some(600)), &[pause]);
    assert_late_work(&paused((450, 590)));
    assert_late_work(&paused((100, 390)));
    paused((100, 250)).assert_breaks(Rule::MutualExclusion);
    paused((520, 590)).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn a_hold_without_leave_ends_at_its_last_line() {
    let mut killed = with_rival(hold(0, 450, &[(451, 99)], None), &[]);
    killed.starts(460, 0);
    killed.assert_good();
    with_rival(hold(0, 450, &[(505, 99)], None), &[]).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn an_old_token_is_a_violation_only_within_the_validity() {
    let old_token = |remaining| {
        let mut hold = ReportedHold::enter(600 * MILLI, 0, "job".to_owned(), Some(1));
        hold.valid(601 * MILLI, 600 * MILLI, Duration::from_millis(remaining));
        with_rival(hold, &[])
    };
    old_token(0).assert_good();
    old_token(50).assert_breaks(Rule::TokenOrder);
}

#[test]
fn somebody_must_enter_after_the_faults() {
    let calm_at = |at| {
        let mut forge = with_rival(hold(0, 400, &[], Some(410)), &[]);
        forge.run(at, RunEvent::Calm);
        forge
    };
    calm_at(490).assert_good();
    calm_at(505).assert_breaks(Rule::Liveness);
}

#[test]
fn only_a_handover_to_a_rival_during_a_fault_is_evidence() {
    let outcome = |client, healed| {
        let mut forge = with_rival(hold(client, 400, &[], Some(410)), &[]);
        forge.run.min_handovers = 1;
        forge.fault(100, FaultKind::Pause, Target::Node(0), Some(healed));
        forge.verdict().outcome()
    };
    assert_eq!(outcome(0, 450), Outcome::Passed);
    assert_eq!([outcome(0, 390), outcome(1, 450)], [Outcome::Inconclusive; 2]);
}

#[test]
fn no_rule_passes_without_evidence() {
    let mut forge = Forge::new(1);
    forge.acquires(10, 0, 0, 1, 110);
    let rules = forge.verdict().rules;
    assert!(rules.iter().any(|result| result.rule == Rule::FencedUpdates));
    assert!(rules.iter().all(|result| result.status == Status::NotExercised), "{rules:?}");
}

#[test]
fn work_after_a_delayed_reply_is_late_work() {
    let delayed_until = |until| {
        let mut hold = hold(0, 440, &[], None);
        hold.delayed(until * MILLI, until * MILLI);
        hold.leave(600 * MILLI);
        with_rival(hold, &[])
    };
    assert_late_work(&delayed_until(490));
    delayed_until(505).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn an_empty_restart_that_is_slow_or_misses_the_holds_is_inconclusive() {
    let outcome = |down, back| {
        let mut forge = with_rival(hold(0, 400, &[], Some(470)), &[]);
        forge.run.ttl_millis = 100;
        forge.run.workload = Workload::Program { connected: 2, failed_exits: 0, wipes_majority: true };
        (0..2).for_each(|node| forge.fault(down, FaultKind::Amnesia, Target::Node(node), Some(back)));
        forge.verdict().outcome()
    };
    assert_eq!(outcome(405, 440), Outcome::Passed);
    assert_eq!([outcome(405, 490), outcome(300, 310)], [Outcome::Inconclusive; 2]);
}
