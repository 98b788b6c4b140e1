//! The `bench` command: what is compared, how it is measured, and how it is reported.
//!
//! A new benchmark is a file with a function `run` that returns a [`section::Section`], a few lines
//! in `command.rs`, a pair of marks in `docs/performance.md`, `load.md` or `loopback.md`, and its
//! name in `tests/bench.rs`. A new thing to measure is a [`contender::Contender`].
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]
#![allow(missing_docs, reason = "a name that says it all has no comment")]

pub mod command;
pub mod contender;
pub mod contention;
pub mod document;
pub mod figures;
pub mod harness;
pub mod instructions;
mod layout;
mod lines;
pub mod machine;
pub mod overload;
pub mod place;
pub mod production;
pub mod progress;
pub mod renewal;
pub mod round_trips;
pub mod section;
pub mod stats;
pub mod stores;
pub mod table;
pub mod throughput;
pub mod usage;

use std::error::Error;

/// What a benchmark returns; any error ends the command.
pub type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;
