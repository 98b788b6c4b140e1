//! Watches and changes the nodes themselves: their identities, settings, markers, clocks and membership.

pub(crate) mod health;
pub(crate) mod monitor;
pub(crate) mod node_set;
pub(crate) mod preflight;
pub(crate) mod readiness;
pub(crate) mod reporting;
mod roster;
pub(crate) mod start;
pub(crate) mod vetting;
