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
