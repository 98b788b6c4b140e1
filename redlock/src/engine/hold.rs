//! Keeps leases on the nodes: their rounds, their renewal and their release.

pub(crate) mod error;
pub(crate) mod holder;
pub(crate) mod hot_names;
pub(crate) mod lease;
pub(crate) mod lease_guard;
pub(crate) mod line;
pub(crate) mod open_leases;
pub(crate) mod renewal;
pub(crate) mod wait_queue;
