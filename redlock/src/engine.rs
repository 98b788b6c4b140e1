//! Carries out the protocol on the nodes: requests, timers, renewal, the local queue, and the monitoring of
//! the nodes.

pub(crate) mod acquisition;
mod coalescing;
pub(crate) mod core;
pub(crate) mod deadline;
pub(crate) mod driver;
pub(crate) mod error;
pub(crate) mod health;
pub(crate) mod holder;
mod hot_names;
pub(crate) mod lease;
pub(crate) mod lease_guard;
mod line;
pub(crate) mod look;
pub(crate) mod monitor;
pub(crate) mod node_set;
mod objection;
pub(crate) mod open_leases;
pub(crate) mod period;
pub(crate) mod preflight;
pub(crate) mod queries;
pub(crate) mod queue;
mod readers;
pub(crate) mod readiness;
pub(crate) mod renewal;
pub(crate) mod report;
pub(crate) mod revoke;
mod roster;
pub(crate) mod sequence;
pub(crate) mod settings;
pub(crate) mod start;
pub(crate) mod surveys;
mod throttle;
pub(crate) mod vetting;
pub(crate) mod wait_queue;
