//! Injects faults into real servers, connections and clients, and checks the history of the locks.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]
#![allow(missing_docs, reason = "a name that says it all has no comment")]

pub mod chaos;
pub mod command;
pub mod diagnosis;
pub mod fault;
pub mod fleet;
pub mod history;
pub mod mutants;
mod open_files;
pub mod oracle;
pub mod program;
pub mod report;
pub mod resource;
pub mod scenarios;
pub mod soak;
mod text;
mod value;
pub mod worker;
