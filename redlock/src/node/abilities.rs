//! The abilities of a kind of node. Used to choose and check nodes.

use std::time::Duration;

use crate::id::PeriodLoss;

/// The abilities of a node. They never change, and are known without asking the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Abilities {
    /// Whether grants contain a fencing counter. Nodes without it can only be used if fencing is
    /// off.
    pub fencing: bool,
    /// TTLs are rounded up to a multiple of this. Zero if they are exact.
    pub ttl_granularity: Duration,
    /// The longest supported TTL. A longer one is refused with
    /// [`NodeErrorKind::Unsupported`](super::NodeErrorKind::Unsupported). `None` if every
    /// [`Ttl`](crate::Ttl) is supported.
    pub longest_ttl: Option<Duration>,
    /// Whether [`Node::watch`](super::Node::watch) reports when a name becomes free.
    pub notification: bool,
    /// The effect of a restart of the store on its locks.
    pub durability: Durability,
    /// The effect of a request that the store runs after its deadline.
    pub late_requests: LateRequests,
    /// How many consecutive round trips or disk writes an acquisition usually takes, at least 1.
    /// The default [node timeout](crate::LocksBuilder::node_timeout) is multiplied by this.
    pub round_trips: u32,
    /// Whether the clock that ends TTLs can be set while the store runs. Such clocks are watched
    /// ([`LocksBuilder::restart_guard`](crate::LocksBuilder::restart_guard)), so the node must
    /// report its time ([`Node::clock`](super::Node::clock)).
    pub settable_clock: bool,
    /// Whether inspections return the owner of a name and its
    /// [description](super::AcquireRequest::description), at least for requests with a fence.
    pub descriptions: bool,
    /// Whether a lock stays for its TTL if its holder's process ends.
    /// [`Lock::hold_at_least`](crate::Lock::hold_at_least) needs it.
    pub outlives_holder: bool,
    /// Whether [`Node::revoke`](super::Node::revoke) works.
    pub can_revoke: bool,
    /// Whether the node keeps wait queues. A quorum uses them if all of its nodes do.
    ///
    /// Such a node implements [`leave_queue`](super::Node::leave_queue) and
    /// [`watch_blocker`](super::Node::watch_blocker). It refuses an acquire with a
    /// [`place`](super::AcquireRequest::place) while an earlier ticket has a live entry, and names
    /// the nearest one ([`Refusal::behind`](super::Refusal::behind)). That refusal, and one for a
    /// holder, stores an entry for [`QueuePlace::lifetime`](super::QueuePlace::lifetime). Writers
    /// without a place ignore the queue.
    pub has_queue: bool,
    /// Whether the node accepts requests with [`LockMode::Shared`](super::LockMode::Shared). Other
    /// nodes never get one.
    ///
    /// Such a node also [has a queue](Self::has_queue). It keeps one entry for each reader, with
    /// its own expiry. The operations treat that entry as they treat the name for a writer, and use
    /// the name's fencing counter.
    ///
    /// * While an entry lasts, writers find the name held by
    ///   [`OwnerId::SHARED`](super::OwnerId::SHARED).
    /// * No request adds an entry while a writer has the name, or alongside the reader's own
    ///   tombstone.
    /// * An acquire is refused behind the ticket of an earlier writer; without a place, of any
    ///   writer. It is also refused at
    ///   [`ReaderEntry::MAX_PER_NAME`](super::ReaderEntry::MAX_PER_NAME) entries. Neither applies
    ///   to a restore.
    /// * The tombstone of a reader bars that reader and all writers, but no other reader.
    /// * A reader's [watch](super::Node::watch_blocker) of a writer also completes if other readers
    ///   have followed that writer.
    pub can_share: bool,
    /// Whether the node keeps the records of [`Lock::once_per`](crate::Lock::once_per). Such a node
    /// implements [`Node::period`](super::Node::period), and has [fencing counters](Self::fencing).
    pub has_periods: bool,
    /// The routine event that erases the node's period records, whatever its configuration.
    pub(crate) period_loss: Option<PeriodLoss>,
    /// Whether clients repeat the preflight checks regularly. Such a server can begin to evict keys,
    /// and the other nodes of a quorum can mask its faults. An ensemble or a directory is usually
    /// the only node.
    pub(crate) needs_regular_checks: bool,
    /// Whether an extension waits for replicas after the server's reply, and so uses its
    /// `ReplyNotice`.
    pub(crate) awaits_replicas: bool,
    /// Whether a lost fencing counter has no floor, and the store's clock shows only whole seconds.
    pub(crate) counts_from_coarse_clock: bool,
    /// Whether a watch takes a place among the waiters for the name. Only a caller that wants the
    /// lock may start one.
    pub(crate) watch_joins_queue: bool,
    /// Why a client with the restart guard must refuse this node, if it must.
    pub(crate) guard_gap: Option<GuardGap>,
    /// The length of the quarantine that the node enforces by itself, if it allows longer TTLs.
    pub(crate) own_quarantine: Option<Duration>,
}

/// Why the restart guard cannot protect a built-in node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(dead_code, reason = "no backend has all gaps")]
pub(crate) enum GuardGap {
    /// A Redis Cluster. A marker on each master would miss flushes and slot migrations.
    Cluster,
    /// Several memcached servers that divide the names among them.
    Shards,
    /// A directory that systemd removes when its user logs out.
    ClearedAtLogout,
    /// A directory that other processes do not find at the same path.
    PrivateTmp,
    /// The node was started without its part of the guard.
    StartedWithout,
    /// The node was started with a quarantine that is shorter than the client's longest TTL.
    ShortQuarantine,
}

/// The effect of a restart of the store on its locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Durability {
    /// The locks are lost.
    None,
    /// Depends on the configuration of the store.
    Configurable,
    /// The locks are kept. A grant is on disk, or on a majority of the store's members, before it
    /// is confirmed.
    Durable,
}

/// The effect of a request that the store runs after its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LateRequests {
    /// The store refuses it with [`RefusalReason::Stale`](super::RefusalReason::Stale).
    Refused,
    /// The store may run it, but the grant ends no later than if it had run in time, plus or minus
    /// `ttl_granularity`. Its end was fixed when the request was sent, or it belongs to a lease or
    /// session that began before.
    EndsInTime,
}

impl Default for Abilities {
    /// The abilities of a node that declares none: fencing counters, exact TTLs of any length, a
    /// clock that can be set, and none of the optional features.
    fn default() -> Self {
        Self {
            fencing: true,
            ttl_granularity: Duration::ZERO,
            longest_ttl: None,
            notification: false,
            durability: Durability::Configurable,
            late_requests: LateRequests::Refused,
            round_trips: 1,
            settable_clock: true,
            descriptions: false,
            outlives_holder: true,
            can_revoke: false,
            has_queue: false,
            can_share: false,
            has_periods: false,
            period_loss: None,
            needs_regular_checks: false,
            awaits_replicas: false,
            counts_from_coarse_clock: false,
            watch_joins_queue: false,
            guard_gap: None,
            own_quarantine: None,
        }
    }
}
