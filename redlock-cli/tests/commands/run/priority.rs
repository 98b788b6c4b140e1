//! `redlock elect --priority`.

use std::collections::VecDeque;
use std::fs;

use redlock::blocking;
use redlock::testing::servers::RedisFleet;
use rustix::process::Signal;

use crate::support::{
    Process, Sandbox, client, configured, eventually, finish, fleet, fleet_with_slow_clocks, unguarded,
    with_normal_clocks,
};

/// Candidates for one name. Each leader adds its label to a file.
struct Replicas {
    fleet: RedisFleet,
    locks: blocking::Locks,
    sandbox: Sandbox,
}

impl Replicas {
    fn new() -> Self {
        let fleet = fleet_with_slow_clocks(3);
        let locks = client(&fleet.urls()).restart_guard(false).build_blocking().unwrap();
        let sandbox = Sandbox::new();
        sandbox.write("leaders", "");
        Self { fleet, locks, sandbox }
    }

    /// Returns when the candidate leads, or waits as the last of `waiters`.
    fn start(&self, label: &str, priority: &str, work: &str, waiters: usize) -> Process {
        self.start_with(label, &["--priority", priority], work, waiters)
    }

    fn start_with(&self, label: &str, options: &[&str], work: &str, waiters: usize) -> Process {
        let script = format!("echo {label} >>leaders; {work}");
        let mut elect = unguarded(
            &self.fleet,
            &[&["elect", "--ttl", "30"], options, &["a", "sh", "-c", &script]].concat(),
        );

        // A candidate estimates its arrival by the servers' clocks. If they were slow, a stall
        // would put that estimate seconds off, and change the order.
        let running = with_normal_clocks(&self.fleet, || {
            let running = Process::start(elect.current_dir(self.sandbox.path("")));
            self.settle(waiters);
            running
        });

        // A place may have expired just before the clocks slowed down again.
        self.settle(waiters);
        running
    }

    /// Waits until a leader has begun its work, and so many candidates wait.
    fn settle(&self, waiters: usize) {
        eventually("the candidates are in place", || {
            let view = self.locks.look("a").unwrap();
            view.holder().is_some() && view.waiters() == Some(waiters) && !self.leaders().is_empty()
        });
    }

    fn leaders(&self) -> Vec<String> {
        fs::read_to_string(self.sandbox.path("leaders")).unwrap().lines().map(str::to_owned).collect()
    }
}

const SERVE: &str = "exec sleep 1000";

fn stop(replica: Process) {
    replica.signal(Signal::TERM);
    assert_eq!(replica.finish().exits(143).stderr, "");
}

#[test]
#[ignore = "second tier: needs much CPU time"]
#[cfg(target_os = "linux")] // Only Linux can slow the clock of a server.
fn rollout_changes_the_leader_once() {
    let replicas = Replicas::new();
    let mut running: VecDeque<_> =
        (0..5).map(|index| replicas.start(&format!("old-{index}"), "2014003", SERVE, index)).collect();
    for index in 0..5 {
        running.push_back(replicas.start(&format!("new-{index}"), "2015000", SERVE, 5));
        assert_eq!(replicas.leaders().len(), 1 + index.min(1), "a leader is never deposed");
        stop(running.pop_front().unwrap());
        eventually("the next one leads", || replicas.leaders().len() > 1);
        replicas.settle(4);
    }
    assert_eq!(replicas.leaders(), ["old-0", "new-0"]);
    running.into_iter().rev().for_each(stop);
}

#[test]
#[cfg(target_os = "linux")] // Only Linux can slow the clock of a server.
fn highest_goes_first_and_equals_in_order() {
    let replicas = Replicas::new();
    let leader = replicas.start("leader", "0", SERVE, 0);
    let priorities = ["0", "24", "20261226101500", "25", "24", "18446744073709551615", "0"];
    let enqueue =
        |(index, priority): (usize, &str)| replicas.start(&index.to_string(), priority, "", index + 1);
    let waiting: Vec<_> = priorities.into_iter().enumerate().map(enqueue).collect();
    stop(leader);
    waiting.into_iter().for_each(|replica| drop(replica.finish().exits(0)));
    assert_eq!(replicas.leaders(), ["leader", "5", "2", "3", "1", "4", "0", "6"]);
}

