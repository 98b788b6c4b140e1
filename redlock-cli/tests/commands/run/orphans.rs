//! Processes that a command leaves running.

use std::process::Command;

use rustix::process::Signal;

use crate::processes::{is_alive, send};
use crate::support::{Process, Sandbox, finish};

#[test]
#[cfg(linux_side)] // Only a subreaper finds a daemon.
fn remaining_processes_are_named_and_ended_before_the_release() {
    let sandbox = Sandbox::new();
    // A daemon in a session of its own, without a parent or an open file, that ignores SIGTERM.
    let daemon = "trap \"\" TERM; (while :; do sleep 1000; done) & echo $! > daemon";
    let polite = "trap 'echo told; exit' TERM; echo ready; while :; do sleep 0.1; done";
    let script =
        format!("setsid bash -c '{daemon}' < /dev/null > /dev/null 2>&1; cat daemon; ({polite}) & read go");

    let mut command = Process::start(sandbox.run(&["--grace", "3", "a", "bash", "-c", &script]));
    let daemon = command.number();
    assert_eq!(command.line(), "ready");

    command.say("go");
    command
        .finish()
        .exits(137)
        .prints("told\n")
        .reports("left processes running: bash (pid ")
        .reports("--close");
    assert!(!is_alive(daemon));
    assert!(sandbox.is_free("a"));
}

#[test]
fn remaining_processes_get_the_grace_period() {
    let sandbox = Sandbox::new();
    // `exec > >(tee log)` leaves such a process.
    let script = "(read wait < fifo; echo written > log) & (echo go > fifo) & exit 4";
    Command::new("mkfifo").arg(sandbox.path("fifo")).status().unwrap();
    let ran = finish(sandbox.run(&["--ttl", "30", "--grace", "12", "a", "bash", "-c", script])).exits(4);
    assert_eq!(ran.stderr, "");
    assert_eq!(std::fs::read_to_string(sandbox.path("log")).unwrap(), "written\n");
}

#[test]
fn close_frees_the_lock_and_spares_the_service() {
    let sandbox = Sandbox::new();
    let mut command =
        Process::start(sandbox.run(&["-o", "a", "-c", "nohup sleep 1000 >/dev/null 2>&1 & echo $!"]));
    let service = command.number();
    assert_eq!(command.finish().exits(0).stderr, "");
    assert!(sandbox.is_free("a"));
    assert!(is_alive(service));
    send(service, Signal::KILL);
}

/// A job whose leftover processes get SIGTERM after a second, and SIGKILL after another.
const PERIODIC: &[&str] = &["--grace", "1", "--once-per", "1h", "--retry-failed"];

#[test]
fn stopped_background_work_leaves_the_job_due() {
    let sandbox = Sandbox::new();
    let cases: &[(&[&str], &str)] = &[
        (&["plain"], "tail -f /dev/null &"),
        (&["substitution"], "echo | tee >(tail -f /dev/null)"),
        (&["polite"], "(trap 'exit 0' TERM; sleep 1000 & wait) &"),
        #[cfg(linux_side)] // Only a subreaper finds an orphan in another group.
        (&["timeout"], "timeout 1000 sleep 1000 &"),
        #[cfg(linux_side)]
        (&["job-control"], "set -m; tail -f /dev/null &"),
        #[cfg(linux_side)] // The input is incomplete, although a daemon writes it.
        (&["pipeline"], "setsid tail -f /dev/null | sort &"),
        #[cfg(linux_side)] // The other side refuses the option.
        (&["--foreground", "foreground"], "tail -f /dev/null &"),
    ];
    let job = |words: &[&str], script| sandbox.run(&[PERIODIC, words, &["bash", "-c", script]].concat());

    let started: Vec<_> = cases.iter().map(|(words, script)| Process::start(job(words, script))).collect();
    for (process, (words, _)) in started.into_iter().zip(cases) {
        process.finish().exits(143).reports("left processes running");
        finish(job(words, "echo retried")).exits(0).prints("retried");
    }
}

