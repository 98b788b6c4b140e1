//! The faults outlast the locks of a program, or a pass names the options to change. Forged times
//! are milliseconds.

use redlock_chaos::fault::FaultKind::{self, ClientKill, ClientPause, Delay, LateGrant, Partition, Pause};
use redlock_chaos::history::Target::{self, Client, Node, Way};
use redlock_chaos::oracle::Outcome;
use serde_json::Value;

use super::rules::{hold, program, reported};
use super::run::{Run, status};
use crate::oracle::forge::Forge;
use crate::report::page;

/// A run with a TTL of 100, whose faults begin while client 0 holds the lock.
fn forged(validity: u64, faults: &[(FaultKind, Target, u64)]) -> Forge {
    let mut forge = reported(&[hold(0, 100, &[(101, validity)], Some(150))], |forge| {
        for &(kind, target, length) in faults {
            forge.run.faults.push(kind.to_string());
            forge.fault(110, kind, target, Some(110 + length));
        }
    });

    program(&mut forge).reports_validity = true;
    program(&mut forge).max_validity_millis = validity;
    forge
}

#[track_caller]
fn assert_caveat(forge: &Forge, end: &str) {
    let verdict = forge.verdict();

    assert_eq!(verdict.outcome(), Outcome::Passed);
    assert!(verdict.reason().ends_with(end), "{}", verdict.reason());
    assert!(page(forge).contains(end));
}

#[test]
fn longer_validity_names_each_option_that_must_grow() {
    let mut forge = forged(9_890, &[(ClientPause, Client(0), 250)]);
    assert_caveat(&forge, "use --ttl 10s --max-ttl 10s");

    forge.run.max_ttl_millis = 30_000;
    assert_caveat(&forge, "use --ttl 10s");

    program(&mut forge).once_per_millis = Some(4_000);
    assert_caveat(&forge, "--once-per 20s, and give the job that period");
}

#[test]
fn endless_validity_gets_a_caveat() {
    assert!(forged(u64::MAX, &[(Pause, Node(0), 50)]).verdict().reason().contains("--ttl"));
}

#[test]
fn short_faults_name_the_option_for_more() {
    assert_caveat(&forged(99, &[(Pause, Node(0), 50)]), "add --faults client-pause");

    let mut forge = forged(99, &[(ClientPause, Client(0), 50)]);
    assert_caveat(&forge, "without --for");

    program(&mut forge).until_handovers = Some(1);
    assert_caveat(&forge, "without --for and --until-handovers");
}

#[test]
fn unknown_validity_names_the_assumed_ttl() {
    let mut forge = reported(&[hold(0, 100, &[], Some(150))], |_| {});
    forge.fault(110, Pause, Node(0), Some(300));
    assert_caveat(&forge, "locks with a TTL above --ttl 100ms");
}

#[test]
fn only_a_long_fault_of_a_holder_tests_expiry() {
    for (faults, is_tested) in [
        (&[(ClientPause, Client(0), 99)][..], true),
        (&[(ClientPause, Client(0), 98)], false),
        (&[(ClientPause, Client(1), 200)], false),
        (&[(LateGrant, Client(1), 200)], true),
        (&[(ClientKill, Client(0), 200), (Delay, Client(0), 200)], false),
        (&[(Pause, Node(0), 200), (Pause, Node(1), 50)], false),
        (&[(Pause, Node(0), 200), (Partition, Way { client: 0, node: 1 }, 200)], true),
        (&[(Pause, Node(0), 200), (Partition, Way { client: 1, node: 1 }, 200)], false),
    ] {
        let untested = forged(99, faults).verdict().untested.unwrap();
        assert_eq!(!untested.contains("lock expiry"), is_tested, "{faults:?}");
    }
}

/// Starts a client with a fixed TTL of 3 s, whatever the tool asks for.
fn start(options: &str, variant: &str) -> Run {
    Run::variant(&format!("--nodes 1 --clients 2 --min-handovers 0 --fail-fast {options}"), variant, 3_000)
}

/// The options at the end of the caveat of a pass.
fn advised_options(mut run: Run) -> String {
    let result = run.expect(0, "passed");
    let untested = result["untested"].as_str().unwrap();
    let options = &untested[untested.find("--").unwrap()..];

    assert!(run.read("report.html").contains(options));
    options.to_owned()
}

#[track_caller]
fn assert_expiry_tested(mut run: Run) -> Value {
    let result = run.expect(0, "passed");
    assert!(!result["reason"].as_str().unwrap().contains("lock expiry"));
    result
}

#[test]
#[ignore = "second tier: depends on chance"]
fn advised_ttl_finds_the_bug_that_short_faults_miss() {
    let advice = advised_options(start("--faults stall --ttl 200ms --for 3s", "validity-from-reply"));

    let result = start(&format!("--faults stall {advice}"), "validity-from-reply").expect(1, "failed");
    assert_eq!(status(&result, "mutual_exclusion"), "failed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn advised_fault_tests_expiry() {
    let options = "--faults delay --for 30s";
    let advice = advised_options(start(options, "correct-leader"));

    assert_expiry_tested(start(&format!("{options} {advice}"), "correct-leader"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn advised_length_tests_expiry() {
    let options = "--faults client-pause --ttl 3s";
    let result = start(&format!("{options} --for 2s"), "correct-leader").expect(0, "passed");
    assert!(result["untested"].as_str().unwrap().ends_with("without --for"));

    assert_expiry_tested(start(options, "correct-leader"));
}

#[test]
#[ignore = "second tier: needs real time"]
fn faults_grow_to_the_reported_validity() {
    let result = assert_expiry_tested(start("--faults late-grant --for 12s", "correct-job"));

    assert!(result["command"].as_str().unwrap().contains("--ttl 3s"));
    assert!(result["warnings"].to_string().contains("sized as with --ttl 3s"));
}
