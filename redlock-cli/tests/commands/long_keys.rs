//! Locks whose keys outlast `maxExpiration`, during planned work on the nodes.

use std::process::Command;
use std::time::Duration;

use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::servers_with;

use crate::support::{
    Process, SHORT_TTL, Sandbox, at, client, config, eventually, findings, finish, fleet, hidden, quick,
    redlock,
};

/// Runs a command that gets SIGKILL, so that the lock `a` is left to expire.
pub(crate) fn kill_holder(command: impl Fn(&[&str]) -> Command, delay: &str) {
    let job = ["run", "-w", "20", "--takeover-delay", delay, "a", "sh", "-c", "kill -KILL $$"];
    finish(command(&job)).exits(137);
}

/// Checks that a dead holder keeps others out for about this long.
#[track_caller]
pub(crate) fn assert_kept_for(command: impl Fn(&[&str]) -> Command, time: Duration) {
    finish(command(&["run", "-n", "a", "true"])).exits(1);

    let status = finish(command(&["status", "--json", "a"])).json();
    let remaining = Duration::from_millis(status["locks"][0]["remaining_ms"].as_u64().unwrap());
    assert!(remaining.abs_diff(time) < Duration::from_secs(60), "{status:#}");
    assert!(status["locks"][0]["token"].is_u64(), "the fencing counter must last as long: {status:#}");
}

/// Three nodes and a spare, with a short quarantine.
fn start() -> (RedisFleet, Vec<String>) {
    let fleet = RedisFleet::start(4).unwrap();
    let urls = fleet.urls()[..3].to_vec();
    finish(quick(&urls, &["init", "--yes"])).exits(0);
    (fleet, urls)
}

/// Leaves the lock `a` to expire in ten minutes, on all nodes.
fn leave_on_all(fleet: &RedisFleet, urls: &[String]) {
    let locks = client(urls).max_ttl(SHORT_TTL).build_blocking().unwrap();
    let guard = locks.lock("a").takeover_delay(Duration::from_secs(600)).acquire().unwrap();
    eventually("all nodes have the lock", || servers_with(fleet, "redlock:a") == urls.len());
    guard.let_expire();
}

/// Lets the time of the lock `a` pass.
fn expire(fleet: &RedisFleet) {
    for server in fleet.iter() {
        server.command(&["PEXPIRE", "redlock:a", "1"]).unwrap();
    }
}

#[test]
fn rolling_restart_stops_before_it_frees_a_dead_holders_lock() {
    let (fleet, urls) = start();
    leave_on_all(&fleet, &urls);
    finish(quick(&urls, &["wait"])).exits(0);

    fleet.server(0).command(&["FLUSHALL"]).unwrap();
    let mut waiting = Process::start(quick(&urls, &["wait"]));
    waiting.wait_for_stderr("only some nodes have the lock a");
    finish(quick(&urls, &["wait", "--timeout", "0"])).exits(69).reports("Do not restart another node yet");
    assert!(waiting.is_running());

    expire(&fleet);
    waiting.finish().exits(0);
}

#[test]
fn wait_reports_a_lock_in_danger_although_periods_cannot_be_listed() {
    let (fleet, urls) = start();
    leave_on_all(&fleet, &urls);
    fleet.server(0).command(&["DEL", "redlock:a"]).unwrap();
    for (index, permission) in ["-scan", "-scan", "+scan"].into_iter().enumerate() {
        fleet.server(index).command(&["ACL", "SETUSER", "locker", permission]).unwrap();
    }

    finish(quick(&urls, &["wait", "--timeout", "0"])).exits(69).reports("only some nodes have the lock a");
}

/// Takes five minutes off the lock `a`, as a step of the servers' clocks does.
fn step_clocks(fleet: &RedisFleet) {
    for server in fleet.iter() {
        server.command(&["PEXPIRE", "redlock:a", "300000"]).unwrap();
    }
}

/// Makes the lock `a` look as if its holder had been silent for five minutes.
fn age(fleet: &RedisFleet) {
    step_clocks(fleet);

    let backdate = "local text = redis.call('GET', KEYS[1]) \
                    if text then redis.call('SET', KEYS[1], (text:gsub(':%d+ ', ':0 ', 1)), 'KEEPTTL') end";
    for server in fleet.iter() {
        server.command(&["EVAL", backdate, "1", "#redlock:aux:{redlock:a}"]).unwrap();
    }
}

#[test]
fn step_of_the_servers_clocks_does_not_make_a_holder_look_dead() {
    let (fleet, urls) = start();
    let locks = client(&urls).max_ttl(SHORT_TTL).build_blocking().unwrap();
    let guard = locks.lock("a").takeover_delay(Duration::from_secs(600)).acquire().unwrap();
    let held = guard.held();
    guard.let_expire();
    step_clocks(&fleet);

    finish(quick(&urls, &["revoke", "--force", "a"])).exits(0);
    assert!(redlock::Instant::now() >= held.valid_until());
}

