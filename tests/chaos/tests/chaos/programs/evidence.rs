//! Forged runs without a violation that must not pass. Times are milliseconds.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ProgramRun, RunEvent, Target, Workload};
use redlock_chaos::oracle::Outcome;

use super::rules::{hold, pause, reported};
use crate::oracle::forge::Forge;

#[track_caller]
fn assert_outcome(forge: &Forge, outcome: Outcome, text: &str) {
    let verdict = forge.verdict();
    assert!(verdict.outcome() == outcome && verdict.reason().contains(text), "{}", verdict.reason());
}

fn pause_node(forge: &mut Forge, until: u64) {
    forge.fault(0, FaultKind::Pause, Target::Node(0), Some(until));
}

/// A run without reports whose check succeeds.
fn checked(faults: usize, change: fn(&mut ProgramRun)) -> Forge {
    let mut forge = reported(&[], |forge| (0..faults).for_each(|_| pause_node(forge, 10)));
    let mut program = ProgramRun { connected: 2, commands: Some(100), ..ProgramRun::default() };
    change(&mut program);
    forge.run.workload = Workload::Program(program);
    forge.run(20, RunEvent::Checked { code: 0, output: String::new() });
    forge
}

#[test]
fn work_that_usually_outlasts_its_validity_is_inconclusive() {
    let run = |long_holds, add_faults: fn(&mut Forge)| {
        let one = |turn: u64| {
            let enter = 100 * (turn + 1);
            let work = if turn < long_holds { 150 } else { 50 };
            hold(turn as usize % 2, enter, &[(enter + 1, 99)], Some(enter + work))
        };
        let mut forge = reported(&(0..30).map(one).collect::<Vec<_>>(), add_faults);
        pause_node(&mut forge, 4_000);
        forge
    };
    assert_outcome(&run(30, |_| {}), Outcome::Inconclusive, "the work outlasts the lock's validity");
    assert_outcome(&run(6, |_| {}), Outcome::Passed, "");
    assert_outcome(
        &run(30, |forge| (0..2).for_each(|client| pause(forge, client, &[(1, 4_000)]))),
        Outcome::Passed,
        "",
    );
    assert_outcome(
        &run(30, |forge| (0..2).for_each(|client| forge.is_starved(1, 4_000, client))),
        Outcome::Passed,
        "",
    );
}

#[test]
fn a_check_alone_needs_faults_and_traffic() {
    assert_outcome(&checked(3, |_| {}), Outcome::Passed, "the data check succeeded");
    assert_outcome(&checked(3, |program| program.commands = None), Outcome::Passed, "");
    assert_outcome(&checked(1, |_| {}), Outcome::Inconclusive, "only 1 fault was injected");
    assert_outcome(
        &checked(3, |program| program.commands = Some(0)),
        Outcome::Inconclusive,
        "0 lock commands",
    );
}

#[test]
fn a_program_that_always_crashes_does_not_pass_its_check() {
    assert_outcome(&checked(3, |program| program.failed_exits = 4), Outcome::Inconclusive, "failed 4 times");
    assert_outcome(&checked(3, |program| program.failed_exits = 3), Outcome::Passed, "");
}

#[test]
fn an_interrupted_result_says_so() {
    let mut forge = checked(3, |_| {});
    forge.run.interrupted_after_millis = Some(12_300);
    assert_outcome(&forge, Outcome::Passed, "interrupted after 12 s");
}

#[test]
fn a_job_that_ran_once_is_inconclusive() {
    let mut forge = reported(&[hold(0, 10, &[], Some(20))], |forge| pause_node(forge, 100));
    forge.run(100, RunEvent::FaultsRepaired);
    assert_outcome(&forge, Outcome::Inconclusive, "a period below --timeout");
}

#[test]
fn too_few_handovers_give_an_estimate_of_the_duration() {
    let one = |turn: u64| hold(turn as usize % 2, 5_000 * turn + 1, &[], Some(5_000 * turn + 4_000));
    for (length, advice) in [(60_000, "180s"), (120_000, "360s")] {
        let after_faults = hold(0, length + 1, &[], Some(length + 10));
        let holds: Vec<_> = (0..11).map(one).chain([after_faults]).collect();
        let mut forge = reported(&holds, |forge| pause_node(forge, 60_000));
        forge.run(length, RunEvent::FaultsRepaired);
        forge.run.min_handovers = 20;
        let reason =
            format!("10 handovers under faults, expected at least 20; at this rate, use --for {advice}");
        assert_outcome(&forge, Outcome::Inconclusive, &reason);
    }
}
