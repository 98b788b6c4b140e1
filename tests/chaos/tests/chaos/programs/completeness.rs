//! A run tests every fault, or its verdict names those that it has left out.

use redlock_chaos::fault::FaultKind;
use redlock_chaos::history::{Omission, OmissionReason, Target};
use redlock_chaos::oracle::Outcome;
use rustix::process::Signal;
use serde_json::json;

use super::rules::{hold, program, reported};
use super::run::{Run, status};
use crate::oracle::forge::Forge;
use crate::report::page;

/// A run with one handover, which lacks `late-release`.
fn incomplete(reason: OmissionReason) -> Forge {
    let mut forge = reported(&[hold(0, 10, &[], Some(20)), hold(1, 30, &[], Some(40))], |_| {});
    forge.fault(0, FaultKind::Pause, Target::Node(0), Some(100));
    forge.run.omissions = vec![Omission { fault: "late-release".to_owned(), reason }];
    forge.run.complete_length_millis = 180_000;
    program(&mut forge).is_ttl_fitted = true;
    forge
}

#[test]
fn short_run_keeps_its_outcome_and_advises_one_length() {
    for (min_handovers, outcome) in [(1, Outcome::Passed), (20, Outcome::Inconclusive)] {
        let mut forge = incomplete(OmissionReason::NoTime);
        forge.run.min_handovers = min_handovers;
        assert_eq!(forge.verdict().outcome(), outcome);
        assert!(forge.verdict().reason().starts_with("1 fault was left out; "));

        let page = page(&forge);
        assert!(page.split_once("</header>").unwrap().0.contains("1 fault was left out"));
        assert!(page.contains("late-release (the run was too short)"));
        assert!(page.contains("without --for, which takes about 3m") && !page.contains("--for "));
    }
}

#[test]
fn missing_cut_off_is_named_first() {
    let mut forge = incomplete(OmissionReason::NotReached);
    forge.run.omissions[0].fault = "cut-off".to_owned();

    assert!(
        forge.verdict().reason().starts_with("1 fault was left out, so a cut-off holder went untested; ")
    );
}

#[test]
fn inapplicable_fault_is_not_left_out() {
    assert_eq!(incomplete(OmissionReason::NoRelease).verdict().left_out, []);
}

#[test]
fn terminated_run_does_not_pass() {
    let mut run =
        Run::variant("--nodes 1 --clients 1 --faults client-kill --min-handovers 0", "correct-job", 2_000);
    run.wait_for_faults("client-kill", 2);

    run.signal(Signal::TERM);
    run.expect_reason("inconclusive", "SIGTERM or SIGHUP ended the run");
}

#[test]
fn loss_of_all_nodes_finds_work_without_a_lock() {
    let mut run = Run::variant(
        "--nodes 3 --ttl 10s --faults partition --min-handovers 0 --fail-fast",
        "fails-open",
        10_000,
    );
    assert_eq!(status(&run.expect(1, "failed"), "mutual_exclusion"), "failed");

    let log = run.read("stderr");
    assert!(log.contains("with a TTL of 10s should take about") && log.contains("testing quorum-loss"));
    assert!(log.contains("violation: two holders of job"));
    assert!(!log.contains("waiting for the clients to recover"));
}

#[test]
#[ignore = "second tier: needs real time"]
fn given_length_begins_with_the_short_faults() {
    let options = "--nodes 3 --ttl 10s --for 15s --min-handovers 1";
    let result = Run::variant(options, "correct-job", 10_000).expect(0, "passed");

    assert_eq!(result["faults"]["pause"], 1);
    assert_eq!(result["faults"]["kill"], 1);
    assert!(
        result["left_out"].as_array().unwrap().contains(&json!({ "fault": "split", "reason": "no_time" }))
    );
    assert!(result["advice"].as_str().unwrap().starts_with("run without --for"));
    assert!(result["duration_seconds"].as_f64() < Some(30.0));
}

#[test]
#[ignore = "second tier: needs real time"]
fn default_length_leaves_nothing_out() {
    let result = Run::variant("--nodes 3", "correct-job", 3_000).expect(0, "passed");

    assert_eq!(result["left_out"], json!([]));
    assert_eq!(result["not_injected"], json!([]));
}

#[test]
#[ignore = "second tier: needs real time"]
fn run_without_progress_ends() {
    let options = "--nodes 1 --ttl 3s --timeout 5s --faults client-stop,client-kill,client-pause";
    let result = Run::variant(options, "ttl-in-seconds", 3_000).expect(1, "failed");

    assert_eq!(status(&result, "liveness"), "failed");
    assert_eq!(result["left_out"][0]["reason"], "no_progress");
}
