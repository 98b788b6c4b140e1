//! A run that shows nothing exits with 2, and says why.

use redlock_testkit::support::eventually;
use rustix::process::Signal;

use super::run::{Run, built};

const HOLDS: &str = "while report enter job-$CHAOS_CLIENT; do sleep 0.1; report leave; done";

#[test]
#[ignore = "second tier: needs real time"]
fn failed_start_is_an_error_with_the_output() {
    Run::start("--nodes 1", &["./missing"], &[]).expect_reason("error", "cannot start ./missing");
    Run::script("", "echo no database; exit 3").expect_reason("error", "code 3. Its output:\n  no database");
    Run::script("--check true", "exit 0").expect_reason("error", "keeps exiting");
    Run::script("--timeout 200ms", "sleep 600").expect_reason("error", "no hold within 200ms");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_missing_script_gets_no_advice_on_containers() {
    let result = Run::script("", "echo cannot open file nope.py; exit 2").expect(2, "error");
    assert!(result["reason"].as_str().unwrap().ends_with("cannot open file nope.py"));
}

#[test]
#[ignore = "second tier: needs real time"]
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
#[ignore = "second tier: needs real time"]
fn clients_that_never_compete_are_inconclusive() {
    let mut run =
        Run::script("--for 2s --clients 1 --ttl 1s --faults client-pause", &format!("use_node; {HOLDS}"));
    run.expect_reason("inconclusive", "expected at least 20; a single client has no competitor");
    assert!(run.read("report.html").contains("<h1>Inconclusive</h1>"));
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_program_that_ignores_the_nodes_is_inconclusive() {
    Run::script("--for 0s --min-handovers 0", HOLDS).expect_reason("inconclusive", "never connected");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_check_that_cannot_run_is_no_violation() {
    let script = format!("use_node; {HOLDS}");
    Run::script("--for 0s --check ./missing", &script).expect_reason("error", "could not be started");
    Run::script("--for 0s --check 'sleep 600' --check-timeout 100ms", &script)
        .expect_reason("error", "did not finish");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_hold_whose_command_is_missing_is_an_error() {
    let program = ["redlock-chaos", "hold", "job", "--", "./missing"];
    Run::start("--nodes 1", &program, &[]).expect_reason("error", "cannot start ./missing");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_leader_that_keeps_its_lock_violates_no_liveness() {
    let options = "--clients 1 --for 1s --ttl 500ms --faults reset";
    Run::script(options, "use_node; report enter job; sleep 600").expect(2, "inconclusive");
}

#[test]
#[ignore = "second tier: needs real time"]
fn unused_nodes_cause_an_early_warning() {
    let mut run = Run::script("--for 10m", HOLDS);
    eventually("the faults begin", || run.read("stderr").contains("injecting faults"));
    assert!(run.read("stderr").contains("warning: the program reports holds, but has not connected"));
    run.signal(Signal::INT);
    run.expect_reason("inconclusive", "interrupted after");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_program_that_only_pings_does_not_pass_its_check() {
    let script = r"while sleep 0.1; do use_node; printf '*1\r\n$4\r\nPING\r\n' >&4; done";
    let mut run = Run::script("--for 10m --ttl 200ms --faults client-pause --check true", script);
    run.wait_for_faults("client-pause", 3);
    run.signal(Signal::INT);
    let result = run.expect(2, "inconclusive");
    let reason = result["reason"].as_str().unwrap();
    assert!(reason.contains("had no visible effect"), "{reason}");
}

#[test]
#[ignore = "second tier: needs real time"]
fn a_signal_ends_the_check() {
    let options = "--for 0s --check 'echo yes >checking; sleep 600'";
    let mut run = Run::script(options, &format!("use_node; {HOLDS}"));
    eventually("the check runs", || !run.read("checking").is_empty());
    run.signal(Signal::TERM);
    run.expect_reason("inconclusive", "the data check did not finish");
}

#[test]
fn crash_gets_no_advice_on_containers() {
    let result = Run::script("--clients 1", "ulimit -c 0; kill -SEGV $$").expect(2, "error");
    assert!(result["reason"].as_str().unwrap().ends_with("code 139 (signal 11), and printed nothing."));
}

#[test]
fn advised_flag_starts_a_client_with_its_own_ttl() {
    built("redlock");
    for setting in ["--ttl 10s", "--max-ttl 30s"] {
        let command = format!("redlock run {setting} job -- redlock-chaos hold job -- true");
        let program: Vec<_> = command.split(' ').collect();
        let options = "--nodes 1 --clients 1 --for 0s";

        let refused = Run::start(options, &program, &[]).expect(2, "error")["reason"].to_string();
        assert!(refused.contains(&format!("add {setting} before")) && !refused.contains("redlock init"));

        let started = Run::start(&format!("{options} {setting}"), &program, &[]).expect(2, "inconclusive");
        assert!(started["holds"].as_u64() > Some(0));
    }
}
