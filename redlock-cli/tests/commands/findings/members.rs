//! `doctor` fails for one frozen or dead server of three, on every store, and names that server.

use std::process::Command;

use redlock::testing::servers::{RedisCluster, RedisSentinels, ServerError};
use redlock_testkit::support::{steady_cluster, steady_sentinels};

use crate::support::{AS_CLUSTER, Sandbox, eventually, finish, fleet, redlock};

/// One server of a store, and its faults.
struct Member<'a> {
    address: String,
    pause: &'a dyn Fn() -> Result<(), ServerError>,
    resume: &'a dyn Fn() -> Result<(), ServerError>,
    kill: &'a dyn Fn(),
}

macro_rules! member {
    ($server:expr) => {
        &Member {
            address: $server.address(),
            pause: &|| $server.pause(),
            resume: &|| $server.resume(),
            kill: &|| $server.kill(),
        }
    };
}

const DOCTOR: &[&str] = &["doctor", "--json"];

/// Whether `doctor` fails with a finding of this code about the member.
fn reports(doctor: &mut Command, code: &str, member: &Member<'_>) -> bool {
    let ran = finish(doctor);
    println!("{ran}");

    let report = ran.json();
    let mut findings = report["findings"].as_array().into_iter().flatten();
    let is_named = findings.any(|found| found["code"] == code && found.to_string().contains(&member.address));
    is_named && ran.code != Some(0)
}

#[track_caller]
fn assert_faults_are_reported(mut doctor: Command, code: &str, member: &Member<'_>) {
    eventually("a healthy member is not reported", || !reports(&mut doctor, code, member));

    (member.pause)().unwrap();
    eventually("a frozen member is reported", || reports(&mut doctor, code, member));

    (member.resume)().unwrap();
    eventually("the advice has helped", || !reports(&mut doctor, code, member));

    (member.kill)();
    eventually("a dead member is reported", || reports(&mut doctor, code, member));
}

/// Keeps the default timeouts, because each check waits that long for a frozen server.
fn with_table(sandbox: &Sandbox, table: &str) -> Command {
    let file = sandbox.write("lock.toml", &format!("{table}\nprefix = 'redlock'"));

    let mut doctor = redlock(DOCTOR);
    doctor.arg("--config").arg(file);
    doctor
}

#[test]
fn node_of_a_quorum() {
    let sandbox = Sandbox::new();
    let fleet = fleet(3);

    let doctor = with_table(&sandbox, &format!("[lock.redlock]\nnodes = {:?}", fleet.urls()));

    assert_faults_are_reported(doctor, "unreachable", member!(fleet.server(2)));
}

#[test]
#[ignore = "second tier: waits for a frozen server"]
fn master_of_a_cluster() {
    let sandbox = Sandbox::new();
    let cluster = steady_cluster(RedisCluster::start(3).unwrap());
    let seed = cluster.master(0).admin_url();

    let doctor = with_table(&sandbox, &format!("[lock.redlock]\nnodes = [{seed:?}]\n{AS_CLUSTER}"));

    assert_faults_are_reported(doctor, "unreachable", member!(cluster.master(2)));
}

fn behind(sandbox: &Sandbox, group: &RedisSentinels) -> Command {
    let addrs = group.sentinel_addresses();
    let name = RedisSentinels::MASTER_NAME;
    with_table(sandbox, &format!("[lock.redis]\naddrs = {addrs:?}\nmasterName = '{name}'"))
}

#[test]
#[ignore = "second tier: waits for a frozen server"]
fn sentinel() {
    let sandbox = Sandbox::new();
    let group = steady_sentinels(RedisSentinels::start().unwrap());

    assert_faults_are_reported(behind(&sandbox, &group), "sentinel-down", member!(group.sentinel(2)));
}

