//! Tests on virtual time. They need no server.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod contention;
mod election;
mod endings;
mod gaps;
mod guarded_nodes;
mod lock_on_virtual_time;
mod model;
mod past_faults;
mod saturation;
mod seeds;
mod workload_table;
mod world;

/// Reads a number from an environment variable.
fn number(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}
