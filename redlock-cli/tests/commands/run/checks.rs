//! `redlock elect --check`: a leader whose command hangs steps down.

use std::fs;
use std::os::unix::fs::symlink;

use rustix::process::Signal;

use super::probes::{candidate, leading, liveness};
use crate::processes::{children, is_alive, keeper, until_gone};
use crate::support::{Sandbox, eventually, finish, redlock};

const SERVE: &str = "echo $$; read go";
/// A service that says when it gets SIGTERM, and goes on.
const STUBBORN: &str = "trap 'echo term' TERM; echo $$; while :; do sleep 0.05; done";

fn every_moment<'a>(check: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    [&["--check", check, "--check-interval", "20ms"], more].concat()
}

fn lines(sandbox: &Sandbox, file: &str) -> Vec<String> {
    fs::read_to_string(sandbox.path(file)).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[test]
fn leader_steps_down_after_a_failed_check() {
    let sandbox = Sandbox::new();
    let check = "echo $REDLOCK_NAME >> checks; test ! -e broken || { echo >> failures; exit 7; }";
    let options = every_moment(check, &["--metrics-file", "m.prom", "--log", "text", "--stop-timeout", "60"]);
    let script = "trap 'echo term; read go; exit' TERM; echo $$; while :; do sleep 0.05; done";
    let mut first = candidate(&sandbox, "first", &options, script);
    let service = first.number();
    let mut next = candidate(&sandbox, "next", &[], SERVE);
    eventually("checks pass", || lines(&sandbox, "checks").len() > 3);
    assert_eq!(lines(&sandbox, "checks")[0], "a");
    eventually("it leads", || leading(&sandbox, "first").code == Some(0));

    sandbox.write("broken", "");
    assert_eq!(first.line(), "term");
    let why = "the check has failed 3 times in a row: exit code 7";
    eventually("health says why", || liveness(&sandbox, "first").stderr.contains(why));
    leading(&sandbox, "first").exits(1);
    assert!(!sandbox.is_free("a"), "it leads until its command has ended");
    first.close_stdin();
    next.number();
    assert!(!is_alive(service));
    first.finish().exits(75).reports(&format!("WARN redlock::command: {why}"));
    liveness(&sandbox, "first").exits(1).reports(why);
    assert_eq!(lines(&sandbox, "failures").len(), 3);
    let metrics = lines(&sandbox, "m.prom");
    let stalls: Vec<_> =
        metrics.iter().filter(|line| line.starts_with("redlock_election_stalls_total")).collect();
    assert!(matches!(stalls[..], [line] if line.ends_with(" 1")), "{stalls:?}");
}

#[test]
fn a_command_that_ignores_the_request_is_killed() {
    for limit in ["--stop-timeout", "--grace"] {
        let sandbox = Sandbox::new();
        let options = every_moment("test ! -e broken", &[limit, "200ms", "--check-failures", "1"]);
        let mut leader = candidate(&sandbox, "health", &options, STUBBORN);
        leader.number();
        sandbox.write("broken", "");
        leader.finish().exits(75).reports(&format!("({limit}); killing it"));
        assert!(sandbox.is_free("a"));
    }
}

#[test]
fn a_check_that_hangs_fails_and_leaves_nothing() {
    let sandbox = Sandbox::new();
    let check = "setsid sleep 1000 & echo $! >> pids; echo $$ >> pids; trap '' TERM; wait";
    let options = every_moment(check, &["--check-timeout", "500ms", "--check-failures", "2"]);
    let leader = candidate(&sandbox, "health", &options, "exec sleep 1000");
    leader.finish().exits(75).reports("2 times in a row: no result within 500ms");
    assert!(!lines(&sandbox, "pids").iter().any(|pid| is_alive(pid.parse().unwrap())));
}

#[test]
fn checks_leave_no_processes_behind() {
    let sandbox = Sandbox::new();
    let mut leader = candidate(&sandbox, "health", &every_moment("sleep 1000 & echo $! >> pids", &[]), SERVE);
    leader.number();
    eventually("checks pass", || lines(&sandbox, "pids").len() > 5);
    let earlier: Vec<i32> = lines(&sandbox, "pids")[..5].iter().map(|pid| pid.parse().unwrap()).collect();
    until_gone(&earlier);

    // Only a subreaper collects the zombies.
    if cfg!(linux_side) {
        assert!(!earlier.iter().any(|pid| fs::exists(format!("/proc/{pid}")).unwrap()), "not even a zombie");
        eventually("only the command is left", || children(keeper(leader.pid())).len() == 1);
    }
}

#[test]
fn a_running_check_ends_with_the_command() {
    for signal in [None, Some(Signal::TERM), Some(Signal::KILL)] {
        let sandbox = Sandbox::new();
        let options = every_moment("echo $$ > pid; exec sleep 1000", &["--check-timeout", "1000"]);
        let mut leader = candidate(&sandbox, "health", &options, "read go; exit 3");
        eventually("the check runs", || !lines(&sandbox, "pid").is_empty());
        match signal {
            Some(signal) => leader.signal(signal),
            None => leader.close_stdin(),
        }
        until_gone(&[lines(&sandbox, "pid")[0].parse().unwrap(), leader.pid()]);
        let ended = leader.finish();
        assert!(ended.stderr.is_empty() && (signal.is_some() || ended.code == Some(3)), "{ended}");
    }
}

#[test]
fn failures_count_after_the_start_period() {
    let sandbox = Sandbox::new();
    let check = "echo >> checks; test -e up && rm up";
    let options = every_moment(check, &["--check-start-period", "1000", "--check-failures", "1"]);
    let leader = candidate(&sandbox, "health", &options, SERVE);
    eventually("early checks fail", || lines(&sandbox, "checks").len() > 3);
    eventually("it leads", || leading(&sandbox, "health").code == Some(0));
    sandbox.write("up", "");
    leader.finish().exits(75).reports("the check has failed: exit code 1");
}

#[test]
fn stalled_leader_campaigns_again_with_restart() {
    let sandbox = Sandbox::new();
    let options = every_moment(r#"["test", "!", "-e", "broken"]"#, &["--restart"]);
    let mut leader = candidate(&sandbox, "health", &options, "rm -f broken; echo $$; read go");
    let first = leader.number();
    sandbox.write("broken", "");
    assert!(leader.number() != first && !is_alive(first));
    eventually("it is healthy again", || leading(&sandbox, "health").code == Some(0));
}

#[test]
fn check_that_can_no_longer_be_started_fails() {
    let sandbox = Sandbox::new();
    symlink("/bin/rm", sandbox.path("rm")).unwrap();

    let leader = candidate(&sandbox, "health", &every_moment(r#"["./rm", "rm"]"#, &[]), SERVE);
    leader.finish().exits(75).reports("./rm cannot be started: No such file");
}

#[test]
fn each_term_is_ready_after_its_first_good_check() {
    let sandbox = Sandbox::new();
    let ready = || finish(redlock(["leading", "--ready"]).arg(sandbox.path("health")));
    let options =
        ["--restart", "--check", "echo >>checks; rm up", "--check-interval", "1h", "--check-failures", "1"];
    let mut leader = candidate(&sandbox, "health", &options, ": >checks; echo $$; read go");
    for _ in 0..2 {
        leader.number();
        eventually("a check runs", || !lines(&sandbox, "checks").is_empty());
        eventually("it leads", || leading(&sandbox, "health").code == Some(0));
        ready().exits(1).reports("no check has passed");
        sandbox.write("up", "");
        eventually("it is ready", || ready().code == Some(0));
        leader.say("go");
    }
}
