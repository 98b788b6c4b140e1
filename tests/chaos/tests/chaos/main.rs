//! The chaos command, its parts and its scenarios.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod chaos_command;
mod diagnosis;
mod fault_schedule;
mod fleets;
mod messages;
mod open_files;
mod oracle;
mod programs;
mod proxy;
mod report;
mod resource;
mod soak;
mod workers;

redlock_testkit::prepare_environment!();