const CRASH: &str = "read go; exit 3";

#[test]
#[cfg(target_os = "linux")] // Only Linux can slow the clock of a server.
fn crashed_leader_queues_behind_the_waiters() {
    let replicas = Replicas::new();
    let mut broken = replicas.start_with("broken", &["--priority", "9", "--restart"], CRASH, 0);
    let mut second = replicas.start("second", "9", CRASH, 1);
    let _healthy = replicas.start("healthy", "0", SERVE, 2);
    broken.say("go");
    eventually("the second one leads", || replicas.leaders().len() == 2);
    replicas.settle(2);
    second.say("go");
    second.finish().exits(3).reports("use --health-file or --restart");
    eventually("the third one leads", || replicas.leaders().len() == 3);
    assert_eq!(replicas.leaders(), ["broken", "second", "healthy"]);
}

#[test]
#[cfg(target_os = "linux")] // Only Linux can slow the clock of a server.
fn successful_leader_keeps_its_priority() {
    let replicas = Replicas::new();
    let mut first = replicas.start_with("first", &["--priority", "9", "--restart"], "read go", 0);
    let second = replicas.start("second", "9", SERVE, 1);
    let _low = replicas.start("low", "1", SERVE, 2);
    first.say("go");
    eventually("the second one leads", || replicas.leaders().len() == 2);
    replicas.settle(2);
    stop(second);
    eventually("the third one leads", || replicas.leaders().len() == 3);
    assert_eq!(replicas.leaders(), ["first", "second", "first"]);
}

#[test]
#[ignore = "second tier: needs much CPU time"]
#[cfg(target_os = "linux")] // Only Linux can slow the clock of a server.
fn health_file_remembers_a_failure() {
    for (signal, priority, expected) in [
        (None, "9", "healthy"),
        (Some(Signal::KILL), "9", "healthy"),
        (None, "10", "restarted"),
        (Some(Signal::TERM), "9", "restarted"),
    ] {
        let replicas = Replicas::new();
        let mut first = replicas.start_with("first", &["--priority", "9", "--health-file", "h"], CRASH, 0);
        let second = replicas.start("second", "9", SERVE, 1);
        let _healthy = replicas.start("healthy", "1", SERVE, 2);

        match signal {
            Some(signal) => first.signal(signal),
            None => first.say("go"),
        }
        first.finish();
        eventually("the second one leads", || replicas.leaders().len() == 2);
        replicas.settle(1);

        let _restarted =
            replicas.start_with("restarted", &["--priority", priority, "--health-file", "h"], SERVE, 2);
        stop(second);
        eventually("the third one leads", || replicas.leaders().len() == 3);
        assert_eq!(replicas.leaders()[2], expected, "{signal:?}, {priority}");
    }
}

#[test]
fn priority_without_a_queue_warns_once() {
    let (sandbox, fleet) = (Sandbox::new(), fleet(1));
    let elect =
        |options: &[&str]| finish(sandbox.redlock("elect", &[options, &["a", "true"]].concat())).exits(0);
    assert_eq!(elect(&["--priority", "1", "--log", "json"]).stderr.matches("has no effect").count(), 1);
    assert_eq!(elect(&["--priority", "0"]).stderr, "");

    let with_setting = |setting: &str| {
        finish(configured(&fleet.urls(), setting, &["elect", "--priority", "1", "a", "true"])).exits(0)
    };
    with_setting("waitQueue = false").reports("remove waitQueue = false");
    assert!(!with_setting("acquireMaxRetries = 3").stderr.contains("no effect"));
    assert!(!with_setting("").stderr.contains("no effect"));
}
