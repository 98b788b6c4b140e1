//! The library on virtual time, and a model of its protocol. Neither needs a server.

#![allow(missing_docs, reason = "a name that says it all has no comment")]

pub mod capacity;
pub mod contention;
pub mod model;
pub mod simulation;

/// The safeguards that no seed catches: they need a real server, or a fault that no plan injects.
pub const ON_REAL_SERVERS: &[&str] = &[
    "fence_coarse_clock",
    "settle_everywhere",
    "sentinel_majority",
    "preflight",
    "moved_name",
    "max_ttl_lowered",
    "reader_clock_shift",
    "prompt_restore",
    "reply_id",
    "planned_failover",
    "no_successor",
    "one_store",
];
