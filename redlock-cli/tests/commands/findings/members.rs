//! `doctor` fails for one frozen or dead server of three, on every store, and names that server.

use std::process::Command;

use redlock::testing::servers::RedisSentinels;
use redlock_testkit::servers::{Layout, Options, Server};
use redlock_testkit::support::steady_sentinels;

use crate::support::{AS_CLUSTER, eventually, finish, with_file};

/// Keeps the default timeouts, because each check waits that long for a frozen server.
fn command(layout: Layout, addresses: &[String], settings: &str, arguments: &[&str]) -> Command {
    with_file(&format!("{}prefix = 'redlock'\n{settings}", layout.configuration(addresses)), arguments)
}

const DOCTOR: &[&str] = &["doctor", "--json"];

/// Whether `doctor` fails with a finding of this code about the address.
fn reports(doctor: &mut Command, code: &str, address: &str) -> bool {
    let ran = finish(doctor);
    println!("{ran}");

    let report = ran.json();
    let mut findings = report["findings"].as_array().into_iter().flatten();
    let is_named = findings.any(|found| found["code"] == code && found.to_string().contains(address));
    is_named && ran.code != Some(0)
}

#[track_caller]
fn assert_faults_are_reported(mut doctor: Command, code: &str, member: &dyn Server) {
    let mut is_reported = || reports(&mut doctor, code, &member.address());
    eventually("a healthy member is not reported", || !is_reported());

    member.pause().unwrap();
    eventually("a frozen member is reported", &mut is_reported);

    member.resume().unwrap();
    eventually("the advice has helped", || !is_reported());

    member.kill();
    eventually("a dead member is reported", is_reported);
}

#[track_caller]
fn assert_follower_is_reported(layout: Layout, settings: &str, code: &str) {
    let servers = Options::default().start(layout).unwrap();
    let doctor = command(layout, &servers.addresses(), settings, DOCTOR);

    assert_faults_are_reported(doctor, code, servers.members()[servers.follower().unwrap()]);
}

#[test]
fn node_of_a_quorum() {
    assert_follower_is_reported(Layout::ThreeRedis, "", "unreachable");
}

#[test]
#[ignore = "second tier: waits for a frozen server"]
fn master_of_a_cluster() {
    assert_follower_is_reported(Layout::Cluster, AS_CLUSTER, "unreachable");
}

#[test]
#[cfg(feature = "etcd")]
#[ignore = "second tier: ensembles start slowly"]
fn member_of_etcd() {
    assert_follower_is_reported(Layout::Etcd, "", "member-down");
}

#[test]
#[cfg(feature = "zookeeper")]
#[ignore = "second tier: ensembles start slowly"]
fn member_of_zookeeper() {
    assert_follower_is_reported(Layout::ZooKeeper, "", "member-down");
}

#[test]
#[cfg(feature = "memcached")]
fn server_of_a_sharded_memcached() {
    let servers = Options::default().start(Layout::ThreeMemcached).unwrap();
    let doctor = command(Layout::OneMemcached, &servers.addresses(), "restartGuard = false", DOCTOR);

    assert_faults_are_reported(doctor, "unreachable", servers.members()[2]);
}

fn behind(group: &RedisSentinels, arguments: &[&str]) -> Command {
    command(Layout::Sentinel, &group.sentinel_addresses(), "", arguments)
}

#[test]
#[ignore = "second tier: waits for a frozen server"]
fn sentinel() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    assert_faults_are_reported(behind(&group, DOCTOR), "sentinel-down", group.sentinel(2));
}

#[test]
#[ignore = "second tier: waits for a frozen server"]
fn replica_behind_sentinels() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    assert_faults_are_reported(behind(&group, DOCTOR), "replica-down", group.server(1));
}

#[test]
#[ignore = "second tier: waits for a proof that never comes"]
fn master_that_nobody_confirms_does_not_pass_as_working() {
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    finish(behind(&group, &["init", "--yes"])).exits(0);

    group.sentinel(0).kill();
    group.sentinel(1).kill();
    group.server(1).kill();

    assert_eq!(finish(behind(&group, DOCTOR)).json()["ok"], false);
    finish(behind(&group, &["doctor"]))
        .prints("[unconfirmed-grants]")
        .prints("The master grants no lock now");
}

#[test]
#[cfg(feature = "zookeeper")]
#[ignore = "second tier: ensembles start slowly"]
fn member_of_zookeeper_that_lags_or_dies_behind_a_proxy() {
    use redlock_testkit::network::{Network, Protocol};

    let servers = Options::default().start(Layout::ZooKeeper).unwrap();
    let follower = servers.follower().unwrap();
    let mut addresses = servers.addresses();
    let network = Network::start_for(Protocol::Bytes, &addresses[follower..=follower], 1).unwrap();
    let proxy = network.proxy(0, 0);
    addresses[follower] = proxy.reached_at();
    let mut doctor = command(Layout::ZooKeeper, &addresses, "", DOCTOR);
    let mut is_reported = || reports(&mut doctor, "member-down", &proxy.reached_at());

    let lag = std::time::Duration::from_secs(1);
    proxy.delay(Some(lag..lag), 0);
    eventually("a member that lags is reported", &mut is_reported);

    proxy.delay(None, 0);
    eventually("a healthy member is not reported", || !is_reported());

    servers.members()[follower].kill();
    eventually("a dead member is reported", is_reported);
}
