//! Forged runs without a violation that must not pass. Times are milliseconds.

use std::time::Duration;

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{ProgramRun, RunEvent, Target, Workload};
use redlock_chaos::oracle::{Outcome, Rule};

use super::rules::{hold, pause, program, reported};
use crate::oracle::forge::{Forge, MILLI};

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

/// Thirty holds in turn, 500 apart, with a validity of 99. The first ones work for longer.
fn long_work(holds: u64, work: u64, add_faults: fn(&mut Forge)) -> Forge {
    let one = |turn: u64| {
        let enter = 500 * (turn + 1);
        hold(turn as usize % 2, enter, &[(enter + 1, 99)], Some(enter + if turn < holds { work } else { 50 }))
    };
    let mut forge = reported(&(0..30).map(one).collect::<Vec<_>>(), add_faults);
    pause_node(&mut forge, 20_000);
    forge
}

#[test]
fn one_late_overlap_without_a_pause_prevents_a_pass() {
    assert_outcome(
        &long_work(1, 700, |_| {}),
        Outcome::Inconclusive,
        "the work outlasts the lock's validity",
    );
    assert_outcome(&long_work(1, 450, |_| {}), Outcome::Passed, "");
    assert_outcome(&long_work(1, 700, |forge| pause(forge, 0, &[(550, 1_100)])), Outcome::Passed, "");
}

#[test]
fn an_old_or_late_pause_explains_nothing() {
    let old: fn(&mut Forge) = |forge| pause(forge, 0, &[(100, 450)]);
    let late: fn(&mut Forge) = |forge| pause(forge, 0, &[(1_150, 1_190)]);
    for add_pause in [old, late] {
        assert_outcome(&long_work(1, 700, add_pause), Outcome::Inconclusive, "without a pause");
    }
}

#[test]
fn short_late_overlaps_prevent_a_pass_if_they_repeat() {
    assert_outcome(&long_work(4, 520, |_| {}), Outcome::Passed, "");
    assert_outcome(&long_work(5, 520, |_| {}), Outcome::Inconclusive, "5 holds overlapped");
}

#[test]
fn work_that_begins_after_its_validity_prevents_a_pass() {
    let holds = [hold(0, 100, &[(101, 99)], Some(180)), hold(1, 120, &[(121, 0)], Some(170))];
    let forge = reported(&holds, |forge| pause_node(forge, 200));
    assert_outcome(&forge, Outcome::Inconclusive, "check the validity after the acquire");
}

#[test]
fn late_work_of_a_starved_client_blames_the_machine() {
    let forge = long_work(1, 700, |forge| forge.is_starved(550, 1_150, 0));
    assert_outcome(&forge, Outcome::Inconclusive, "the machine was overloaded");
}

/// Client 0 waits for a CPU for this part of every 50 ms. No single wait counts as a pause.
fn starve(forge: &mut Forge, part: u64) {
    (1..40).for_each(|sample| forge.is_starved(50 * sample - part, 50 * sample, 0));
}

#[test]
fn a_starved_client_does_not_fail_liveness() {
    let run = |part| {
        let holds = [hold(0, 10, &[], Some(20)), hold(0, 30, &[], Some(40))];
        let mut forge = reported(&holds, |forge| starve(forge, part));
        program(&mut forge).recovery_timeout_millis = 1_000;
        forge.run(100, RunEvent::FaultsRepaired);
        forge
    };
    assert_outcome(&run(5), Outcome::Failed, "");
    let mut starved = run(15);
    assert_outcome(&starved, Outcome::Inconclusive, "the machine was overloaded");
    program(&mut starved).is_lock_stuck = true;
    assert_outcome(&starved, Outcome::Failed, "");
}

#[test]
fn a_starved_client_fails_only_within_a_reported_validity() {
    let run = |part, valid: &[(u64, u64)]| {
        let holds = [hold(0, 450, valid, Some(600)), hold(1, 500, &[], Some(510))];
        let mut forge = reported(&holds, |forge| starve(forge, part));
        program(&mut forge).reports_validity = !valid.is_empty();
        forge
    };
    assert_outcome(&run(20, &[]), Outcome::Failed, "");
    assert_outcome(&run(40, &[]), Outcome::Inconclusive, "the machine was overloaded");
    assert_outcome(&run(40, &[(451, 99)]), Outcome::Failed, "");
}

