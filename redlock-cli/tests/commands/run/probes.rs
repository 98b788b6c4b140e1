//! The health file of `redlock elect`, as `redlock leading` and `redlock elect --probe` read it.

use rustix::process::Signal;

use crate::processes::{keeper, send, until_gone};
use crate::support::{Finished, Process, Sandbox, eventually, finish, redlock};

/// Starts a candidate with this health file.
pub(super) fn candidate(sandbox: &Sandbox, file: &str, options: &[&str], script: &str) -> Process {
    let arguments = [&["--health-file", file], options, &["a", "sh", "-c", script]].concat();
    Process::start(sandbox.redlock("elect", &arguments))
}

pub(super) fn leading(sandbox: &Sandbox, file: &str) -> Finished {
    finish(redlock(["leading"]).arg(sandbox.path(file)))
}

pub(super) fn liveness(sandbox: &Sandbox, file: &str) -> Finished {
    finish(redlock(["elect", "--probe"]).arg(sandbox.path(file)))
}

fn leader(sandbox: &Sandbox, options: &[&str], script: &str) -> Process {
    let mut leader = candidate(sandbox, "leader", options, script);
    assert_eq!(leader.line(), "up");
    eventually("it leads", || leading(sandbox, "leader").code == Some(0));
    leader
}

const SERVE: &str = "echo up; read go";

#[test]
fn only_the_leader_is_leading() {
    let sandbox = Sandbox::new();
    leading(&sandbox, "leader").exits(1).reports("No such file");
    liveness(&sandbox, "leader").exits(1);
    let mut first = leader(&sandbox, &[], SERVE);
    assert_eq!(liveness(&sandbox, "leader").exits(0).stdout, "leading\n");
    finish(redlock(["leading", "--ready"]).arg(sandbox.path("leader"))).exits(0);
    let mut second = candidate(&sandbox, "standby", &[], SERVE);
    eventually("the standby is healthy", || liveness(&sandbox, "standby").stdout == "standby\n");
    leading(&sandbox, "standby").exits(1).reports("standby");
    first.close_stdin();
    assert_eq!(second.line(), "up");
    leading(&sandbox, "leader").exits(1);
    eventually("the next one leads", || leading(&sandbox, "standby").stdout == "leading\n");
    first.finish();
    liveness(&sandbox, "leader").exits(1).reports("has ended");

    sandbox.write("hung", "1 leading\n");
    liveness(&sandbox, "hung").exits(1).reports("has not updated the health file");
    candidate(&sandbox, "no/such/place", &[], SERVE).finish().exits(78);
}

#[test]
fn a_stopping_leader_is_healthy_but_not_leading() {
    let sandbox = Sandbox::new();
    let mut leader =
        leader(&sandbox, &[], "trap 'read go; exit' TERM; echo up; while :; do sleep 0.05; done");
    leader.signal(Signal::TERM);
    eventually("it is stopping", || liveness(&sandbox, "leader").stdout == "stopping\n");
    leading(&sandbox, "leader").exits(1).reports("stopping");
    assert!(!sandbox.is_free("a"));
    leader.close_stdin();
    leader.finish();
}

#[test]
fn both_probes_fail_after_a_crash() {
    for kills_keeper in [true, false] {
        let sandbox = Sandbox::new();
        let leader = leader(&sandbox, &[], SERVE);
        let processes = [leader.pid(), keeper(leader.pid())];
        send(processes[usize::from(kills_keeper)], Signal::KILL);
        until_gone(&processes);
        leading(&sandbox, "leader").exits(1).reports("has ended");
        liveness(&sandbox, "leader").exits(1).reports("has ended");
    }
}

#[test]
fn a_frozen_leader_is_not_leading_when_the_next_one_starts() {
    let sandbox = Sandbox::new();
    let frozen = leader(&sandbox, &["--ttl", "6"], SERVE);
    let processes = [frozen.pid(), keeper(frozen.pid())];
    for pid in processes {
        send(pid, Signal::STOP);
    }
    let mut next = candidate(&sandbox, "next", &[], SERVE);
    let (line, probed) = (next.line(), leading(&sandbox, "leader"));
    send(processes[1], Signal::KILL);
    assert_eq!(line, "up");
    probed.exits(1).reports("expired");
}
