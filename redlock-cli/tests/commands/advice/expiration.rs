//! Programs whose values of `expiration` differ, with and without a `maxExpiration`.

use redlock::testing::servers::RedisFleet;

use crate::support::{Finished, configured, finish, fleet};

fn run_with(fleet: &RedisFleet, settings: &str) -> Finished {
    finish(configured(&fleet.urls(), settings, &["run", "-w", "20", "job", "true"]))
}

#[test]
fn capped_validity_is_reported() {
    let fleet = fleet(1);

    run_with(&fleet, "expiration = '60s'").exits(0).reports("valid for only 30s instead of 60s");
    assert_eq!(run_with(&fleet, "expiration = '30s'").exits(0).stderr, "");
}

#[test]
fn long_expiration_can_be_lowered() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(configured(&fleet.urls(), "expiration = '60s'", &["init", "--yes"])).exits(0);

    run_with(&fleet, "expiration = '10s'").exits(0);
}

#[test]
fn grace_that_suits_the_stored_max_ttl_is_shortened() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(configured(&fleet.urls(), "expiration = '60s'", &["init", "--yes"])).exits(0);
    let run =
        |settings| finish(configured(&fleet.urls(), settings, &["run", "--grace", "20", "job", "true"]));

    run("expiration = '60s'").exits(0).reports("--grace is shortened");
    assert_eq!(run("expiration = '60s'\nmaxExpiration = '60s'").exits(0).stderr, "");
}

#[test]
fn other_max_expiration_is_named_and_the_advice_works() {
    let fleet = fleet(1);

    let refused = run_with(&fleet, "expiration = '60s'\nmaxExpiration = '60s'").exits(78);

    refused.reports("set 30s here").reports("keep expiration (ttl, --ttl) at or below that");
    run_with(&fleet, "expiration = '30s'\nmaxExpiration = '30s'").exits(0);
}
