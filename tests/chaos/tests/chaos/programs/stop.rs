//! A graceful stop finds a lock that is released too early, and passes programs that stop
//! correctly.

use super::run::{CLIENT, Run, built, status};

const OPTIONS: &str = "--nodes 1 --faults client-stop --for 3m --fail-fast";

#[track_caller]
fn assert_passes(script: &str) -> serde_json::Value {
    built("redlock");
    let options = format!("{OPTIONS} --until-handovers 3");

    let result = Run::start(&options, &["sh", "-c", script], &[("CLIENT", CLIENT)]).expect(0, "passed");
    assert!(result["faults"]["client-stop"].as_u64() > Some(0));
    result
}

#[test]
fn release_on_sigterm_fails() {
    let result = Run::variant(OPTIONS, "release-on-term", 2_000).expect(1, "failed");
    assert_eq!(status(&result, "mutual_exclusion"), "failed");
}

#[test]
#[ignore = "second tier: needs real time"]
fn programs_that_die_finish_or_ignore_it_pass() {
    assert_passes(r#"exec python3 "$CLIENT" correct-job"#);
    assert_passes(r#"exec python3 "$CLIENT" correct-graceful"#);
    assert_passes(r#"trap '' TERM; exec python3 "$CLIENT" correct-job"#);
}

#[test]
#[ignore = "second tier: needs real time"]
fn run_and_elect_pass() {
    assert_passes("exec redlock run job -- redlock-chaos hold job -- sleep 0.2");
    assert_passes("exec redlock elect job -- redlock-chaos hold job -- sleep 1000");
}

#[test]
#[ignore = "second tier: needs real time"]
fn shell_wrapper_causes_no_false_alarm() {
    let result = assert_passes("redlock elect job -- redlock-chaos hold job -- sleep 1000; echo done");

    // Nearly every stop of a leader gives a handover.
    assert!(result["faults"]["client-stop"].as_u64() <= Some(6), "{result}");
}
