//! How a node advances its fencing counters. All stores follow the same rule.

#[cfg(any(
    feature = "memory",
    feature = "file",
    feature = "zookeeper",
    feature = "etcd",
    feature = "memcached"
))]
mod counting;

use std::time::Duration;

#[cfg(any(feature = "memory", feature = "file"))]
pub(crate) use counting::MAX_LEAD_MICROS;
#[cfg(any(
    feature = "memory",
    feature = "file",
    feature = "zookeeper",
    feature = "etcd",
    feature = "memcached"
))]
pub(crate) use counting::{keep_for, next_counter};

/// How an acquire advances the fencing counter of a name.
///
/// A grant to a new owner stores and returns this counter, in the same atomic step. `now` is the
/// store's time in microseconds since 1970, and a missing counter is 0.
///
/// ```text
/// first   = max(counter + 1, clamp(hint, now - 1_000_000, now + 1_000_000))
/// counter = first + span - 1
/// ```
///
/// * The counter never decreases. It outlives the release and the expiry of its lock: see
///   [`retention`](Fence::retention).
/// * A store that depends on its clients' clocks may start a missing counter above its
///   [ceiling](super::Identity::ceiling), if that is far ahead of `now`.
/// * A repeated acquire of the current owner returns the counter unchanged.
/// * A request without a fence neither changes nor returns the counter.
/// * A counter never exceeds [`FencingToken::MAX`](crate::FencingToken::MAX). An acquire that would
///   pass it is refused as [`Exhausted`](super::RefusalReason::Exhausted), and changes nothing.
///   `hint` and `span` can be as large as `u64::MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fence {
    /// The median of the nodes' times as the client knows them, in microseconds. 0 if the client
    /// knows none. Nodes that follow the same hint reach the same value, which saves a round. For
    /// memcached without the restart guard, it is the client's wall clock if that is within 4 s of
    /// the median.
    pub hint: u64,
    /// How many tokens to reserve, at least 1. The counter then has the value of the last one.
    pub span: u64,
    /// How long the counter is kept after the requested TTL has ended. The time by which the
    /// counter is ahead of the node's clock, and one second, are added to this. After that time, no
    /// hint can lead to a smaller value.
    pub retention: Duration,
}

/// The minimum to which a fencing counter is raised.
///
/// A grant stores and returns `max(counter, to)`. Unlike a hint, `to` is not limited by the store's
/// time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Raise {
    /// The new minimum of the counter.
    pub to: u64,
    /// How long the counter is kept; see [`Fence::retention`].
    pub retention: Duration,
}

impl Fence {
    /// Creates a fence from its fields.
    pub fn new(hint: u64, span: u64, retention: Duration) -> Self {
        Self { hint, span, retention }
    }
}

impl Raise {
    /// Creates a raise from its fields.
    pub fn new(to: u64, retention: Duration) -> Self {
        Self { to, retention }
    }
}
