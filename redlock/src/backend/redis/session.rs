//! Turns a connection into a session: its server is identified, its marker is read, and its scripts
//! are loaded.
//!
//! [`handshake`] runs the steps in order, and [`state`] holds the result. [`preflight`] examines
//! the server's settings. Sentinel and a Cluster add their own steps through [`failover`].

pub(super) mod aof;
mod carry_over;
pub(super) mod failover;
pub(super) mod handshake;
mod load_timeout;
pub(super) mod marker;
pub(super) mod preflight;
pub(super) mod roster;
pub(super) mod script_loading;
pub(super) mod server_reads;
pub(super) mod state;