#[test]
fn stopped_background_work_delays_the_next_job() {
    let sandbox = Sandbox::new();
    let options = ["--grace", "1", "--takeover-delay", "20"];
    finish(sandbox.run(&options).args(["a", "sh", "-c", "tail -f /dev/null &"])).exits(143);
    assert!(!sandbox.is_free("a"));
}

#[test]
fn script_that_waits_as_advised_finishes_its_background_work() {
    let sandbox = Sandbox::new();
    // A bare `wait` would hang on `tee`, and would hide the failure.
    for code in [0, 3] {
        let script =
            format!(r#"exec > >(tee log); (sleep 1.5; echo uploaded; exit {code}) & pid=$!; wait "$pid""#);
        finish(sandbox.run(&["--grace", "1", "a", "bash", "-c", &script])).exits(code).prints("uploaded");
    }
}

#[test]
fn pause_of_a_killed_helper_keeps_the_success() {
    let sandbox = Sandbox::new();
    let job = |name: &str, script: &str| sandbox.run(&[PERIODIC, &[name, "bash", "-c", script]].concat());
    let helper = "while :; do sh -c 'touch began; exec sleep 1000'; done";
    let script = format!("({helper}) & trap \"kill $!\" EXIT; until [ -e began ]; do sleep 0.05; done");

    // The pause keeps the input of each reader open. `sort` prints only at the end of it.
    let cases = [
        ("plain", "true"),
        #[cfg(linux_side)] // Only `/proc` shows the pipes.
        ("tee", "exec > >(tee log) 2>&1"),
        #[cfg(linux_side)]
        ("filters", "exec > >(sort | cat)"),
    ];

    let started = cases.map(|(name, prelude)| {
        let script = format!("mkdir {name}; cd {name}; {prelude}; {script}; echo done");
        (name, Process::start(job(name, &script)))
    });
    for (name, process) in started {
        process.finish().exits(0).prints("done").reports("left processes running: sleep");
        finish(job(name, "true")).exits(1);
    }
}

#[test]
fn leader_with_stopped_background_work_fails() {
    let sandbox = Sandbox::new();
    let leaders =
        [("a", "tail -f /dev/null &"), ("b", "tail -f /dev/null & exit 4")].map(|(name, script)| {
            Process::start(sandbox.redlock("elect", &["--grace", "1", name, "sh", "-c", script]))
        });

    assert_eq!(leaders.map(|leader| leader.finish().code), [Some(143), Some(4)]);
}

#[test]
fn signal_to_background_work_is_no_success() {
    let sandbox = Sandbox::new();
    let work = "trap 'exit 0' TERM; while kill -0 $$ 2>/dev/null; do sleep 0.05; done; echo ready";
    let script = format!("({work}; while :; do sleep 0.05; done) &");
    let mut job = Process::start(sandbox.run(&["--ttl", "30", "--grace", "12", "a", "sh", "-c", &script]));
    assert_eq!(job.line(), "ready");

    job.signal(Signal::TERM);
    job.finish().exits(143);
}

#[test]
#[cfg(linux_side)] // Only a subreaper finds a daemon.
fn stopped_daemon_keeps_the_success() {
    let sandbox = Sandbox::new();
    let job = |name, script| sandbox.run(&[PERIODIC, &[name, "bash", "-c", script]].concat());
    // A daemon that keeps the log open also keeps its reader running.
    let cases = [
        ("a", "setsid -f tail -f /dev/null"),
        ("b", "exec > >(tee log) 2>&1; setsid -f tail -f /dev/null"),
        ("c", "exec > >(sort); setsid -f tail -f /dev/null"),
    ];

    for (name, process) in cases.map(|(name, script)| (name, Process::start(job(name, script)))) {
        process.finish().exits(0).reports("tail (pid");
        finish(job(name, "true")).exits(1);
    }
}
