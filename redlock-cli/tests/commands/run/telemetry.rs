//! The file of metrics, and the log.

use std::fs;

use serde_json::Value;

use crate::support::{Process, Sandbox, eventually, finish, fleet, on};

#[test]
fn metrics_of_all_runs_add_up_in_one_file() {
    let sandbox = Sandbox::new();
    let file = sandbox.path("nightly.prom");
    let run = |command: &[&str]| {
        let options = ["--metrics-file", file.to_str().unwrap(), "nightly \"x\""];
        sandbox.run(&[&options[..], command].concat())
    };
    for _ in 0..3 {
        finish(run(&["true"])).exits(0);
    }
    let text = fs::read_to_string(&file).unwrap();
    let lock = r#"lock="nightly \"x\"""#;
    for line in [
        format!("redlock_acquire_seconds_count{{{lock},outcome=\"acquired\"}} 3"),
        format!("redlock_acquire_seconds_count{{{lock},outcome=\"unavailable\"}} 0"),
        format!("redlock_losses_total{{{lock},reason=\"expired\"}} 0"),
        format!("redlock_releases_total{{{lock},outcome=\"confirmed\"}} 3"),
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing: {text}");
    }
    assert!(text.contains("redlock_acquire_wait_seconds_bucket{") && !text.contains(" gauge"), "{text}");

    let mut running = Process::start(run(&["-c", "echo held; exec sleep 1000"]));
    assert_eq!(running.line(), "held");
    eventually("the gauges of a running command are there", || {
        fs::read_to_string(&file).unwrap().contains(" gauge\n")
    });
    let timestamp = || {
        let (text, series) =
            (fs::read_to_string(&file).unwrap(), format!("redlock_file_timestamp_seconds{{{lock}}} "));
        text.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse::<f64>().unwrap()
    };
    let first = timestamp();
    eventually("the timestamp advances", || timestamp() > first);

    let other = sandbox.write("other", "root:x:0:0\n");
    finish(sandbox.run(&["--metrics-file", "other", "a", "true"])).exits(78);
    assert_eq!(fs::read_to_string(other).unwrap(), "root:x:0:0\n");
}

#[test]
fn text_and_json_logs_include_command_messages() {
    let fleet = fleet(3);
    fleet.server(0).kill();
    let ran = finish(on(&fleet, &["run", "-v", "--log", "json", "a", "true"])).exits(0);
    let events: Vec<Value> = ran.stderr.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let event = |text: &str| {
        let found = events.iter().find(|event| event["message"].as_str().unwrap().contains(text));
        found.unwrap_or_else(|| panic!("{text} is missing: {ran}"))
    };
    assert_eq!(event("released")["target"], "redlock::command");
    event("is held, fencing token");
    assert_eq!(event("node is down")["node"], fleet.server(0).address());

    let held = ["run", "--log", "text", "q\" reason=\"x", "-c", "echo held; exec sleep 1000"];
    let mut holder = Process::start(on(&fleet, &held));
    assert_eq!(holder.line(), "held");
    fleet.server(1).kill();
    // A lock name cannot inject a log field.
    let ran = holder.finish().reports(r#"lock="q\" reason=\"x""#);
    ran.reports("WARN redlock::node: node is down node=\"");
}
