//! The evidence that a node collects from its server. A scripted server changes one fact at a time.

mod failover;
mod requests;
mod restarts;
pub(super) mod server;
