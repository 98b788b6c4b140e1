//! `redlock run --once-per` and `redlock reset` on Redis. `stores.rs` has the other stores.

mod restarts;
mod schedules;

use redlock::AcquireError;
use redlock::testing::servers::{MemcachedServer, RedisFleet};
use redlock_testkit::support::{LIMIT, LONG};

use crate::support::{client, finish, fleet, on};

#[test]
fn period_is_kept_and_reset_while_a_node_is_down() {
    let fleet = fleet(3);
    let job = || finish(on(&fleet, &["run", "--once-per", "1h", "--retry-failed", "-w", "30", "a", "true"]));
    fleet.server(0).kill();

    job().exits(0);
    job().exits(1);

    finish(on(&fleet, &["reset", "-w", "30", "a"])).exits(0);
    job().exits(0);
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
fn a_damaged_record_is_an_error_that_names_its_key() {
    let (fleet, key) = (fleet(1), "#redlock:aux:period:{redlock:a}");
    fleet.iter().for_each(|server| drop(server.command(&["SET", key, "x"]).unwrap()));
    finish(on(&fleet, &["run", "--once-per", "1h", "a", "true"])).exits(78).reports(key);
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
