//! Keeps leases on the nodes: their rounds, their renewal and their release.
//!
//! A lease also keeps its holder's place among the waiters: those of this process (the local
//! queues), and those on the nodes ([`wait_queue`]). This layer may use `fleet` and `dispatch`, and
//! a guard keeps the `ClientState` alive. Only [`lease`] sends acquires, extensions and releases.

mod delayed_release;
pub(crate) mod error;
pub(crate) mod holder;
pub(crate) mod lease;
pub(crate) mod lease_guard;
pub(crate) mod local_queue;
pub(crate) mod open_leases;
pub(crate) mod open_tickets;
mod pending_release;
pub(crate) mod recent_names;
pub(crate) mod renewal;
pub(crate) mod wait_queue;
pub(crate) mod work;
