//! Fixtures for tests on real servers.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]
#![allow(missing_docs, reason = "a name that says it all has no comment")]

pub mod armed;
pub mod asking;
pub mod child;
mod clock_shim;
pub mod config_keys;
pub mod environment;
pub mod exclusion;
pub mod hostile;
mod isolation;
pub mod load;
pub mod markdown;
pub mod marked;
pub mod moved_env;
pub mod network;
pub mod python;
pub mod redis_kind;
pub mod repository;
pub mod resolver;
pub mod rivals;
pub mod servers;
pub mod support;

pub use clock_shim::{clock_shim, try_clock_shim};
pub use isolation::{isolated, this_test};
