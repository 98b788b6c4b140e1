//! `redlock run --retry-failed`. The tests in `stores.rs` try it on every store.

use std::process::Command;

use redlock::testing::servers::RedisFleet;
use rustix::process::Signal;

use crate::support::{Process, Sandbox, eventually, finish, fleet, holding, on};

const RETRY: &[&str] = &["--once-per", "1h", "--retry-failed", "-w", "30"];

fn job(fleet: &RedisFleet, words: &[&str]) -> Command {
    on(fleet, &[&["run"], RETRY, words].concat())
}

#[test]
fn each_failure_leaves_the_job_due() {
    let sandbox = Sandbox::new();
    let job = |words: &[&str]| sandbox.run(&[RETRY, words].concat());
    sandbox.write("text", "");

    finish(job(&["-v", "a", "sh", "-c", "exit 7"]))
        .exits(7)
        .reports("the job is still due\nredlock: released");
    finish(job(&["a", "sh", "-c", "kill -9 $$"])).exits(137);
    finish(job(&["a", "./missing"])).exits(127);
    finish(job(&["a", "./text"])).exits(126);
    finish(job(&["--max-time", "200ms", "a", "sh", "-c", "trap 'exit 0' TERM; sleep 1000 & wait"]))
        .exits(124);

    for (signal, code) in [(Signal::TERM, Some(143)), (Signal::KILL, None)] {
        let mut running = Process::start(job(&["a", "sh", "-c", "echo started; exec sleep 1000"]));
        assert_eq!(running.line(), "started");
        running.signal(signal);
        assert_eq!(running.finish().code, code);
    }

    finish(job(&["a", "echo", "done"])).exits(0).prints("done");
    finish(job(&["a", "true"])).exits(1);
}

#[test]
fn waiting_caller_runs_the_failed_job() {
    let fleet = fleet(3);
    let mut first = Process::start(job(&fleet, &["a", "sh", "-c", "echo started; read go; exit 7"]));
    first.line();
    let second = Process::start(job(&fleet, &["a", "echo", "retried"]));
    eventually("the second one waits", || {
        finish(on(&fleet, &["status", "--json", "a"])).json()["locks"][0]["waiters"] == 1
    });
    first.close_stdin();
    first.finish().exits(7);
    second.finish().exits(0).prints("retried");
}

#[test]
fn lost_lock_is_a_failure() {
    let fleet = fleet(1);
    let script = "trap 'exit 0' TERM; echo started; while :; do sleep 0.05; done";
    let mut first = Process::start(job(&fleet, &["--ttl", "6", "a", "sh", "-c", script]));
    first.line();
    finish(on(&fleet, &["revoke", "a"])).exits(0);
    first.finish().exits(75);
    finish(job(&fleet, &["a", "echo", "retried"])).exits(0).prints("retried");
}

#[test]
fn waiting_caller_runs_the_job_of_a_dead_host() {
    let fleet = fleet(3);
    finish(job(&fleet, &["--ttl", "5", "a", "sh", "-c", "kill -9 $PPID"]));
    finish(job(&fleet, &["a", "echo", "retried"])).exits(0).prints("retried");
    finish(job(&fleet, &["a", "true"])).exits(1);
}

#[test]
fn success_in_an_outage_warns_of_a_second_run() {
    let fleet = fleet(3);
    let mut first = holding(job(&fleet, &["--ttl", "8"]));
    fleet.iter().take(2).for_each(|server| server.kill());
    first.close_stdin();
    first
        .finish()
        .exits(0)
        .reports("it is unknown whether a is due")
        .reports(&fleet.server(0).address())
        .reports("the job may run again");
}

#[test]
fn lock_that_expires_while_a_success_is_recorded_keeps_the_exit_code() {
    let fleet = fleet(1);
    let mut first = holding(job(&fleet, &["--ttl", "4"]));

    // The node's timeout is longer than the validity.
    fleet.server(0).pause().unwrap();
    first.close_stdin();
    first.finish().exits(0).reports("the job may run again");
}

#[test]
fn clean_exit_after_a_signal_uses_the_period() {
    let sandbox = Sandbox::new();
    let job = |words: &[&str]| sandbox.run(&[RETRY, words].concat());
    let script = "trap 'exit 0' TERM; echo started; while :; do sleep 0.05; done";
    let mut running = Process::start(job(&["a", "sh", "-c", script]));
    assert_eq!(running.line(), "started");
    running.signal(Signal::TERM);
    running.finish().exits(0);
    finish(job(&["a", "true"])).exits(1);
}
