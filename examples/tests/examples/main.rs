//! Runs the examples and the recipes of the manual on real servers.

#![allow(clippy::unwrap_used, clippy::panic)] // Clippy's allowance for tests does not reach their helpers.

mod fencing;
mod guide;
mod nodes;
mod run_all;
mod service;

use redlock::LocksBuilder;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::support::patient;

redlock_testkit::prepare_environment!();

/// A client with generous timeouts.
fn client(urls: &[String]) -> LocksBuilder {
    patient().nodes(urls)
}

/// Three servers that grant locks.
fn fleet() -> RedisFleet {
    let servers = RedisFleet::start(3).unwrap();
    drop(client(&servers.urls()).init_blocking().unwrap());
    servers
}
