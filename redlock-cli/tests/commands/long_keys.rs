//! Locks whose keys outlast `maxExpiration`, on each store and during planned work on the nodes.

use std::process::Command;
use std::time::Duration;

use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisSentinels};
use redlock_testkit::support::{CONNECT_TIMEOUT, NODE_TIMEOUT, servers_with, steady_sentinels};

use crate::support::{
    Process, SHORT_TTL, Sandbox, at, client, eventually, finish, fleet, hidden, quick, redlock,
};

const DAY: Duration = Duration::from_secs(86_400);

/// Runs a command that gets SIGKILL, so that the lock `a` is left to expire.
fn kill_holder(command: impl Fn(&[&str]) -> Command, delay: &str) {
    let job = ["run", "-w", "20", "--takeover-delay", delay, "a", "sh", "-c", "kill -KILL $$"];
    finish(command(&job)).exits(137);
}

/// Checks that a dead holder keeps others out for about this long.
#[track_caller]
fn assert_kept_for(command: impl Fn(&[&str]) -> Command, time: Duration) {
    finish(command(&["run", "-n", "a", "true"])).exits(1);

    let status = finish(command(&["status", "--json", "a"])).json();
    let remaining = Duration::from_millis(status["locks"][0]["remaining_ms"].as_u64().unwrap());
    assert!(remaining.abs_diff(time) < Duration::from_secs(60), "{status:#}");
}

fn assert_keeps_a_delay_of(days: u32, command: impl Fn(&[&str]) -> Command) {
    kill_holder(&command, &format!("{days}d"));
    assert_kept_for(&command, days * DAY);
}

#[test]
fn redis_keeps_a_delay_of_days() {
    let fleet = fleet(3);
    assert_keeps_a_delay_of(364, |arguments| at(&fleet.urls(), arguments));
}

#[test]
fn directory_keeps_a_delay_of_days() {
    let sandbox = Sandbox::new();
    assert_keeps_a_delay_of(364, |arguments| at(&[sandbox.nodes()], arguments));
}

#[test]
fn master_behind_sentinels_keeps_a_delay_of_days() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let sandbox = Sandbox::new();
    let table = format!(
        "[lock.redis]\nprefix = 'redlock'\naddrs = {:?}\nmasterName = '{}'\nexpiration = '10s'\n\
         nodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'\n\
         username = 'locker'\npassword = 'pw'",
        group.sentinel_addresses(),
        RedisSentinels::MASTER_NAME,
    );
    for server in group.servers() {
        server.command(&["ACL", "SETUSER", "locker", "on", ">pw", "~*", "+@all"]).unwrap();
    }
    let file = sandbox.write("lock.toml", &table);
    let command = |arguments: &[&str]| {
        let mut command = redlock(arguments);
        command.env("REDLOCK_CONFIG", &file);
        command
    };

    finish(command(&["init", "--yes"])).exits(0);
    assert_keeps_a_delay_of(2, command);
}

#[test]
fn memcached_keeps_up_to_30_days() {
    let server = MemcachedServer::start().unwrap();
    let command = |arguments: &[&str]| at(&[server.url()], arguments);
    finish(command(&["init", "--yes"])).exits(0);

    finish(command(&["run", "--takeover-delay", "30d", "a", "true"]))
        .exits(78)
        .reports("shorten them by 10s");

    // The fencing counter must outlast the lock, and so the 30 days.
    kill_holder(command, &format!("{}s", (30 * DAY).as_secs() - 10));
    assert_kept_for(command, 30 * DAY);
    let status = finish(command(&["status", "--json", "a"])).json();
    assert!(status["locks"][0]["token"].is_u64(), "{status:#}");
}

#[cfg(feature = "etcd")]
#[test]
fn etcd_keeps_a_delay_of_days() {
    let ensemble = redlock::testing::servers::EtcdEnsemble::start(1).unwrap();
    let command = |arguments: &[&str]| at(&[ensemble.url()], arguments);

    finish(command(&["init", "--yes"])).exits(0);
    assert_keeps_a_delay_of(364, command);
}

#[cfg(feature = "zookeeper")]
#[test]
fn zookeeper_keeps_the_delay_that_its_sessions_allow() {
    let options = redlock::testing::servers::ZooKeeperEnsemble::options();
    let ensemble = options.longest_session(Duration::from_secs(628)).start(1).unwrap();
    let command = |arguments: &[&str]| at(&[ensemble.url()], arguments);
    finish(command(&["init", "--yes"])).exits(0);

    for (subcommand, delay) in [("run", "11m"), ("elect", "11m"), ("run", "300d")] {
        finish(command(&[subcommand, "--takeover-delay", delay, "a", "true"]))
            .exits(78)
            .reports("can keep a lock for at most 610s")
            .reports("raise maxSessionTimeout");
    }

    kill_holder(command, "10m");
    assert_kept_for(command, Duration::from_secs(610));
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
        let report = finish(quick(&urls, &["doctor", "--json"])).json();
        let findings = report["findings"].as_array().unwrap().iter();
        Vec::from_iter(
            findings.filter(|found| found["code"] == "stray-key").map(|found| found["node"].clone()),
        )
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
    let fleet = fleet(3);
    let command = |arguments: &[&str]| at(&fleet.urls(), arguments);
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

    let words: Vec<_> = advice.split(' ').skip(1).collect();
    finish(command(&words)).exits(0).prints("revoked: the lock has ended");

    kill_holder(command, "10m");
    finish(command(&words)).exits(1).reports("another fencing token");
    assert_kept_for(command, Duration::from_secs(610));
}

#[test]
fn command_that_status_prints_has_the_options_that_select_the_nodes() {
    let fleet = fleet(1);
    kill_holder(|arguments| at(&fleet.urls(), arguments), "10m");
    age(&fleet);

    let sandbox = Sandbox::new();
    let file = sandbox.write("my locks.toml", &crate::support::config(&fleet.urls(), ""));
    let status = finish(redlock(["status", "--config", file.to_str().unwrap(), "a"]));
    let advice = shlex::split(status.stdout.split('`').nth(1).unwrap()).unwrap();

    let words: Vec<_> = advice.iter().skip(1).map(String::as_str).collect();
    finish(redlock(&words)).exits(0).prints("revoked: the lock has ended");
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
