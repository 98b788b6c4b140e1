//! The commands say when a planned failover is not protected, and when sentinels disagree.

use std::process::{Command, Stdio};

use redlock::testing::servers::{RedisSentinels, RedisServer};
use redlock_testkit::support::{CONNECT_TIMEOUT, NODE_TIMEOUT, balancer, eventually, steady_sentinels};

use crate::support::{Process, Sandbox, finish, redlock};

const ADVICE: &str = "add the permission +wait";
const PERMITTED: &str = "all commands allowed";

fn config(group: &RedisSentinels) -> String {
    format!(
        "[lock.redis]\nprefix = 'redlock'\naddrs = {:?}\nmasterName = '{}'\nusername = 'locker'\npassword = 'pw'\n\
         nodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'",
        group.sentinel_addresses(),
        RedisSentinels::MASTER_NAME,
    )
}

fn set_permission(group: &RedisSentinels, rule: &str) {
    for server in group.servers() {
        server.command(&["ACL", "SETUSER", "locker", "on", ">pw", "~*", "+@all", rule]).unwrap();
    }
}

#[test]
fn missing_wait_permission_is_reported_without_contradiction() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    set_permission(&group, "-wait");
    let sandbox = Sandbox::new();
    let file = sandbox.write("lock.toml", &config(&group));
    let file = file.to_str().unwrap();
    finish(redlock(["init", "--yes", "--config", file])).exits(0);

    for subcommand in ["run", "elect"] {
        let mut process =
            Process::start(redlock([subcommand, "--config", file, subcommand, "cat"]).stdin(Stdio::piped()));
        process.wait_for_stderr(ADVICE);
        process.close_stdin();

        let ran = process.finish().exits(0);
        assert_eq!(ran.stderr.matches(ADVICE).count(), 1, "{ran}");
    }

    let mut doctor = redlock(["doctor", "--config", file]);
    let report = finish(&mut doctor).prints(ADVICE);
    let (_, passed) = report.stdout.split_once("\npassed").unwrap();
    assert!(!passed.contains(PERMITTED) && !passed.contains("independent master"), "{report}");

    set_permission(&group, "+wait");
    eventually("the advice has helped", || finish(&mut doctor).stdout.contains(PERMITTED));
    let ran = finish(redlock(["run", "--config", file, "job", "true"])).exits(0);
    assert!(!ran.stderr.contains(ADVICE), "{ran}");
}

fn with_sentinels(sandbox: &Sandbox, sentinels: &[String], arguments: &[&str]) -> Command {
    let timeouts = format!("nodeTimeout = '{NODE_TIMEOUT:?}'\nconnectTimeout = '{CONNECT_TIMEOUT:?}'");
    let config = format!(
        "[lock.redis]\nprefix = 'redlock'\nmasterName = 'mymaster'\naddrs = {sentinels:?}\nexpiration = '30s'\n{timeouts}"
    );

    let mut command = redlock(arguments);
    command.env("REDLOCK_CONFIG", sandbox.write("lock.toml", &config));
    command
}

fn monitor(sentinel: &RedisServer, port: u16) {
    sentinel.command(&["SENTINEL", "REMOVE", "mymaster"]).unwrap();
    sentinel.command(&["SENTINEL", "MONITOR", "mymaster", "127.0.0.1", &port.to_string(), "2"]).unwrap();
}

/// The first sentinel monitors the second value, an independent master.
fn group_with_a_stray() -> (RedisSentinels, RedisServer) {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let other = RedisServer::start().unwrap();
    monitor(group.sentinel(0), other.port());
    (group, other)
}

#[test]
fn doctor_compares_all_sentinels() {
    const DIFFERENT: &str = "lead to different Redis masters";
    let (group, other) = group_with_a_stray();
    let sentinels = group.sentinel_addresses();
    let sandbox = Sandbox::new();
    let doctor =
        |sentinels: &[String]| finish(with_sentinels(&sandbox, sentinels, &["doctor", "--fail-on", "error"]));

    doctor(&sentinels).exits(0).prints(&format!("{} is left out", sentinels[0]));
    doctor(&sentinels[..2]).exits(78).prints(DIFFERENT).prints("list only the sentinels of one master");

    let mixed = balancer(sentinels[..2].to_vec()).to_string();
    let behind_balancer = [mixed.clone(), sentinels[1].clone(), sentinels[2].clone()];
    doctor(&behind_balancer).exits(1).prints(&format!("connections to {mixed} {DIFFERENT}"));

    let report = doctor(&sentinels[1..]).exits(0);
    assert!(!report.stdout.contains(DIFFERENT), "{report}");

    other.command(&["REPLICAOF", "127.0.0.1", &group.server(1).port().to_string()]).unwrap();
    doctor(&sentinels).exits(0).prints(&format!("names {}, which is down or a replica", other.address()));

    let masters = [(); 2].map(|()| RedisServer::start().unwrap());
    monitor(group.sentinel(0), balancer(masters.iter().map(RedisServer::address).collect()).port());
    doctor(&sentinels[..1]).exits(1).prints(DIFFERENT);
}

#[test]
fn stray_sentinel_stays_out_when_the_majority_dies() {
    let (group, other) = group_with_a_stray();
    let sentinels = group.sentinel_addresses();
    let sandbox = Sandbox::new();
    finish(with_sentinels(&sandbox, &sentinels, &["init", "--yes"])).exits(0);

    let mut holder =
        Process::start(with_sentinels(&sandbox, &sentinels, &["run", "job", "cat"]).stdin(Stdio::piped()));
    holder.wait_for_stderr(&format!("{} is left out", sentinels[0]));
    eventually("it holds the lock", || !group.server(0).lock_keys().unwrap().is_empty());

    group.sentinel(1).kill();
    group.sentinel(2).kill();
    let before = connections_received(group.sentinel(0));
    group.server(0).command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();

    // Each reading opens a connection too.
    let mut readings = 0;
    eventually("the holder asks the stray again and again", || {
        readings += 1;
        connections_received(group.sentinel(0)) >= before + readings + 3
    });
    let commands = other.command(&["INFO", "commandstats"]).unwrap();
    assert!(
        !commands.text().unwrap().contains("cmdstat_time"),
        "the holder has set up a session: {commands:?}"
    );

    holder.close_stdin();
    holder.finish();
}

fn connections_received(server: &RedisServer) -> u64 {
    let stats = server.command(&["INFO", "stats"]).unwrap();
    let count =
        stats.text().unwrap().lines().find_map(|line| line.strip_prefix("total_connections_received:"));
    count.unwrap().parse().unwrap()
}
