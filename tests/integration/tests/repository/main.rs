//! The manual, the library's layers and the traits of its public types. These tests need no server.

mod audit_guide;
mod changelog;
mod citations;
mod command_layers;
mod layers;
mod manual;
mod marks;
mod public_api;
mod reachable;
mod readme;
mod settings;
mod test_setup;

redlock_testkit::prepare_environment!();
