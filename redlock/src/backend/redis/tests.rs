//! Tests how a node reacts to what its server reports. Each test uses a fake server, and changes
//! one fact at a time.

mod failover;
mod first_round_trip;
mod identity;
pub(super) mod recorded;
mod requests;
mod restarts;
pub(super) mod server;
