//! Requests to stop, reloads and time limits.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use redlock::testing::servers::RedisServer;
use rustix::process::Signal;

use super::signals::assert_none_runs;
use crate::processes::{hold, is_alive};
use crate::support::{Process, Sandbox, eventually, finish, fleet, on, wrapped};

/// A script that ignores SIGTERM, and prints its id.
const DEAF: &str = "trap \"\" TERM; echo $$; while :; do sleep 1000; done";

#[test]
fn stop_timeout_kills_all_before_the_release() {
    for subcommand in ["run", "elect"] {
        let sandbox = Sandbox::new();
        let script = format!("setsid sh -c '{DEAF}' & {DEAF}");
        let mut leader =
            Process::start(sandbox.redlock(subcommand, &["--stop-timeout", "0.2", "a", "sh", "-c", &script]));
        let pids = [leader.number(), leader.number()];
        leader.signal(Signal::TERM);
        assert_none_runs(&pids, sandbox.run(&[]));
        leader.finish().exits(137).reports("has not ended 200ms after the request to stop");
    }
}

#[test]
fn drain_behind_a_shell_outlasts_grace() {
    // The empty line needs a live reader. The result bypasses that reader, which is stopped as soon
    // as the service has exited.
    let drain = "sleep 0.5; echo && echo drained >&3; exit";
    let service = &format!("trap '{drain}' TERM; echo ready; while :; do sleep 0.05; done");
    for (wrapper, limit) in [
        #[cfg(linux_side)] // Only `/proc` shows that cat is no service.
        ("sh -c \"$0\" | cat; echo next", &[][..]),
        ("trap : EXIT; sh -c \"$0\"; echo next", &[][..]),
        ("trap exit TERM; sh -c \"$0\" & wait", &["--stop-timeout", "1h"]),
    ] {
        let sandbox = Sandbox::new();
        let script = format!("exec 3>&1; {wrapper}");
        let arguments = [&["--grace", "0.05"], limit, &["a", "bash", "-c", &script, service]].concat();
        let mut leader = Process::start(sandbox.redlock("elect", &arguments));
        assert_eq!(leader.line(), "ready");
        leader.signal(Signal::TERM);
        assert_eq!(leader.finish().stdout.trim(), "drained", "{wrapper}");
    }
}

#[test]
fn killed_background_process_is_named() {
    let script = format!("trap exit TERM; sh -c '{DEAF}' & wait");
    let sandbox = Sandbox::new();
    let mut leader = Process::start(sandbox.run(&["--grace", "0.1", "a", "sh", "-c", &script]));
    let pid = leader.number();
    leader.signal(Signal::TERM);
    leader.finish().reports("(--grace); killing it: ").reports(&format!("sh (pid {pid})"));
}

#[test]
fn lease_wins_over_stop_timeout() {
    let fleet = fleet(1);
    let arguments =
        ["elect", "--ttl", "8", "--grace", "3", "--stop-timeout", "99999999999", "a", "sh", "-c", DEAF];
    let mut leader = Process::start(on(&fleet, &arguments));
    let pid = leader.number();
    leader.signal(Signal::TERM);
    fleet.iter().for_each(RedisServer::kill);
    // The candidate exits instead of campaigning again, because it was asked to stop.
    leader.finish().reports("could not be renewed");
    assert!(!is_alive(pid));
}

#[test]
fn reloaded_leader_campaigns_again_after_a_loss() {
    let fleet = fleet(1);
    let script = "trap 'echo reloaded' HUP; echo ready; while :; do sleep 0.05; done";
    let mut leader = Process::start(on(&fleet, &["elect", "a", "sh", "-c", script]));
    assert_eq!(leader.line(), "ready");
    leader.signal(Signal::HUP);
    assert_eq!(leader.line(), "reloaded");
    fleet.server(0).command(&["DEL", "redlock:a"]).unwrap();
    assert_eq!(leader.line(), "ready");
}

#[test]
fn closed_terminal_ends_a_standby() {
    let terminal = "
import os, pty, sys
pid, terminal = pty.fork()
if pid == 0: os.execv(sys.argv[1], sys.argv[1:])
os.read(terminal, 1)
os.close(terminal)
sys.exit(os.WEXITSTATUS(os.waitpid(pid, 0)[1]))";
    let sandbox = Sandbox::new();
    let _holder = hold(&sandbox);
    finish(wrapped(&["python3", "-c", terminal], &sandbox.redlock("elect", &["-v", "a", "true"]))).exits(129);
}

