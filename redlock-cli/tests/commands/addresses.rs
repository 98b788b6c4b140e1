//! The commands name the addresses of a node that lead to different stores, and their advice helps.

use std::process::Command;

use redlock::testing::servers::{RedisCluster, RedisSentinels, RedisServer};
use redlock_testkit::servers::Layout;
use redlock_testkit::support::{balancer, steady_cluster};

use crate::support::{AS_CLUSTER, Process, configured, finish, with_table};

const DIFFERENT: &str = "lead to different";
/// The servers of the tests have no persistence, which is a warning.
const DOCTOR: &[&str] = &["doctor", "--fail-on", "error"];

fn with_seeds(seeds: &[String], arguments: &[&str]) -> Command {
    with_table(Layout::Cluster, seeds, AS_CLUSTER, arguments)
}

fn doctor(address: &str) -> Command {
    configured(&[format!("redis://{address}")], "restartGuard = false", DOCTOR)
}

#[track_caller]
fn assert_finds_one_store(doctor: Command) {
    let report = finish(doctor).exits(0);
    assert!(!report.stdout.contains(DIFFERENT), "{report}");
}

#[test]
fn seeds_of_another_cluster_are_named() {
    let other = RedisCluster::start(1).unwrap();
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let seeds = [other.addresses(), cluster.addresses()].concat();

    let tie = &seeds[..2];
    let conflict = format!("{} and {} {DIFFERENT} Redis Clusters", tie[0], tie[1]);
    finish(with_seeds(tie, DOCTOR)).exits(78).prints(&conflict);
    let refused = finish(with_seeds(tie, &["run", "-n", "job", "true"])).exits(78);
    refused.reports(&conflict).reports("list only members of one Cluster");

    let stray = format!("{} is left out", seeds[0]);
    finish(with_seeds(&seeds, DOCTOR)).exits(0).prints(&stray);
    let mut holder = Process::start(with_seeds(&seeds, &["run", "job", "cat"]));
    holder.wait_for_stderr(&stray);
    holder.close_stdin();
    holder.finish().exits(0);

    let mixed = [balancer(tie.to_vec()).to_string()];
    finish(with_seeds(&mixed, DOCTOR)).exits(1).prints(DIFFERENT);

    // A balancer before the members of one Cluster is harmless.
    let balanced = [balancer(cluster.addresses()).to_string()];
    assert_finds_one_store(with_seeds(&balanced, DOCTOR));
    assert_finds_one_store(with_seeds(&cluster.addresses(), DOCTOR));
}

#[test]
fn doctor_finds_a_balancer_before_two_servers() {
    let [one, other] = [(); 2].map(|()| RedisServer::start().unwrap());
    let address = balancer(vec![one.address(), other.address()]).to_string();

    let report = finish(doctor(&address)).exits(1);
    report
        .prints(&format!("connections to {address} {DIFFERENT} Redis servers"))
        .prints("each server's own address")
        .prints("Not fit for locks");

    assert_finds_one_store(doctor(&one.address()));
}

#[test]
fn doctor_accepts_one_restart_between_two_connections() {
    let [before, after] = [(); 2].map(|()| RedisServer::start().unwrap());
    let servers = [vec![before.address(); 4], vec![after.address(); 100]].concat();

    assert_finds_one_store(doctor(&balancer(servers).to_string()));
}

#[test]
fn master_that_cannot_be_identified_is_reported_as_unknown() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    cluster.master(1).command(&["ACL", "SETUSER", "default", "-cluster|slots"]).unwrap();
    let unknown = format!("it is unknown whether {} leads", cluster.master(1).address());
    finish(with_seeds(&cluster.addresses()[..1], DOCTOR)).exits(0).prints(&unknown);

    let group = RedisSentinels::start().unwrap();
    let sentinel = group.sentinel(0);
    sentinel.command(&["ACL", "SETUSER", "default", "-sentinel|master"]).unwrap();
    let doctor = with_table(Layout::Sentinel, &[sentinel.address()], "", DOCTOR);
    finish(doctor).exits(0).prints("it is unknown whether").prints("+sentinel|master");
}

#[test]
fn fragmented_slot_map_gets_a_note_without_advice_on_permissions() {
    let cluster = steady_cluster(RedisCluster::start(2).unwrap());
    let id = cluster.master(1).command(&["CLUSTER", "MYID"]).unwrap().text().unwrap().to_owned();
    for slot in (0..400).step_by(2) {
        for member in [cluster.master(1), cluster.master(0)] {
            member.command(&["CLUSTER", "SETSLOT", &slot.to_string(), "NODE", &id]).unwrap();
        }
    }

    let doctor = finish(with_seeds(&cluster.addresses()[..1], DOCTOR));
    let report = &doctor.exits(0).prints("more than 256 ranges").stdout;
    assert!(!report.contains("cluster|slots"), "{report}");
}
