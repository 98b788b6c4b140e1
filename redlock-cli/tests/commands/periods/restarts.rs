//! A period survives when its nodes restart one at a time.

use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::AcquireError;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{RedisFleet, RedisServer};

use crate::support::{
    Finished, Process, SHORT_TTL, client, eventually, finish, fleet, has_key, quick, set_scan,
};

const JOB: &[&str] = &["run", "-w", "30", "--once-per", "20h", "nightly", "sh", "-c", "exit 7"];
const INIT: &[&str] = &["init", "--yes"];
const RECORD: &str = "#redlock:aux:period:{redlock:nightly}";

fn call(fleet: &RedisFleet, arguments: &[&str]) -> Finished {
    finish(quick(&fleet.urls(), arguments))
}

fn admitted(fleet: RedisFleet) -> RedisFleet {
    call(&fleet, INIT).exits(0);
    fleet
}

#[test]
fn job_runs_once_although_every_node_has_restarted() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    call(&fleet, JOB).exits(7);

    for (server, admit) in fleet.iter().zip([&["wait"][..], INIT, INIT]) {
        server.restart().unwrap();
        assert!(!has_key(server, RECORD));
        call(&fleet, admit).exits(0);
        assert!(has_key(server, RECORD), "{admit:?}");
    }
    call(&fleet, JOB).exits(1);
}

#[test]
fn success_survives_a_restart_during_the_job_and_one_after_it() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    let job =
        |script| ["run", "-w", "30", "--once-per", "20h", "--retry-failed", "nightly", "sh", "-c", script];
    let mut running = Process::start(quick(&fleet.urls(), &job("echo started; read go; exit 0")));
    running.line();

    fleet.server(0).restart().unwrap();
    call(&fleet, &["wait"]).exits(0);
    running.close_stdin();
    running.finish().exits(0);

    fleet.server(1).restart().unwrap();
    call(&fleet, &["wait"]).exits(0);
    assert!(fleet.iter().all(|server| has_key(server, RECORD)));
    call(&fleet, &job("true")).exits(1);
}

#[test]
fn wait_and_init_copy_records_of_any_prefix_to_admitted_nodes() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    let admins: Vec<_> = fleet.iter().map(RedisServer::admin_url).collect();
    let billing =
        client(&admins).ttl(SHORT_TTL).max_ttl(SHORT_TTL).prefix("billing").build_blocking().unwrap();
    billing.lock("monthly").once_per(Duration::from_secs(3_600)).acquire().unwrap().finish();

    let record = "#redlock:aux:period:{billing:monthly}";
    eventually("all nodes have the record", || fleet.iter().all(|server| has_key(server, record)));

    for arguments in [&["wait"], INIT] {
        fleet.iter().skip(1).for_each(|server| drop(server.command(&["DEL", record]).unwrap()));
        assert_eq!(call(&fleet, arguments).exits(0).stderr, "");
        assert!(fleet.iter().all(|server| has_key(server, record)), "{arguments:?}");
    }
}

#[test]
fn record_is_copied_between_nodes_with_different_prefixes() {
    let fleet = RedisFleet::start(3).unwrap();
    let mut builder = client(&[]);
    for (server, prefix) in fleet.iter().zip(["a", "b", "c"]) {
        builder = builder.redis(RedisConfig::from_url(&server.admin_url()).unwrap().prefix(prefix));
    }
    let locks = builder.init_blocking().unwrap();
    locks.lock("job").once_per(Duration::from_secs(3_600)).acquire().unwrap().finish();

    let record = "#redlock:aux:period:{c:job}";
    eventually("the last node has the record", || has_key(fleet.server(2), record));
    fleet.server(2).command(&["DEL", record]).unwrap();

    block_on(locks.as_async().copy_periods()).unwrap();
    assert!(has_key(fleet.server(2), record));
}

#[test]
fn wait_and_init_fail_until_a_damaged_record_is_deleted() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    fleet.server(0).command(&["SET", RECORD, "x"]).unwrap();

    let ran = call(&fleet, &["wait", "--json"]).exits(69);
    assert_eq!(ran.json()["ok"], false);
    ran.reports("do not restart another").reports(RECORD).reports("delete it");
    call(&fleet, INIT).exits(69).reports("do not restart another").reports("delete it");

    fleet.server(0).command(&["DEL", RECORD]).unwrap();
    call(&fleet, &["wait"]).exits(0);
    call(&fleet, INIT).exits(0);
}

#[test]
fn job_on_several_redis_needs_scan() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    set_scan(&fleet, false);

    call(&fleet, JOB).exits(78).reports("grant +scan");
    assert!(!fleet.iter().any(|server| has_key(server, RECORD)), "a refusal starts no period");
    call(&fleet, &["reset", "-w", "30", "nightly"]).exits(0);

    // One node without the permission is a minority like any other.
    set_scan(fleet.iter().skip(1), true);
    call(&fleet, JOB).exits(7);
}

#[test]
fn job_on_several_redis_is_refused_if_scan_is_renamed() {
    let options = RedisServer::options().args(["--rename-command", "SCAN", ""]);
    let fleet = admitted(RedisFleet::start_with(3, &options).unwrap());

    call(&fleet, JOB).exits(78).reports("the server lacks the command SCAN");
}

#[test]
fn jobs_that_start_together_each_need_scan() {
    let fleet = fleet(3);
    set_scan(&fleet, false);

    let locks = client(&fleet.urls()).build_blocking().unwrap();
    let job = |name| locks.as_async().lock(name).once_per(Duration::from_secs(60)).acquire();
    for result in block_on(join_all(["a", "b", "c"].map(job))) {
        assert!(matches!(result, Err(AcquireError::CannotListPeriods { .. })), "{result:?}");
    }
}

#[test]
fn job_on_one_redis_needs_no_scan() {
    let fleet = admitted(RedisFleet::start(1).unwrap());
    set_scan(&fleet, false);

    call(&fleet, JOB).exits(7);
    call(&fleet, JOB).exits(1);
    assert_eq!(call(&fleet, &["wait"]).exits(0).stderr, "");
}

#[test]
fn wait_readmits_a_node_without_scan() {
    let rule = RedisConfig::new("h").restart_guard(true).acl_rule();
    let fleet = admitted(RedisFleet::start_with(3, &RedisServer::options().rights(rule)).unwrap());
    fleet.iter().for_each(|server| drop(server.command(&["ACL", "LOG", "RESET"]).unwrap()));

    fleet.server(1).restart().unwrap();
    call(&fleet, &["wait"]).exits(0).reports("grant this user +scan");

    // Only Redis 6 cannot test a permission without recording a refusal.
    for server in &fleet {
        let is_old =
            format!("{:?}", server.command(&["INFO", "server"]).unwrap()).contains("redis_version:6");
        let log = format!("{:?}", server.command(&["ACL", "LOG"]).unwrap());
        assert_eq!(log.contains("scan"), is_old, "{log}");
    }
}
