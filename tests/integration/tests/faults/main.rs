//! Locks on real servers that fail, and the fixtures that inject the faults.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod clocks;
mod hostile;
mod network;
mod quorum_under_faults;
mod restart_guard;
mod servers;
mod sweep;

redlock_testkit::prepare_environment!();
