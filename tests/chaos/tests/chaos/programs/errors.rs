//! A run that shows nothing exits with 2, and says why.

use super::run::Run;

const HOLDS: &str = "while report enter job-$CHAOS_CLIENT; do sleep 0.1; report leave; done";

#[test]
fn a_program_that_does_not_run_is_an_error_with_its_output() {
    Run::start("--nodes 1", &["./missing"], &[]).expect_reason("error", "cannot start ./missing");
    Run::script("", "echo no database; exit 3").expect_reason("error", "code 3. Its output:\n  no database");
    Run::script("--check true", "exit 0").expect_reason("error", "keeps exiting");
    Run::script("--timeout 200ms", "sleep 600").expect_reason("error", "no hold within 200ms");
}

#[test]
fn a_malformed_or_endless_report_is_an_error() {
    for (script, expected) in [
        ("report hello", "client 0 reported \"hello\": expected `enter NAME [TOKEN]`"),
        ("report leave", "expected `enter` first"),
        ("report enter a; report enter b", "expected `leave` first"),
        ("cat <<<$'enter a\\nleave' >&3", "wait for `ok`"),
        ("cat /dev/zero >&3", "expected a line break within 1024 bytes"),
    ] {
        Run::script("--clients 1", &format!("{script}; sleep 600")).expect_reason("error", expected);
    }
}

#[test]
fn clients_that_never_compete_are_inconclusive() {
    let mut run = Run::script("--for 1s --faults reset", &format!("use_node; {HOLDS}"));
    run.expect_reason("inconclusive", "0 handovers under faults, expected at least 20");
    assert!(run.read("report.html").contains("<h1>Inconclusive</h1>"));
}

#[test]
fn a_program_that_ignores_the_nodes_is_inconclusive() {
    Run::script("--for 0s --min-handovers 0", HOLDS).expect_reason("inconclusive", "never connected");
}

#[test]
fn a_check_that_cannot_run_is_no_violation() {
    let script = format!("use_node; {HOLDS}");
    Run::script("--for 0s --check ./missing", &script).expect_reason("error", "could not be started");
    Run::script("--for 0s --check 'sleep 600' --check-timeout 100ms", &script)
        .expect_reason("error", "did not finish");
}

#[test]
fn a_hold_whose_command_is_missing_is_an_error() {
    let program = ["redlock-chaos", "hold", "job", "--", "./missing"];
    Run::start("--nodes 1", &program, &[]).expect_reason("error", "cannot start ./missing");
}

#[test]
fn a_leader_that_keeps_its_lock_violates_no_liveness() {
    let options = "--clients 1 --for 1s --ttl 500ms --faults reset";
    Run::script(options, "use_node; report enter job; sleep 600").expect(2, "inconclusive");
}
