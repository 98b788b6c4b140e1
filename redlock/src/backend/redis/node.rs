//! The operations of a node that is a single Redis master.
//!
//! [`reconnect`] keeps a session open. A [`request`] is sent on that session, and its [`callback`]
//! turns the [`outcome`] into the node's reply.

pub(super) mod address_check;
mod blockers;
pub(super) mod callback;
pub(super) mod list;
mod noscript_retry;
mod outcome;
mod period;
pub(super) mod reconnect;
mod request;
mod restart_guard;
mod route_check;
pub(super) mod wakeups;
