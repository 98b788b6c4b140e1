//! Process-wide state. The tests of `observability` share one subscriber. Every other test that
//! changes such state runs in its own process, usually with `redlock_testkit::isolated`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod blocking_calls;
mod children;
mod crypto_provider;
mod end_of_life;
mod environment;
mod fork;
mod observability;
mod overrun;
mod process_default;
mod secrets;
mod shortages;
mod tasks;
mod text_log;
mod troubles;

redlock_testkit::prepare_environment!();
