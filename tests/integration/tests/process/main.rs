//! Process-wide state. The tests of `observability` share one subscriber. Every other test runs inside
//! `redlock_testkit::isolated`.

mod crypto_provider;
mod end_of_life;
mod fork;
mod observability;
mod process_default;
mod secrets;
