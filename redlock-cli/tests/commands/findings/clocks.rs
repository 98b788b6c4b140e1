//! Clocks that all vote now, but not once a node is down.

use std::time::Duration;

use redlock::testing::servers::{ClockStep, RedisFleet, RedisServer};
use redlock_testkit::clock_shim;

use crate::support::{Finished, configured, findings, finish};

/// The drift allowance is 30 s, and votes allow half of it.
const SETTINGS: &str = "expiration = '300s'\nmaxExpiration = '300s'\ndriftFactor = 0.1";

fn run(fleet: &RedisFleet, arguments: &[&str]) -> Finished {
    finish(configured(&fleet.admin_urls(), SETTINGS, arguments))
}

/// Starts servers whose clocks are ahead by these seconds, and have no other problem.
fn fleet_ahead_by(offsets: [u64; 3]) -> RedisFleet {
    let options = RedisServer::options().persistent().clock_shim(clock_shim());
    let fleet = RedisFleet::start_with(3, &options).unwrap();
    run(&fleet, &["init", "--yes"]).exits(0);

    for (server, seconds) in fleet.iter().zip(offsets) {
        server.step_clock(ClockStep::Forward(Duration::from_secs(seconds))).unwrap();
    }
    fleet
}

/// The nodes whose clocks `doctor` advises to synchronise.
fn blamed(fleet: &RedisFleet) -> Vec<String> {
    let findings = findings(&run(fleet, &["doctor", "--json"]).exits(1));
    let of_clocks = findings.iter().filter(|one| one["advice"].to_string().contains("synchronise"));
    of_clocks.map(|one| one["node"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn clocks_that_need_the_middle_node_are_reported() {
    let fleet = fleet_ahead_by([0, 12, 24]);
    let middle = fleet.server(1);

    assert_eq!(blamed(&fleet), [0, 2].map(|index| fleet.server(index).address()));
    run(&fleet, &["doctor"]).prints(&format!("while {} is down", middle.address())).prints("Locks work");

    middle.kill();
    run(&fleet, &["doctor"]).exits(1).prints("No lock can be acquired now");
}

#[test]
fn clocks_close_to_each_other_pass_and_survive_an_outage() {
    let fleet = fleet_ahead_by([0, 6, 12]);

    run(&fleet, &["doctor"]).exits(0);

    fleet.server(1).kill();
    run(&fleet, &["run", "job", "true"]).exits(0);
}

/// The manual's advice for jobs that pass `--ttl`. Their file leaves `maxExpiration` to follow
/// `expiration`.
#[test]
fn check_with_the_ttl_of_short_jobs_applies_their_limit() {
    let fleet = fleet_ahead_by([0, 0, 6]);
    let doctor = |ttl| {
        let settings = "expiration = '300s'\ndriftFactor = 0.1";
        finish(configured(&fleet.admin_urls(), settings, &["doctor", "--ttl", ttl]))
    };

    doctor("250s").exits(0);
    doctor("60s").exits(1).prints("synchronise").prints("Locks work");
}
