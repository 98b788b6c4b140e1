//! The commands say when a planned failover is not protected, and when sentinels disagree.

use std::process::Command;

use redlock::testing::servers::{RedisSentinels, RedisServer};
use redlock_testkit::servers::Layout;
use redlock_testkit::support::{balancer, eventually, steady_sentinels};

use crate::support::{Process, finish, info_number, with_table};

const ADVICE: &str = "add the permission +wait";
const PERMITTED: &str = "all commands allowed";

fn set_permission(group: &RedisSentinels, rule: &str) {
    for server in group.servers() {
        server.command(&["ACL", "SETUSER", "locker", "on", ">pw", "~*", "+@all", rule]).unwrap();
    }
}

#[test]
fn missing_wait_permission_is_reported_without_contradiction() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    set_permission(&group, "-wait");
    let login = "username = 'locker'\npassword = 'pw'";
    let command =
        |arguments: &[&str]| with_table(Layout::Sentinel, &group.sentinel_addresses(), login, arguments);
    finish(command(&["init", "--yes"])).exits(0);

    for subcommand in ["run", "elect"] {
        let mut process = Process::start(command(&[subcommand, subcommand, "cat"]));
        process.wait_for_stderr(ADVICE);
        process.close_stdin();

        let ran = process.finish().exits(0);
        assert_eq!(ran.stderr.matches(ADVICE).count(), 1, "{ran}");
    }

    let mut doctor = command(&["doctor"]);
    let report = finish(&mut doctor).prints(ADVICE);
    let (_, passed) = report.stdout.split_once("\npassed").unwrap();
    assert!(!passed.contains(PERMITTED) && !passed.contains("independent master"), "{report}");

    set_permission(&group, "+wait");
    eventually("the advice has helped", || finish(&mut doctor).stdout.contains(PERMITTED));
    let ran = finish(command(&["run", "job", "true"])).exits(0);
    assert!(!ran.stderr.contains(ADVICE), "{ran}");
}

fn with_sentinels(sentinels: &[String], arguments: &[&str]) -> Command {
    with_table(Layout::Sentinel, sentinels, "expiration = '30s'", arguments)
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
    let doctor = |sentinels: &[String]| finish(with_sentinels(sentinels, &["doctor", "--fail-on", "error"]));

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
    finish(with_sentinels(&sentinels, &["init", "--yes"])).exits(0);

    let mut holder = Process::start(with_sentinels(&sentinels, &["run", "job", "cat"]));
    holder.wait_for_stderr(&format!("{} is left out", sentinels[0]));
    eventually("it holds the lock", || !group.server(0).lock_keys().unwrap().is_empty());

    group.sentinel(1).kill();
    group.sentinel(2).kill();
    let connections = || info_number(group.sentinel(0), "total_connections_received");
    let before = connections();
    group.server(0).command(&["CLIENT", "KILL", "TYPE", "normal"]).unwrap();

    // Each reading opens a connection too.
    let mut readings = 0;
    eventually("the holder asks the stray again and again", || {
        readings += 1;
        connections() >= before + readings + 3
    });
    let commands = other.command(&["INFO", "commandstats"]).unwrap();
    assert!(
        !commands.text().unwrap().contains("cmdstat_time"),
        "the holder has set up a session: {commands:?}"
    );

    holder.close_stdin();
    holder.finish();
}