#[test]
#[ignore = "second tier: waits for a frozen server"]
fn replica_behind_sentinels() {
    let sandbox = Sandbox::new();
    let group = steady_sentinels(RedisSentinels::start().unwrap());

    assert_faults_are_reported(behind(&sandbox, &group), "replica-down", member!(group.server(1)));
}

#[test]
#[ignore = "second tier: waits for a proof that never comes"]
fn master_that_nobody_confirms_does_not_pass_as_working() {
    let sandbox = Sandbox::new();
    let group = steady_sentinels(RedisSentinels::start().unwrap());
    let mut doctor = behind(&sandbox, &group);
    finish(redlock(["init", "--yes", "--config"]).arg(sandbox.path("lock.toml"))).exits(0);

    group.sentinel(0).kill();
    group.sentinel(1).kill();
    group.server(1).kill();

    assert_eq!(finish(&mut doctor).json()["ok"], false);
    finish(redlock(["doctor", "--config"]).arg(sandbox.path("lock.toml")))
        .prints("[unconfirmed-grants]")
        .prints("The master grants no lock now");
}

#[test]
#[cfg(feature = "memcached")]
fn server_of_a_sharded_memcached() {
    let servers = [(); 3].map(|()| redlock::testing::servers::MemcachedServer::start().unwrap());
    let sandbox = Sandbox::new();
    let addrs = servers.each_ref().map(|server| server.address());

    let doctor = with_table(&sandbox, &format!("[lock.memcache]\naddrs = {addrs:?}\nrestartGuard = false"));

    assert_faults_are_reported(doctor, "unreachable", member!(servers[2]));
}

#[test]
#[cfg(feature = "etcd")]
#[ignore = "second tier: ensembles start slowly"]
fn member_of_etcd() {
    let sandbox = Sandbox::new();
    let ensemble = redlock::testing::servers::EtcdEnsemble::start(3).unwrap();
    let follower = (ensemble.leader().unwrap() + 1) % 3;

    let doctor = with_table(&sandbox, &format!("[lock.etcd]\naddrs = {:?}", ensemble.addresses()));

    assert_faults_are_reported(doctor, "member-down", member!(ensemble.member(follower)));
}

#[test]
#[cfg(feature = "zookeeper")]
#[ignore = "second tier: ensembles start slowly"]
fn member_of_zookeeper() {
    let (sandbox, ensemble) =
        (Sandbox::new(), redlock::testing::servers::ZooKeeperEnsemble::start(3).unwrap());
    let follower = (ensemble.leader().unwrap() + 1) % 3;

    let doctor = with_table(&sandbox, &format!("[lock.zookeeper]\naddrs = {:?}", ensemble.addresses()));

    assert_faults_are_reported(doctor, "member-down", member!(ensemble.member(follower)));
}

#[test]
#[cfg(feature = "zookeeper")]
#[ignore = "second tier: ensembles start slowly"]
fn member_of_zookeeper_that_lags_or_dies_behind_a_proxy() {
    use redlock_testkit::network::{Network, Protocol};

    let sandbox = Sandbox::new();
    let ensemble = redlock::testing::servers::ZooKeeperEnsemble::start(3).unwrap();
    let follower = (ensemble.leader().unwrap() + 1) % 3;
    let mut addrs = ensemble.addresses();
    let network = Network::start_for(Protocol::Bytes, &addrs[follower..=follower], 1).unwrap();
    let proxy = network.proxy(0, 0);
    addrs[follower] = proxy.reached_at();

    let lag = |by: Option<std::time::Duration>| {
        proxy.delay(by.map(|by| by..by), 0);
        Ok(())
    };
    let member = Member {
        address: proxy.reached_at(),
        pause: &|| lag(Some(std::time::Duration::from_secs(1))),
        resume: &|| lag(None),
        kill: &|| ensemble.member(follower).kill(),
    };
    let doctor = with_table(&sandbox, &format!("[lock.zookeeper]\naddrs = {addrs:?}"));

    assert_faults_are_reported(doctor, "member-down", &member);
}
