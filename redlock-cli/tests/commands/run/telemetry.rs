//! The file of metrics, and the log.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use rustix::process::Signal;
use serde_json::Value;

use crate::processes::hold;
use crate::support::{Process, Sandbox, eventually, finish, fleet, on, wrapped};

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
        format!("redlock_acquire_rounds_bucket{{{lock},le=\"1\"}} 3"),
        format!("redlock_losses_total{{{lock},reason=\"expired\"}} 0"),
        format!("redlock_releases_total{{{lock},outcome=\"confirmed\"}} 3"),
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing: {text}");
    }
    assert!(text.contains("redlock_acquire_wait_seconds_bucket{"), "{text}");
    let mut gauges = text.lines().filter(|line| line.ends_with(" gauge"));
    assert!(gauges.all(|line| line.starts_with("# TYPE redlock_job_")), "{text}");

    let mut running = Process::start(run(&["-c", "echo held; exec sleep 1000"]));
    assert_eq!(running.line(), "held");
    eventually("the gauges of a running command are there", || {
        fs::read_to_string(&file).unwrap().contains("redlock_file_timestamp_seconds gauge\n")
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
    assert_eq!(event("round has ended")["target"], "redlock::round");
    assert_eq!(event("node is down")["node"], fleet.server(0).address());

    let held = ["run", "--ttl", "6", "--log", "text", "q\" reason=\"x", "-c", "echo held; exec sleep 1000"];
    let mut holder = Process::start(on(&fleet, &held));
    assert_eq!(holder.line(), "held");
    fleet.server(1).kill();
    // A lock name cannot inject a log field.
    let ran = holder.finish().reports(r#"lock="q\" reason=\"x""#);
    ran.reports("WARN redlock::node: node is down node=\"");
}

#[test]
fn summed_quantiles_and_damaged_files_are_replaced() {
    let sandbox = Sandbox::new();
    let summary = "# HELP redlock_acquire_rounds Rounds\n# TYPE redlock_acquire_rounds summary\n\
                   redlock_acquire_rounds{lock=\"a\",quantile=\"0.5\"} 5\nredlock_acquire_rounds_count{lock=\"a\"} 5\n";
    for old in [summary, &summary[..summary.len() - 9], "\0\0\0"] {
        let file = sandbox.write("a.prom", old);
        finish(sandbox.run(&["--metrics-file", "a.prom", "a", "true"])).exits(0);
        let text = fs::read_to_string(file).unwrap();
        assert!(!text.contains("quantile") && text.contains("rounds_count{lock=\"a\"} 1\n"), "{text}");
    }
}

#[test]
fn metrics_are_readable_under_any_umask() {
    let sandbox = Sandbox::new();
    let run = sandbox.run(&["--metrics-file", "a.prom", "a", "true"]);
    finish(wrapped(&["sh", "-c", "umask 077; exec \"$@\"", "sh"], &run)).exits(0);
    assert_eq!(fs::metadata(sandbox.path("a.prom")).unwrap().permissions().mode() & 0o777, 0o644);
}

#[test]
#[cfg(target_os = "linux")] // It needs a private mount.
fn broken_disk_of_metrics_stops_no_job_in_pid_namespace() {
    let sandbox = Sandbox::new();
    let run = sandbox.run(&["--metrics-file", "disk/a.prom", "a", "echo", "ran"]);
    let after = |fault: &str| {
        let script = format!(
            "mkdir -p disk; mount -t tmpfs -o size=256k none disk; \"$@\" >/dev/null; {fault}; \"$@\""
        );
        finish(wrapped(&["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", &script, "sh"], &run))
    };
    let ran =
        after("cat /dev/zero >disk/log 2>/dev/null").exits(0).prints("ran").reports("free up disk space");
    assert_eq!(ran.stderr.lines().count(), 1, "{ran}");
    after("mount -o remount,bind,ro disk").exits(0).prints("ran").reports("metrics were not written");
    after("rm disk/*; mount -o remount,bind,ro disk").exits(78).reports("ReadWritePaths");
    finish(sandbox.run(&["--metrics-file", "missing/a.prom", "a", "true"])).exits(78);
}

#[test]
fn skipped_run_is_logged() {
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);
    let ran = finish(sandbox.run(&["--log", "text", "-n", "a", "true"])).exits(1);
    ran.reports("the command is skipped: a is held by");
    let mut daily = sandbox.run(&["--log", "json", "--once-per", "1h", "b", "true"]);
    finish(&mut daily).exits(0);
    finish(daily).exits(1).reports("the command is skipped: ").reports("due");
}

#[test]
fn run_without_nodes_counts_as_unavailable() {
    let fleet = fleet(1);
    let sandbox = Sandbox::new();
    let file = sandbox.path("a.prom");
    fleet.server(0).kill();

    finish(on(&fleet, &["run", "--metrics-file", file.to_str().unwrap(), "a", "true"])).exits(69);

    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains("redlock_acquire_seconds_count{lock=\"a\",outcome=\"unavailable\"} 1\n"), "{text}");
    assert!(!text.contains("# HELP redlock_acquire_seconds \n"), "{text}");
}

