//! The rules against false alarms, and the counting of evidence, on forged reports. Times are
//! milliseconds.

use std::time::Duration;

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ProgramRun, RunEvent, Target, Workload};
use redlock_chaos::oracle::{Outcome, Rule, Status};
use redlock_chaos::program::holds::{ReportedHold, add_events};

use crate::oracle::forge::{Forge, MILLI};
use crate::report::page;

/// A hold with `valid` lines, each a time and a remaining validity. Its token is the time of
/// `enter`.
pub(super) fn hold(client: usize, enter: u64, valid: &[(u64, u64)], leave: Option<u64>) -> ReportedHold {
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
fn with_competitor(first: ReportedHold, pauses: &[(u64, u64)]) -> Forge {
    reported(&[first, hold(1, 500, &[(501, 99)], Some(510))], |forge| pause(forge, 0, pauses))
}

/// A run of two clients with a TTL of 100.
pub(super) fn reported(holds: &[ReportedHold], add_faults: impl FnOnce(&mut Forge)) -> Forge {
    let mut forge = Forge::new(2);
    forge.run.ttl_millis = 100;
    forge.run.workload = Workload::Program(ProgramRun { connected: 2, ..ProgramRun::default() });
    add_faults(&mut forge);
    add_events(holds, Duration::from_millis(100), &mut forge.events);
    forge
}

pub(super) fn program(forge: &mut Forge) -> &mut ProgramRun {
    let Workload::Program(program) = &mut forge.run.workload else { panic!("expected a program") };
    program
}

pub(super) fn pause(forge: &mut Forge, client: usize, pauses: &[(u64, u64)]) {
    for &(from, to) in pauses {
        forge.fault(from, FaultKind::ClientPause, Target::Client(client), Some(to));
    }
}

/// A hold without `valid` and `leave`, which sends `alive` until this time.
fn leader(client: usize, enter: u64, alive: u64) -> ReportedHold {
    let mut hold = hold(client, enter, &[], None);
    hold.alive(alive * MILLI);
    hold
}

#[track_caller]
fn assert_late_work(forge: &Forge) {
    forge.assert_good();
    assert_eq!(forge.verdict().figures.late_overlaps, 1);
}

#[test]
fn an_overlap_is_a_violation_only_within_the_validity() {
    with_competitor(hold(0, 400, &[(401, 101)], Some(600)), &[(450, 550)])
        .assert_breaks(Rule::MutualExclusion);
    assert_late_work(&with_competitor(hold(0, 400, &[(401, 99)], Some(600)), &[]));
}

#[test]
fn a_validity_counts_from_the_previous_reply() {
    assert_late_work(&with_competitor(hold(0, 400, &[(490, 99)], Some(600)), &[]));
}

#[test]
fn a_later_validity_extends_or_withdraws_the_promise() {
    with_competitor(hold(0, 400, &[(450, 90), (451, 90)], Some(600)), &[])
        .assert_breaks(Rule::MutualExclusion);
    assert_late_work(&with_competitor(hold(0, 450, &[(451, 99), (520, 0)], Some(521)), &[]));
}

#[test]
fn without_a_validity_only_a_pause_excuses_an_overlap() {
    let paused = |pause| with_competitor(hold(0, 400, &[], Some(600)), &[pause]);
    assert_late_work(&paused((450, 590)));
    assert_late_work(&paused((100, 390)));
    paused((100, 250)).assert_breaks(Rule::MutualExclusion);
    paused((520, 590)).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn a_hold_without_leave_ends_at_its_last_line() {
    let mut killed = with_competitor(hold(0, 450, &[(451, 99)], None), &[]);
    killed.starts(460, 0);
    killed.assert_good();
    with_competitor(hold(0, 450, &[(505, 99)], None), &[]).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn a_hold_can_outlive_a_restart() {
    let mut forge = with_competitor(hold(0, 400, &[], Some(600)), &[]);
    forge.starts(450, 0);
    forge.assert_breaks(Rule::MutualExclusion);
}

#[test]
fn an_old_token_is_a_violation_only_within_the_validity() {
    let old_token = |remaining| {
        let mut hold = ReportedHold::enter(600 * MILLI, 0, "job".to_owned(), Some(1));
        hold.valid(601 * MILLI, 600 * MILLI, Duration::from_millis(remaining));
        with_competitor(hold, &[])
    };
    old_token(0).assert_good();
    old_token(50).assert_breaks(Rule::TokenOrder);
}

#[test]
fn somebody_must_enter_after_the_faults() {
    let repaired_at = |at| {
        let mut forge = with_competitor(hold(1, 400, &[], Some(410)), &[]);
        forge.run(at, RunEvent::FaultsRepaired);
        forge
    };
    repaired_at(490).assert_good();
    repaired_at(505).assert_breaks(Rule::Liveness);
}

#[test]
fn only_contested_handovers_under_faults_count() {
    let outcome = |client, healed| {
        let mut forge = with_competitor(hold(client, 400, &[], Some(410)), &[]);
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
fn delayed_reply_excuses_its_own_length() {
    let delayed_until = |until, leave| {
        let mut hold = hold(0, 440, &[], None);
        hold.delayed(until * MILLI, until * MILLI);
        hold.leave(leave * MILLI);
        with_competitor(hold, &[])
    };
    assert_late_work(&delayed_until(490, 545));
    delayed_until(490, 555).assert_breaks(Rule::MutualExclusion);
    delayed_until(505, 545).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn slow_or_mistimed_empty_restart_is_inconclusive() {
    let outcome = |down, back| {
        let mut forge = with_competitor(hold(0, 400, &[], Some(470)), &[]);
        forge.run.workload =
            Workload::Program(ProgramRun { connected: 2, wipes_majority: true, ..ProgramRun::default() });
        (0..2).for_each(|node| forge.fault(down, FaultKind::Amnesia, Target::Node(node), Some(back)));
        forge.verdict().outcome()
    };
    assert_eq!(outcome(405, 440), Outcome::Passed);
    assert_eq!([outcome(405, 490), outcome(300, 310)], [Outcome::Inconclusive; 2]);
}

#[test]
fn paused_holder_must_stop_in_time() {
    let paused = |first| reported(&[first, leader(1, 400, 9_000)], |forge| pause(forge, 0, &[(200, 500)]));
    assert_late_work(&paused(leader(0, 100, 2_500)));
    assert_late_work(&paused(hold(0, 100, &[], Some(2_500))));

    for forge in [leader(0, 100, 2_600), hold(0, 100, &[], Some(2_600))].map(paused) {
        let detail = forge.assert_breaks(Rule::MutualExclusion);
        assert!(detail.contains("client 0 still held it long after a pause"), "{detail}");
        assert_eq!(forge.verdict().figures.acquired, 2);
    }
}

#[test]
fn a_stall_or_another_pause_renews_the_excuse() {
    let holds = [leader(0, 100, 4_000), leader(1, 400, 9_000)];
    reported(&holds, |forge| pause(forge, 0, &[(200, 500), (2_000, 2_100)])).assert_good();
    let stalled = |forge: &mut Forge| {
        pause(forge, 0, &[(200, 500)]);
        forge.is_starved(2_000, 2_100, 0);
    };
    reported(&holds, stalled).assert_good();
    reported(&holds, |forge| pause(forge, 0, &[(200, 500), (3_000, 3_100)]))
        .assert_breaks(Rule::MutualExclusion);
}

/// Client 0 reports the loss of its lock at 501, after a pause, and works until this time.
fn deposed(until: u64, later_pauses: &[(u64, u64)]) -> Forge {
    let holds = [hold(0, 100, &[(101, 99), (501, 0), (until, 0)], None), hold(1, 400, &[], Some(9_000))];
    reported(&holds, |forge| pause(forge, 0, &[&[(150, 500)], later_pauses].concat()))
}

#[test]
fn a_deposed_leader_must_stop() {
    assert_late_work(&deposed(2_500, &[]));
    let detail = deposed(2_600, &[]).assert_breaks(Rule::MutualExclusion);
    assert!(detail.contains("client 0 still worked long after its validity"), "{detail}");
}

#[test]
fn a_later_pause_only_interrupts_the_time_to_stop() {
    deposed(2_700, &[(2_000, 2_300)]).assert_good();
    deposed(2_900, &[(2_000, 2_300)]).assert_breaks(Rule::MutualExclusion);
}

/// The library may have renewed the lock without another `valid`.
#[test]
fn a_pause_after_the_last_validity_is_an_excuse() {
    let holds = [hold(0, 100, &[(101, 99)], Some(5_600)), hold(1, 5_200, &[], Some(9_000))];
    assert_late_work(&reported(&holds, |forge| pause(forge, 0, &[(5_000, 5_500)])));
    reported(&holds, |_| {}).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn late_work_that_overlaps_only_late_work_is_counted() {
    let holds = [hold(0, 100, &[(101, 0)], Some(400)), hold(1, 200, &[(201, 0)], Some(300))];
    assert_eq!(reported(&holds, |_| {}).verdict().figures.late_overlaps, 2);
    assert_eq!(reported(&holds.map(|hold| hold.shared(true)), |_| {}).verdict().figures.late_overlaps, 0);
}

#[test]
fn the_hold_statistics_include_late_work() {
    let holds = [hold(0, 100, &[(101, 50)], Some(400)), hold(1, 500, &[(501, 0)], Some(900))];
    let forge = reported(&holds, |_| {});
    let figures = forge.verdict().figures;
    assert_eq!((figures.acquired, figures.late_overlaps), (2, 0));
    assert_eq!([figures.holds.p50, figures.holds.max], [300, 400].map(Duration::from_millis));
    assert!(!page(&forge).contains("not held"));
}

#[test]
fn a_reader_may_overlap_only_readers() {
    let beside = |is_shared| {
        reported(&[leader(0, 100, 300).shared(true), leader(1, 200, 400).shared(is_shared)], |_| {})
    };
    beside(true).assert_good();
    beside(false).assert_breaks(Rule::MutualExclusion);
}

#[test]
fn the_tooltip_explains_a_delayed_reply() {
    let mut hold = hold(0, 400, &[], None);
    [410, 466].into_iter().for_each(|at| hold.delayed(at * MILLI, 466 * MILLI));
    assert!(
        page(&reported(&[hold], |_| {})).contains("extended by redlock-chaos: `ok` was delayed for 66 ms")
    );
}
