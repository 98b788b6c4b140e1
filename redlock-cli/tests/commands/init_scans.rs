//! `init` repeats the copy of the period records only if a node lacks one.

use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock_testkit::support::servers_with;

use crate::support::{at, client, eventually, finish, fleet};

const RECORD: &str = "#redlock:aux:period:{redlock:nightly}";

fn fleet_with_a_period() -> RedisFleet {
    let fleet = fleet(3);
    let locks = client(&fleet.urls()).build_blocking().unwrap();
    locks.lock("nightly").once_per(Duration::from_secs(3_600)).acquire().unwrap().finish();

    eventually("all nodes have the record", || servers_with(&fleet, RECORD) == 3);
    eventually("the job has ended", || servers_with(&fleet, "redlock:nightly") == 0);
    fleet
}

fn record_on(server: &RedisServer) -> String {
    server.command(&["GET", RECORD]).unwrap().text().unwrap().to_owned()
}

/// Runs `init`, and returns the number of scans on the last server.
fn scans_of_init(fleet: &RedisFleet) -> u32 {
    let server = fleet.server(2);
    server.command(&["CONFIG", "RESETSTAT"]).unwrap();
    finish(at(&fleet.urls(), &["init", "--yes"])).exits(0);

    let stats = server.command(&["INFO", "commandstats"]).unwrap();
    let (_, calls) = stats.text().unwrap().split_once("cmdstat_scan:calls=").unwrap();
    calls.split(',').next().unwrap().parse().unwrap()
}

#[test]
fn admission_copies_the_records_once() {
    let fleet = fleet_with_a_period();
    fleet.server(0).command(&["DEL", "#redlock:marker", RECORD]).unwrap();

    // The command looks for locks and records. The library looks for locks, and copies.
    assert_eq!(scans_of_init(&fleet), 4);
    assert_eq!(servers_with(&fleet, RECORD), 3);
}

#[test]
fn only_an_outdated_record_causes_a_copy_between_admitted_nodes() {
    let fleet = fleet_with_a_period();
    assert_eq!(scans_of_init(&fleet), 2);

    let outdated = record_on(fleet.server(0));
    finish(at(&fleet.urls(), &["reset", "-w", "30", "nightly"])).exits(0);
    eventually("all nodes have the reset", || fleet.iter().all(|server| record_on(server) != outdated));
    eventually("the reset has ended", || servers_with(&fleet, "redlock:nightly") == 0);
    fleet.server(0).command(&["SET", RECORD, &outdated, "KEEPTTL"]).unwrap();

    assert_eq!(scans_of_init(&fleet), 3);
    assert_eq!(record_on(fleet.server(0)), record_on(fleet.server(1)));
}
