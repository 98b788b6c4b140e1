//! The findings that several stores word alike.
#![cfg_attr(
    not(all(feature = "redis", feature = "memcached")),
    allow(dead_code, reason = "no store reports all of them")
)]

use std::time::Duration;

use super::{Code, Detail, Finding};

impl Finding {
    /// The library supports this version of the server.
    pub(crate) fn version(version: &str) -> Self {
        Code::Version.good(format!("version {version}"))
    }

    pub(crate) fn never_evicts() -> Self {
        Code::NeverEvicts.good("evicts nothing")
    }

    pub(crate) fn encrypted() -> Self {
        Code::Encrypted.good("encrypted")
    }

    pub(crate) fn plain_text() -> Self {
        Code::PlainText
            .warning("is reached in plain text: passwords and tokens can be read in transit")
            .with_advice("use TLS (rediss://, zookeepers://), or a network that nobody else can read")
    }

    pub(crate) fn closes_idle(after: Duration) -> Self {
        Code::ClosesIdle
            .note(format!("closes idle connections after {after:?} (timeout); they are opened again"))
    }

    /// The node did not let this client read `what`.
    pub(crate) fn unreadable(what: &str, reason: &str) -> Self {
        Code::UnreadableSetting
            .unknown(format!("{what} could not be read: {reason}"))
            .with_advice("allow this client to read it, or check it by hand")
    }

    /// The node refuses every write because of its state, which may change by itself. `reason` is
    /// the node's own error message.
    pub(crate) fn refuses_writes(reason: &str) -> Self {
        Code::RefusesWrites
            .error(format!("refuses every write, and so every lock: {reason}"))
            .with_advice("make it accept writes; until then it grants no locks")
            .with_detail(Detail::RefusesWrites { reason: reason.to_owned(), is_caused_by_setting: false })
    }
}
