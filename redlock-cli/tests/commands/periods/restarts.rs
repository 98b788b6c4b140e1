//! A period survives when its nodes restart one at a time.

use std::time::Duration;

use futures::executor::block_on;
use futures::future::join_all;
use redlock::AcquireError;
use redlock::backend::redis::RedisConfig;
use redlock::testing::servers::{MemcachedServer, RedisFleet, RedisServer};

use crate::support::{Finished, Process, SHORT_TTL, at, client, eventually, finish, fleet, quick, set_scan};

const JOB: &[&str] = &["run", "-w", "30", "--once-per", "20h", "nightly", "sh", "-c", "exit 7"];
const RECORD: &str = "#redlock:aux:period:{redlock:nightly}";

fn call(fleet: &RedisFleet, arguments: &[&str]) -> Finished {
    finish(quick(&fleet.urls(), arguments))
}

fn admitted(fleet: RedisFleet) -> RedisFleet {
    call(&fleet, &["init", "--yes"]).exits(0);
    fleet
}

fn has_key(server: &RedisServer, key: &str) -> bool {
    server.command(&["EXISTS", key]).unwrap().integer() == Some(1)
}

#[test]
fn job_runs_once_although_every_node_has_restarted() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    call(&fleet, JOB).exits(7);

    for server in &fleet {
        server.restart().unwrap();
        assert!(!has_key(server, RECORD));
        call(&fleet, &["wait"]).exits(0);
    }
    call(&fleet, JOB).exits(1);
}

#[test]
fn job_runs_once_although_init_follows_each_restart() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    call(&fleet, JOB).exits(7);

    for server in &fleet {
        server.restart().unwrap();
        assert!(!has_key(server, RECORD));
        call(&fleet, &["init", "--yes"]).exits(0);
    }
    call(&fleet, JOB).exits(1);
}

#[test]
fn init_fails_until_the_records_can_be_copied() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    fleet.server(0).command(&["SET", RECORD, "x"]).unwrap();
    call(&fleet, &["init", "--yes"]).exits(69).reports("do not restart another").reports("delete it");

    fleet.server(0).command(&["DEL", RECORD]).unwrap();
    call(&fleet, &["init", "--yes"]).exits(0);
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
fn wait_copies_records_of_other_prefixes_to_a_node_that_is_admitted_already() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    let admins: Vec<_> = fleet.iter().map(RedisServer::admin_url).collect();
    let billing =
        client(&admins).ttl(SHORT_TTL).max_ttl(SHORT_TTL).prefix("billing").build_blocking().unwrap();
    billing.lock("monthly").once_per(Duration::from_secs(3_600)).acquire().unwrap().finish();

    let record = "#redlock:aux:period:{billing:monthly}";
    eventually("all nodes have the record", || fleet.iter().all(|server| has_key(server, record)));
    fleet.iter().skip(1).for_each(|server| drop(server.command(&["DEL", record]).unwrap()));

    assert_eq!(call(&fleet, &["wait"]).exits(0).stderr, "");
    assert!(fleet.iter().all(|server| has_key(server, record)));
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
fn init_copies_a_record_that_only_one_admitted_node_has() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    call(&fleet, JOB).exits(7);
    eventually("all nodes have the record", || fleet.iter().all(|server| has_key(server, RECORD)));
    fleet.iter().take(2).for_each(|server| drop(server.command(&["DEL", RECORD]).unwrap()));

    call(&fleet, &["init", "--yes"]).exits(0);
    assert!(fleet.iter().all(|server| has_key(server, RECORD)));
}

#[test]
fn running_client_copies_the_record_without_wait() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    call(&fleet, JOB).exits(7);
    let _running = client(&fleet.urls()).ttl(SHORT_TTL).max_ttl(SHORT_TTL).build_blocking().unwrap();

    fleet.server(1).restart().unwrap();
    eventually("the record is back", || has_key(fleet.server(1), RECORD));
}

#[test]
fn wait_fails_until_a_damaged_record_is_deleted() {
    let fleet = admitted(RedisFleet::start(3).unwrap());
    fleet.server(0).command(&["SET", RECORD, "x"]).unwrap();

    let ran = call(&fleet, &["wait", "--json"]).exits(69);
    assert_eq!(ran.json()["ok"], false);
    ran.reports("do not restart another").reports(RECORD).reports("delete it");

    fleet.server(0).command(&["DEL", RECORD]).unwrap();
    call(&fleet, &["wait"]).exits(0);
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

#[test]
fn job_on_several_memcached_is_refused() {
    let servers = [(); 3].map(|()| MemcachedServer::start().unwrap());
    let urls = servers.each_ref().map(MemcachedServer::url);
    finish(at(&urls, &["init", "--yes"])).exits(0);

    finish(at(&urls, JOB)).exits(78).reports("move the job to another store");
    assert!(!finish(at(&urls, &["wait"])).exits(0).stderr.contains("--once-per"));

    let locks = client(&urls).build_blocking().unwrap();
    let result = locks.lock("nightly").once_per(Duration::from_secs(60)).acquire();
    assert!(matches!(result, Err(AcquireError::CannotListPeriods { .. })), "{result:?}");
}
