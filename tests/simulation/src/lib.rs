//! The library on virtual time, and a model of its protocol. Neither needs a server.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]
#![allow(missing_docs, reason = "a name that says it all has no comment")]

pub mod capacity;
pub mod contention;
pub mod model;
pub mod simulation;
