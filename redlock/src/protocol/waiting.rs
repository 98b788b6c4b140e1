//! Decides when to send requests. These rules can refuse or delay a request, and never grant a lock.

mod absences;
pub(super) mod backoff;
pub(super) mod failure;
pub(super) mod flow;
pub(crate) mod own_slots;
pub(super) mod readers;
pub(crate) mod spare;
pub(super) mod waiter;
pub(crate) mod yielding;
