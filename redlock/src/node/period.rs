//! Requests for the record of a period.

use std::sync::Weak;
use std::time::Duration;

use super::ShutdownHold;
use crate::id::{LockName, PeriodRecord, Ttl};

/// A store keeps a record this much longer than needed, because its clock may differ from the
/// median.
const EXPIRY_MARGIN: Duration = Duration::from_secs(60);

/// The key prefixes that a request for period records covers.
///
/// Clients with different prefixes can share a store, and then share its node set. A change of that
/// set must copy the records of all of them, or their jobs run twice in one period. A node that
/// keeps a [marker](super::Node::memory_status) must therefore tell the two scopes apart, unless
/// its store has no prefixes. A node without a marker may ignore the scope, because its
/// node set cannot be changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeriodScope {
    /// The records of this client. Names have no prefix, and the node adds its own.
    OwnPrefix,
    /// The records of all clients of the store. Each name includes its prefix, as `prefix:name`,
    /// and the node adds none.
    AllPrefixes,
}

impl PeriodScope {
    /// The prefix that a node adds to a name in this scope, given its own.
    #[cfg(any(feature = "redis", feature = "memcached"))]
    pub(crate) fn prefix(self, own: &str) -> &str {
        match self {
            Self::OwnPrefix => own,
            Self::AllPrefixes => "",
        }
    }
}

/// Reads or writes the record of a period: see [`Node::period`](super::Node::period).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PeriodRequest {
    /// The name of the lock, with or without a prefix: see [`PeriodScope`].
    pub name: LockName,
    /// `None` to only read.
    pub write: Option<PeriodWrite>,
}

/// A record to store.
#[derive(Debug, Clone)]
pub struct PeriodWrite {
    /// The record.
    pub record: PeriodRecord,
    /// The median time of the nodes, in microseconds.
    pub(crate) now: u64,
    /// Whether the job has already run. A node behind sentinels then fails the write unless it is
    /// sure to survive a planned failover.
    #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Redis has failovers"))]
    pub(crate) is_success: bool,
    /// Asks a node behind sentinels to repeat the write after a failover. It is valid until the
    /// reply.
    pub(crate) hold: Option<Weak<dyn ShutdownHold>>,
}

impl PeriodRequest {
    /// Creates a read-only request.
    pub fn read(name: LockName) -> Self {
        Self { name, write: None }
    }
}

impl PeriodWrite {
    pub(crate) fn new(record: PeriodRecord, now: u64) -> Self {
        Self { record, now, is_success: false, hold: None }
    }

    /// Whether the record replaces the stored one.
    pub fn replaces(&self, stored: Option<&PeriodRecord>) -> bool {
        stored.is_none_or(|stored| stored.version < self.record.version)
    }

    /// The minimum time for which the node must keep the record. Keeping it longer does no harm.
    pub fn retention(&self) -> Duration {
        Duration::from_micros(self.record.expires.saturating_sub(self.now)).min(Ttl::MAX) + EXPIRY_MARGIN
    }

    /// Whether a record of any name was obsolete when this write was sent. A store without expiry
    /// may then delete it.
    pub fn may_delete(&self, other: &PeriodRecord) -> bool {
        Duration::from_micros(self.now.saturating_sub(other.expires)) > EXPIRY_MARGIN
    }
}
