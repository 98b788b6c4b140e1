//! A change of `expiration` that also changes the default of `maxExpiration`.

use redlock::testing::servers::RedisFleet;

use crate::support::{Finished, configured, finish, fleet};

fn run_with(fleet: &RedisFleet, settings: &str) -> Finished {
    finish(configured(&fleet.urls(), settings, &["run", "-w", "20", "job", "true"]))
}

#[test]
fn raised_expiration_is_named_and_the_advice_works() {
    let fleet = fleet(1);

    let refused = run_with(&fleet, "expiration = '60s'").exits(78);

    refused
        .reports("uses 60s; the default is 30s, or expiration if that is longer")
        .reports("set 30s here")
        .reports("keep expiration (ttl, --ttl) at or below that");
    run_with(&fleet, "expiration = '30s'\nmaxExpiration = '30s'").exits(0);
}

#[test]
fn long_expiration_can_be_lowered_once_its_limit_is_set() {
    let fleet = RedisFleet::start(1).unwrap();
    finish(configured(&fleet.urls(), "expiration = '60s'", &["init", "--yes"])).exits(0);

    let refused = run_with(&fleet, "expiration = '10s'").exits(78);

    refused.reports("or expiration if that is longer").reports("set 60s here");
    run_with(&fleet, "expiration = '10s'\nmaxExpiration = '60s'").exits(0);
}
