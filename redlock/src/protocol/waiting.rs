//! Decides when to ask again. These rules can refuse or delay an acquisition, and never grant one.

pub(super) mod backoff;
pub(super) mod failure;
pub(super) mod load;
pub(super) mod readers;
pub(super) mod waiter;
