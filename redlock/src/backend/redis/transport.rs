//! Connections to a single server, and the [`login`] for them.
//!
//! Votes use the library's own [`connection`], which a [`connection_guard`] keeps open. Wake-ups
//! and each [`topology_query`] use a [`fred_client`].

pub(super) mod connection;
pub(super) mod connection_guard;
pub(super) mod fred_client;
pub(super) mod login;
pub(super) mod topology_query;
