//! The manual, the library's layers and the traits of its public types. These tests need no server.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod audit_guide;
mod citations;
mod command_layers;
mod layers;
mod manual;
mod marks;
mod public_api;
mod settings;

redlock_testkit::prepare_environment!();