/// The exit code and the time of the last success in the file `a.prom`.
fn job_result(sandbox: &Sandbox) -> [Option<f64>; 2] {
    let text = fs::read_to_string(sandbox.path("a.prom")).unwrap();
    ["exit_code", "last_success_timestamp_seconds"].map(|name| {
        let series = format!("redlock_job_{name}{{lock=\"a\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
    })
}

#[test]
fn failure_sets_the_exit_code_and_keeps_the_last_success() {
    let sandbox = Sandbox::new();
    let run = |words: &[&str]| finish(sandbox.run(&[&["--metrics-file", "a.prom"], words].concat()));

    run(&["a", "-c", "exit 3"]).exits(3);
    assert_eq!(job_result(&sandbox), [Some(3.0), Some(0.0)]);

    let before = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    run(&["a", "true"]).exits(0);
    let [code, succeeded] = job_result(&sandbox);
    assert!(code == Some(0.0) && succeeded >= Some(before), "{code:?}, {succeeded:?}");

    for (words, code) in [
        (&["a", "false"][..], 1),
        (&["a", "./missing"], 127),
        (&["--max-time", "0.1", "a", "-c", "trap 'exit 0' TERM; sleep 1000 & wait"], 124),
        (&["--takeover-delay", "400d", "a", "true"], 78),
    ] {
        run(words).exits(code);
        assert_eq!(job_result(&sandbox), [Some(code.into()), succeeded], "{words:?}");
    }

    run(&["a", "true"]).exits(0);
    assert!(job_result(&sandbox)[1] > succeeded);
}

#[test]
fn skipped_run_leaves_the_result_as_it_is() {
    let sandbox = Sandbox::new();
    let job = |words: &[&str]| sandbox.run(&[&["--metrics-file", "a.prom", "-E", "0"], words].concat());

    let mut holder = hold(&sandbox);
    finish(job(&["-n", "a", "true"])).exits(0);
    assert_eq!(job_result(&sandbox), [None, None]);
    holder.close_stdin();
    holder.finish().exits(0);

    finish(job(&["a", "true"])).exits(0);
    finish(job(&["--once-per", "1h", "a", "false"])).exits(1);
    let failed = job_result(&sandbox);

    finish(job(&["--once-per", "1h", "a", "true"])).exits(0);
    assert_eq!(job_result(&sandbox), failed, "it was not due");

    let _holder = hold(&sandbox);
    let waiter = Process::start(job(&["-v", "a", "true"]));
    waiter.wait_for_stderr("waits: ");
    assert_eq!(job_result(&sandbox), failed, "it waits");
    waiter.signal(Signal::TERM);
    waiter.finish().exits(143);
    assert_eq!(job_result(&sandbox), failed, "its wait was interrupted");
}
