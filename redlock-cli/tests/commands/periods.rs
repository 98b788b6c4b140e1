//! `redlock run --once-per` and `redlock reset` on every store.

mod restarts;
mod schedules;

use redlock::AcquireError;
use redlock::testing::servers::{EtcdEnsemble, MemcachedServer, RedisFleet, ZooKeeperEnsemble};
use redlock_testkit::servers::directory_on_disk;
use redlock_testkit::support::{LIMIT, LONG};

use crate::support::{Finished, at, client, finish, fleet, on};

/// Each step is a new process. The period is longer than the 30 days of a relative TTL on
/// memcached.
fn runs_again_only_after_a_reset(call: impl Fn(&[&str]) -> Finished) {
    let job = ["run", "--once-per", "40d", "-w", "30", "a/b {c}", "sh", "-c", "exit 7"];
    call(&job).exits(7);
    call(&job).exits(1);
    call(&["run", "--once-per", "40d", "-v", "-E", "9", "a/b {c}", "true"])
        .exits(9)
        .reports("a/b {c} is not due: started ")
        .reports("(sh), due in ");
    call(&["run", "-w", "30", "a/b {c}", "true"]).exits(0);
    call(&["status", "a/b {c}"]).exits(0).prints("its job is due in ").prints("DUE IN");
    call(&["reset", "-w", "30", "a/b {c}"]).exits(0).prints("is due now");
    call(&["reset", "-w", "30", "a/b {c}"]).exits(0).prints("was already due");
    let retried = |code| ["run", "--once-per", "40d", "--retry-failed", "-w", "30", "b", "sh", "-c", code];
    call(&retried("exit 7")).exits(7);
    call(&retried("exit 0")).exits(0);
    call(&retried("exit 7")).exits(1);
    call(&job).exits(7);
}

fn caller(url: &str) -> impl Fn(&[&str]) -> Finished {
    move |arguments| finish(at(&[url.to_owned()], arguments))
}

#[test]
fn redis_keeps_a_period_with_acl_and_a_node_down() {
    let fleet = fleet(3);
    fleet.iter().take(1).for_each(|server| server.kill());
    runs_again_only_after_a_reset(|arguments| finish(on(&fleet, arguments)));
}

#[test]
fn a_directory_keeps_and_lists_a_period() {
    let directory = directory_on_disk().unwrap();
    let url = format!("file://{}", directory.path().display());
    runs_again_only_after_a_reset(caller(&url));
    caller(&url)(&["list"]).exits(0).prints("No lock is held.").prints("39 d 23 h");
}

#[test]
fn shorter_period_applies_after_a_reset() {
    let directory = directory_on_disk().unwrap();
    let url = format!("file://{}", directory.path().display());
    let call = caller(&url);
    let job = |period| ["run", "--once-per", period, "-v", "-w", "30", "nightly", "true"];

    call(&job("20h")).exits(0);
    call(&job("1h")).exits(1).reports("due in 19 h");

    call(&["reset", "-w", "30", "nightly"]).exits(0);
    call(&job("1h")).exits(0);
}

#[test]
fn job_on_one_memcached_is_refused_without_a_wait() {
    let server = MemcachedServer::start().unwrap();
    let url = server.url();
    let call = caller(&url);

    let ran = call(&["run", "--once-per", "1h", "-w", "30", "a", "echo", "ran"]).exits(78);
    assert_eq!(ran.reports(&server.address()).reports("move the job to another store").stdout, "");

    call(&["init", "--yes"]).exits(0);
    call(&["reset", "-w", "30", "a"]).exits(0);
}

#[test]
fn memcached_in_a_quorum_keeps_a_period_while_a_redis_is_down() {
    let fleet = RedisFleet::start(2).unwrap();
    let memcached = MemcachedServer::start().unwrap();
    let urls = [fleet.urls(), vec![memcached.url()]].concat();
    let locks = client(&urls).wait_at_most(LIMIT).init_blocking().unwrap();
    let job = locks.lock("nightly").once_per(LONG);

    fleet.server(0).kill();
    job.acquire().unwrap().finish();
    assert!(matches!(job.acquire(), Err(AcquireError::NotDue(_))));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn etcd_keeps_a_period() {
    let ensemble = EtcdEnsemble::start(1).unwrap();
    runs_again_only_after_a_reset(caller(&ensemble.url()));
}

#[test]
#[ignore = "second tier: needs much CPU time"]
fn zookeeper_keeps_a_period() {
    let ensemble = ZooKeeperEnsemble::start(1).unwrap();
    runs_again_only_after_a_reset(caller(&ensemble.url()));
}

#[test]
fn a_damaged_record_is_an_error_that_names_its_key() {
    let (fleet, key) = (fleet(1), "#redlock:aux:period:{redlock:a}");
    fleet.iter().for_each(|server| drop(server.command(&["SET", key, "x"]).unwrap()));
    finish(on(&fleet, &["run", "--once-per", "1h", "a", "true"])).exits(78).reports(key);
}

#[test]
fn a_long_minimum_hold_time_is_refused_with_the_alternative() {
    finish(on(&fleet(1), &["run", "--at-least", "1h", "a", "true"])).exits(78).reports("use --once-per");
}

#[test]
fn a_killed_client_has_used_its_period() {
    let fleet = fleet(3);
    finish(on(&fleet, &["run", "--ttl", "5", "--once-per", "1h", "a", "sh", "-c", "kill -9 $PPID"]));
    finish(on(&fleet, &["run", "-v", "-w", "30", "--once-per", "1h", "a", "true"]))
        .exits(1)
        .reports("a is not due");
}

#[test]
fn a_reset_within_the_job_is_refused_with_advice() {
    let job = ["run", "--once-per", "1h", "a", env!("CARGO_BIN_EXE_redlock"), "reset", "-w", "1", "a"];
    finish(on(&fleet(1), &job))
        .exits(1)
        .reports("waits for itself")
        .reports("a was not reset, because it is held");
}
