//! The public API on real servers.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod bad_input;
mod debug_output;
mod defects_of_others;
mod election_on_servers;
mod fencing;
mod groups;
mod interop;
mod lock_api;
mod overload;
mod queries;
mod shared;
mod token_races;
mod wakeups;

redlock_testkit::prepare_environment!();
