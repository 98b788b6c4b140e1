//! The error types, and what is still held after each of them.
//!
//! | error | when | what is still held |
//! |---|---|---|
//! | [`BuildError`] | A setting or a node is misconfigured ([`preflight`]), or no quorum replies. | nothing |
//! | [`AcquireError`] | Somebody else holds the lock, too few nodes reply, or the request was invalid. | nothing |
//! | [`GroupsError`] | The groups cannot be used together. | nothing |
//! | [`ExtendError`] | The validity was not extended. | the lock, unless the error says that it was lost or released |
//! | [`ReleaseError`] | The lock was lost before the release, or no quorum has confirmed the release yet. | nothing |
//! | [`ListError`] | Too few nodes have listed their locks. | nothing |
//! | [`RevokeError`] | A holder was not told to stop. | nothing |
//! | [`CampaignError`] | The candidate was not elected. | nothing |
//! | [`ProclaimError`] | The value was not published. | the leadership, as before |
//! | [`LeaderError`] | The leader is not known. | nothing |
//! | [`RunError`] | The lock was not acquired, or was lost before the work had ended. | nothing |
//!
//! Errors include each node's reply, and never contain a password or an owner token. [`RunError`],
//! [`CampaignError`] and [`ProclaimError`] leave the details to their `source()`: print the whole
//! chain, as `anyhow` does, or use `{error:#}`. [`LostReason`] says why a lock was lost.
//!
//! The `Debug` output of an error equals `{error:#}`, so `unwrap`, and a `main` that returns the
//! error, print the message and its advice. [`LostReason`] and [`node::RefusalReason`] print the
//! name of their variant.
//!
//! To tell a busy lock from an outage, [`AcquireError`], [`RunError`] and [`CampaignError`] have
//! `is_busy()`, `is_unavailable()` and `retry_after()`. Their `public_text()` never contains
//! addresses or names.

use crate::{
    AcquireError, BuildError, CampaignError, ExtendError, GroupsError, LeaderError, ListError, LostReason,
    ProclaimError, ReleaseError, RevokeError, RunError, node, preflight,
};