#[test]
fn max_time_is_124_whatever_the_command_does() {
    let sandbox = Sandbox::new();
    for script in ["sleep 1000; true", "trap 'exit 0' TERM; sleep 1000 & wait", "kill -STOP $$", DEAF] {
        let run = sandbox.run(&["--max-time", "0.2", "--grace", "0.2", "a", "sh", "-c", script]);
        finish(run).exits(124).reports("has run for 200ms (--max-time)");
        assert!(sandbox.is_free("a"));
    }
}

#[test]
fn max_time_ends_all_before_the_release() {
    let sandbox = Sandbox::new();
    let script = format!("setsid sh -c '{DEAF}' & sleep 1000");
    let limits = ["--close", "--max-time", "4", "--stop-timeout", "0.3"];
    let mut job = Process::start(sandbox.run(&[&limits[..], &["a", "sh", "-c", &script]].concat()));
    assert_none_runs(&[job.number()], sandbox.run(&[]));
    job.finish().exits(124).reports("(--stop-timeout)");
}

#[test]
fn max_time_spares_a_quick_job() {
    let sandbox = Sandbox::new();
    for limit in ["1h", "0", "99999999999"] {
        let ran = finish(sandbox.run(&["--max-time", limit, "a", "sh", "-c", "sleep 0.05; exit 3"])).exits(3);
        assert_eq!(ran.stderr, "");
    }
}

#[test]
fn shown_pid_is_the_started_process() {
    let sandbox = Sandbox::new();
    let service = ["a", "sh", "-c", "echo ready; exec sleep 1000"];
    let mut job = Process::start(sandbox.run(&[&["--once-per", "1h"][..], &service].concat()));
    job.line();
    let status = finish(sandbox.redlock("status", &["--json", "a"])).json();
    assert_eq!(status["locks"][0]["holder"]["pid"], job.pid());
    assert_eq!(status["periods"][0]["started_by"]["pid"], job.pid());
    job.signal(Signal::TERM);
    job.finish().exits(143);

    let mut leader = Process::start(sandbox.redlock("elect", &service));
    leader.line();
    let seen = finish(sandbox.redlock("observe", &["--once", "--json", "a"])).json();
    assert_eq!(seen["pid"], leader.pid());
    assert_eq!(seen["candidate"].as_str().unwrap().split(':').nth(1), Some(&*leader.pid().to_string()));
}

/// A socket on which every write blocks, and its other end.
fn full_socket() -> (OwnedFd, UnixStream) {
    let (mut full, unread) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while full.write(&[b'x'; 4_096]).is_ok() {}
    full.set_nonblocking(false).unwrap();
    (full.into(), unread)
}

#[test]
fn blocked_output_blocks_no_supervision() {
    let (full, _unread) = full_socket();
    let service = ["a", "sh", "-c", ": > ready; exec sleep 1000"];
    let cases = [
        ("run", [&["-v"][..], &service].concat(), 143),
        ("elect", [&["-v"][..], &service].concat(), 143),
        ("elect", [&["-v", "--log", "json"][..], &service].concat(), 143),
        ("run", vec!["--max-time", "0.1", "a", "sleep", "1000"], 124),
        ("run", vec!["a", "no-such-command"], 127),
    ];

    let started = cases.map(|(subcommand, arguments, code)| {
        let sandbox = Sandbox::new();
        let output = || Stdio::from(full.try_clone().unwrap());
        let child = Process::spawn(sandbox.redlock(subcommand, &arguments).stdout(output()).stderr(output()));
        if code == 143 {
            eventually("the command runs", || sandbox.path("ready").exists());
            child.signal(Signal::TERM);
        }
        (sandbox, child, code)
    });

    for (sandbox, mut child, code) in started {
        eventually("it has ended", || !child.is_running());
        assert_eq!(child.wait().code(), Some(code));
        assert!(sandbox.is_free("a"));
    }
}

#[test]
fn blocked_metrics_file_blocks_no_supervision() {
    let (sandbox, metrics) = (Sandbox::new(), Sandbox::new());
    let directory = File::open(metrics.path("")).unwrap();
    rustix::fs::flock(&directory, rustix::fs::FlockOperation::LockExclusive).unwrap();
    let file = metrics.path("a.prom");
    let arguments =
        ["--metrics-file", file.to_str().unwrap(), "a", "sh", "-c", "echo ready; exec sleep 1000"];
    let mut job = Process::start(sandbox.run(&arguments));
    assert_eq!(job.line(), "ready");
    job.signal(Signal::TERM);
    job.finish().exits(143).reports("not written within");
}