#[test]
fn doctor_finds_a_key_that_a_release_has_missed_and_wait_removes_it() {
    let (fleet, urls) = start();
    leave_on_all(&fleet, &urls);
    age(&fleet);
    let stray_nodes = || {
        let mut found = findings(&finish(quick(&urls, &["doctor", "--json"])));
        found.retain(|finding| finding["code"] == "stray-key");
        Vec::from_iter(found.iter().map(|finding| finding["node"].clone()))
    };
    assert!(stray_nodes().is_empty());

    for node in [1, 2] {
        fleet.server(node).command(&["DEL", "redlock:a"]).unwrap();
    }
    assert_eq!(stray_nodes(), [fleet.server(0).address()]);
    assert_eq!(servers_with(&fleet, "redlock:a"), 1);

    finish(quick(&urls, &["wait", "--timeout", "0"])).exits(0);
    assert_eq!(servers_with(&fleet, "redlock:a"), 0);
}

#[test]
fn run_reports_a_missed_release_and_a_later_run_removes_its_key() {
    let fleet = fleet(3);
    let command = |arguments: &[&str]| at(&fleet.urls(), arguments);
    let mut job = Process::start(command(&["run", "--takeover-delay", "10m", "a", "sh", "-c", "echo; cat"]));
    job.line();
    eventually("all nodes have the lock", || servers_with(&fleet, "redlock:a") == 3);

    fleet.server(0).command(&["ACL", "SETUSER", "locker", "-@scripting"]).unwrap();
    job.close_stdin();
    job.finish().exits(0).reports("a node has missed the release");
    fleet.server(0).command(&["ACL", "SETUSER", "locker", "+@scripting"]).unwrap();

    age(&fleet);
    finish(command(&["run", "-n", "a", "true"])).exits(0);
    assert_eq!(servers_with(&fleet, "redlock:a"), 0);
}

#[test]
fn command_that_status_prints_frees_only_the_dead_holders_lock() {
    let (fleet, urls) = start();
    let command = |arguments: &[&str]| quick(&urls, arguments);
    kill_holder(command, "10m");
    age(&fleet);

    let reason = &finish(command(&["status", "--json", "a"])).json()["locks"][0]["reason"];
    assert_eq!(reason["code"], "takeover_delay");
    assert!(reason["not_renewed_for_ms"].as_u64() > Some(300_000), "{reason}");

    let advice = reason["why"].as_str().unwrap().split('`').nth(1).unwrap();

    // The token depends on the nodes that have replied first.
    let (start, _) = advice.split_once(char::is_numeric).unwrap();
    finish(command(&["status", "a"])).prints(start);
    finish(command(&["list"])).prints(start);
    finish(command(&["run", "-v", "-n", "a", "true"])).exits(1).reports(start);

    // The advice repeats the options that select the nodes.
    let sandbox = Sandbox::new();
    let file = sandbox.write("my locks.toml", &config(&urls, "expiration = '4s'\nmaxExpiration = '4s'"));
    let status = finish(redlock(["status", "--config", file.to_str().unwrap(), "a"]));
    let words = shlex::split(status.stdout.split('`').nth(1).unwrap()).unwrap();
    finish(redlock(&words[1..])).exits(0).prints("revoked: the lock has ended");

    kill_holder(command, "10m");
    finish(redlock(&words[1..])).exits(1).reports("another fencing token");
    assert_kept_for(command, Duration::from_secs(610));
}

#[test]
fn key_of_another_program_delays_no_restart() {
    let (fleet, urls) = start();
    for node in [0, 1] {
        fleet.server(node).command(&["SET", "redlock:cache", "value", "EX", "3600"]).unwrap();
    }

    finish(quick(&urls, &["wait", "--timeout", "0"])).exits(0);
}

#[test]
fn change_of_the_nodes_stops_before_it_frees_a_dead_holders_lock() {
    let (fleet, urls) = start();
    leave_on_all(&fleet, &urls);
    fleet.server(1).command(&["DEL", "redlock:a"]).unwrap();

    let new = hidden(&fleet.server(3).url());
    let replace = ["nodes", "replace", &fleet.server(0).address(), &new, "--yes"];
    finish(quick(&urls, &replace)).exits(75);
    finish(quick(&urls, &replace))
        .exits(69)
        .reports("the lock a keeps others out")
        .reports("Repeat this step")
        .reports("revoke --force");

    finish(quick(&urls[1..], &["revoke", "--force", "--node-set", "1", "a"]))
        .exits(0)
        .prints("revoked: the lock has ended");
    finish(quick(&urls, &replace)).exits(75).prints("nodeSet = 2");
}

#[test]
fn init_explains_a_lock_that_outlasts_its_holder() {
    let (fleet, urls) = start();
    leave_on_all(&fleet, &urls);

    finish(quick(&urls, &["init", "--yes", "--max-ttl", "5s"]))
        .exits(1)
        .reports("`redlock list` shows for how long");
    finish(quick(&urls, &["list"])).exits(0).prints("min");
}

#[test]
fn long_delay_does_not_prolong_the_minimum_hold_time() {
    let fleet = fleet(1);
    let command = |arguments: &[&str]| at(&fleet.urls(), arguments);

    let started = std::time::Instant::now();
    finish(command(&["run", "-v", "--at-least", "3s", "--takeover-delay", "1h", "a", "true"])).exits(0);

    finish(command(&["run", "-n", "a", "true"])).exits(0);
    assert!(started.elapsed() >= Duration::from_secs(3));
}
