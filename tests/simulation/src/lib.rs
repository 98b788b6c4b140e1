//! The library on virtual time, and a model of its protocol. Neither needs a server.

#![allow(missing_docs, reason = "a name that says it all has no comment")]

pub mod model;
pub mod simulation;

/// Nodes in memory have nothing to do with these: they are missed on real servers alone.
pub const ON_REAL_SERVERS: &[&str] = &["settle_everywhere", "sentinel_majority", "preflight"];
