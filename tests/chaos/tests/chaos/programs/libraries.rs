//! The tool tells safe clients from unsafe ones. The clients are those of the manual.

use std::path::Path;

use redlock_testkit::python;

use super::run::{Run, built, status};

// Each run ends as soon as it has its evidence, so only a very busy machine needs the whole time.
const KILLED_MINORITY: &str =
    "--for 2m --nodes 3 --clients 2 --ttl 4s --faults kill --scope minority --until-handovers 5";
const EMPTY_MAJORITY: &str = "--for 2m --nodes 3 --clients 2 --faults amnesia --ttl 4s";

fn redlock_py(options: &str) -> Run {
    let python = python::interpreter(Path::new(env!("CARGO_TARGET_TMPDIR"))).unwrap();
    let client = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/client.py");
    Run::start(options, &[python.to_str().unwrap(), client], &[])
}

fn redlock_run(options: &str) -> Run {
    built("redlock");
    Run::start(options, &[concat!(env!("CARGO_MANIFEST_DIR"), "/examples/client.sh")], &[])
}

#[test]
#[ignore = "second tier: depends on chance"]
fn missing_lock_fails_with_an_escaped_name() {
    let program = ["redlock-chaos", "hold", "<img/src=x>", "--", "sleep", "0.3"];
    let mut run = Run::start("--nodes 1 --fail-fast", &program, &[]);
    assert_eq!(status(&run.expect(1, "failed"), "mutual_exclusion"), "failed");
    let report = run.read("report.html");
    assert!(report.contains("two holders of &lt;img/src=x&gt;") && !report.contains("<img"));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn two_leaders_that_never_leave_fail() {
    let program = ["redlock-chaos", "hold", "job", "--", "sleep", "600"];
    let result = Run::start("--nodes 1 --faults reset --fail-fast", &program, &[]).expect(1, "failed");
    assert_eq!(status(&result, "mutual_exclusion"), "failed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn readers_that_overlap_are_no_violation() {
    let program = ["redlock-chaos", "hold", "--shared", "job", "--", "sleep", "600"];
    let result = Run::start("--nodes 1 --for 0s --ttl 200ms", &program, &[]).expect(2, "inconclusive");
    assert!(result["holds"].as_u64() > Some(0));
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_py_passes_with_a_killed_minority() {
    let result = redlock_py(KILLED_MINORITY).expect(0, "passed");
    assert_eq!(status(&result, "token_order"), "not_exercised");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_py_fails_when_a_majority_restarts_empty() {
    let mut run = redlock_py(&format!("{EMPTY_MAJORITY} --fail-fast"));
    assert_eq!(status(&run.expect(1, "failed"), "mutual_exclusion"), "failed");
    assert!(run.read("stderr").contains("(granted job)"), "the faults hit nodes that granted the lock");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_run_passes_with_a_killed_minority() {
    assert_eq!(status(&redlock_run(KILLED_MINORITY).expect(0, "passed"), "token_order"), "passed");
}

#[test]
#[ignore = "second tier: depends on chance"]
fn redlock_run_passes_when_a_majority_restarts_empty() {
    let result = redlock_run(&format!("{EMPTY_MAJORITY} --until-handovers 5")).expect(0, "passed");
    assert_eq!(status(&result, "token_order"), "passed");
    assert!(result["faults"]["amnesia"].as_u64() >= Some(2));
}

/// The counterpart of the test above: the same faults expose an unsafe lock that reports only
/// through `hold`.
#[test]
#[ignore = "second tier: depends on chance"]
fn plain_shell_lock_fails_after_an_empty_restart() {
    let script = r#"
        redis() { (use_node; echo "$*" >&4; read -r reply <&4; [[ $reply == [+:]* ]]); }
        while sleep 0.1; do
            redis SET job 1 NX PX "$CHAOS_TTL_MS" && redlock-chaos hold job -- true && redis DEL job
        done"#;
    let result =
        Run::script("--for 2m --clients 2 --faults amnesia --ttl 4s --fail-fast", script).expect(1, "failed");
    assert_eq!(status(&result, "mutual_exclusion"), "failed");
}

#[test]
fn the_manual_shows_the_clients_that_are_tested() {
    let manual = include_str!("../../../../../docs/chaos.md");
    assert!(manual.contains(include_str!("../../../examples/client.sh")));
    let python = include_str!("../../../examples/client.py");
    assert!(
        manual
            .contains(&python[python.find("host, port").unwrap()..python.find("\n\n# redlock-py").unwrap()])
    );
}