#[test]
fn a_handover_counts_only_under_a_fault_that_took_effect() {
    let mut forge = reported(&[hold(0, 10, &[], Some(20)), hold(1, 30, &[], Some(40))], |_| {});
    let id = forge.unseen_fault(0, FaultKind::Pause, Target::Node(0), Some(100));
    assert_outcome(&forge, Outcome::Inconclusive, "1 fault had no visible effect");
    assert_eq!(forge.verdict().figures.handovers, 0);
    forge.run(50, RunEvent::TookEffect { id });
    assert_outcome(&forge, Outcome::Passed, "1 handover");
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

    program(&mut forge).recovery_timeout_millis = 1_000;
    starve(&mut forge, 40);
    assert_outcome(&forge, Outcome::Inconclusive, "the machine was overloaded");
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

#[test]
fn renewing_a_foreign_key_prevents_a_pass() {
    let renewed = |at: Option<u64>| {
        let mut holds = [hold(0, 100, &[], Some(700)), hold(1, 400, &[], Some(600))];
        at.into_iter().for_each(|at| holds[0].renewed_foreign_key(at * MILLI));
        reported(&holds, |forge| pause(forge, 0, &[(150, 500)]))
    };
    assert_outcome(&renewed(None), Outcome::Passed, "report how long its lock is still valid");
    assert!(renewed(Some(510)).assert_breaks(Rule::MutualExclusion).contains("renewed another client's key"));
    assert_outcome(&renewed(Some(610)), Outcome::Inconclusive, "client 0 renewed another client's key");
}

#[test]
fn short_holds_leave_renewal_untested() {
    let untested = |leave| {
        let mut forge = reported(&[hold(0, 100, &[(150, 90), (151, 90)], Some(leave))], |_| {});
        program(&mut forge).reports_validity = true;
        forge.verdict().untested.is_some()
    };
    assert_eq!([190, 210].map(untested), [true, false]);
}

#[test]
fn unextended_holds_leave_quorum_untested() {
    for valid in [&[][..], &[(101, 40)]] {
        let names_quorum = |(leave, is_extended): (u64, bool)| {
            let mut hold = hold(0, 100, valid, None);
            if is_extended {
                hold.delayed(105 * MILLI, 110 * MILLI);
            }
            hold.leave(leave * MILLI);
            let mut forge = reported(&[hold], |_| {});
            program(&mut forge).reports_validity = !valid.is_empty();
            forge.verdict().untested.unwrap().contains("quorum and release")
        };
        assert_eq!([(120, false), (120, true), (130, false)].map(names_quorum), [true, false, false]);
    }
}

#[test]
fn a_hanging_client_is_named() {
    // Client 1 holds at the start, and then only at this time.
    let warnings = |again: Option<u64>, add_faults: fn(&mut Forge)| {
        let starts = (1..=20).map(|turn| (0, 100 * turn)).chain([(1, 10)]).chain(again.map(|at| (1, at)));
        let holds: Vec<_> = starts.map(|(client, at)| hold(client, at, &[], Some(at + 10))).collect();
        reported(&holds, add_faults).verdict().warnings.concat()
    };
    assert!(warnings(None, |_| {}).starts_with("client 1 reported no hold for 1.99 s before the end"));
    assert_eq!(warnings(Some(1_850), |_| {}), "");
    assert_eq!(warnings(None, |forge| pause(forge, 1, &[(50, 1_900)])), "");
    let killed =
        warnings(Some(1_850), |forge| forge.fault(1_800, FaultKind::ClientKill, Target::Client(1), None));
    assert!(killed.contains("before the tool killed it"), "{killed}");
}

#[test]
fn failed_injection_is_not_counted_as_a_fault() {
    let mut forge = Forge::new(1);
    let id = forge.events.len() as u64;
    pause_node(&mut forge, 100);
    forge.run(1, RunEvent::Failed { id, why: "refused".to_owned() });

    assert_eq!(forge.verdict().figures.faults, []);
}

#[test]
fn delay_does_not_excuse_long_late_work() {
    let mut delayed = hold(0, 100, &[(101, 99)], None);
    delayed.delayed(130 * MILLI, 130 * MILLI);
    delayed.leave(400 * MILLI);

    let forge = reported(&[delayed, hold(1, 210, &[(211, 99)], Some(290))], |forge| pause_node(forge, 500));
    assert_outcome(&forge, Outcome::Inconclusive, "the work outlasts the lock's validity");
}

#[test]
fn failed_pause_excuses_only_if_it_took_effect() {
    for (valid, unexcused) in [(&[][..], Outcome::Failed), (&[(101, 99)], Outcome::Inconclusive)] {
        for (took_effect, outcome) in [(false, unexcused), (true, Outcome::Passed)] {
            let forge = reported(&[hold(0, 100, valid, Some(700)), hold(1, 400, &[], Some(450))], |forge| {
                pause_node(forge, 800);

                let id = forge.unseen_fault(150, FaultKind::ClientPause, Target::Client(0), Some(500));
                if took_effect {
                    forge.run(160, RunEvent::TookEffect { id });
                }
                forge.run(490, RunEvent::Failed { id, why: "refused".to_owned() });
            });

            assert_outcome(&forge, outcome, "");
        }
    }
}

#[test]
fn lock_that_sticks_early_is_not_called_periodic() {
    let holds = [hold(0, 10, &[], Some(20)), hold(1, 30, &[], None)];

    for (count, is_refused) in [(1, true), (2, false)] {
        let mut forge = reported(&holds[..count], |forge| pause_node(forge, 100));
        forge.run(100, RunEvent::FaultsRepaired);
        program(&mut forge).is_lock_stuck = is_refused;

        assert_outcome(&forge, Outcome::Inconclusive, "check that its key expires");
    }
}

#[test]
fn advised_length_leaves_no_fault_out() {
    let mut forge = long_work(0, 0, |_| {});
    forge.run.min_handovers = 30;
    forge.run.complete_length_millis = 180_000;
    assert_outcome(&forge, Outcome::Inconclusive, "use --for 180s");

    forge.run.interrupted_after_millis = Some(20_000);
    assert_outcome(&forge, Outcome::Inconclusive, "let the run finish");
}

#[test]
fn growing_ttl_fails_on_any_machine() {
    let mut leader = hold(0, 100, &[], Some(900));
    leader.ttl_grew(500 * MILLI, Duration::from_secs(30));

    let mut forge = reported(&[leader], |forge| starve(forge, 40));
    program(&mut forge).recovery_timeout_millis = 1_000;
    assert!(forge.assert_breaks(Rule::Liveness).contains("kept raising the TTL of job"));
}
