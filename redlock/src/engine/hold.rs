//! Keeps leases on the nodes: their rounds, their renewal and their release.
//!
//! Only [`lease`] sends acquires, extensions and releases. A [`lease_guard`] owns a lease, unless
//! [`work`] has taken it over, and [`open_leases`] reaches all of them at once.
//!
//! The rest only orders and paces: [`renewal`] and its [`schedule`], the waiters of this process
//! ([`local_queue`]), and those on the nodes ([`wait_queue`]). This layer may use `fleet` and
//! `dispatch`.

pub(crate) mod description;
pub(crate) mod error;
pub(crate) mod holder;
pub(crate) mod lease;
pub(crate) mod lease_guard;
pub(crate) mod local_queue;
pub(crate) mod lock_key;
pub(crate) mod open_leases;
pub(crate) mod open_tickets;
pub(crate) mod recent_names;
pub(crate) mod renewal;
pub(crate) mod schedule;
pub(crate) mod wait_queue;
pub(crate) mod work;
