//! One independent lock store, and the contract that every backend must keep.
//!
//! The quorum needs little from a node. The node grants a name to one owner at a time, for at least
//! a TTL. It never changes what another owner holds, and it refuses requests that arrive too late.
//! How it does that (scripts, pipelining, batching, reconnecting) is up to the backend.

mod abilities;
mod cause;
#[cfg_attr(
    not(any(feature = "redis", feature = "testing")),
    allow(dead_code, reason = "only nodes across a network estimate clocks")
)]
pub(crate) mod clock;
pub(crate) mod description;
mod ensemble;
mod error;
mod examination;
pub(crate) mod fence;
mod finding;
mod forecast;
mod notice;
mod page;
mod period;
mod queue;
mod reply;
mod request;
mod sharing;
// Not re-exported: with `use node::*`, both traits would offer each method of a wrapper.
pub mod wrapper;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use crate::id::{Instant, LockName};

pub(crate) use crate::id::PeriodLoss;
pub use crate::id::{
    Incarnation, Mark, MarkRequest, Marker, MemoryStatus, NodeSetConfig, OwnerId, PeriodRecord, Stage,
};
pub(crate) use abilities::GuardGap;
pub use abilities::{Abilities, Durability, LateRequests};
pub(crate) use cause::Cause;
pub use clock::ClockReading;
pub use description::Description;
pub(crate) use ensemble::{EnsembleNode, IdStatus};
pub use error::{Effect, NodeError, NodeErrorKind};
#[cfg(feature = "redis")]
pub(crate) use examination::AofDefect;
#[cfg(feature = "_server")]
pub(crate) use examination::Diagnosis;
pub use examination::Examination;
pub(crate) use examination::{AofSetup, LockDurations, SettingsAccess, is_this_machine};
pub use fence::{Fence, Raise};
#[cfg(any(feature = "etcd", feature = "zookeeper"))]
pub(crate) use finding::unreachable_advice;
pub(crate) use finding::{Code, Detail};
pub use finding::{Finding, Severity};
pub(crate) use forecast::{Expiring, Forecast, Hazard, Level};
pub(crate) use notice::ReplyNotice;
pub use page::NamePage;
pub use period::{PeriodRequest, PeriodScope, PeriodWrite};
pub use queue::{Blocker, QueuePlace, Ticket};
pub use reply::{Grant, Identity, Inspection, Refusal, RefusalReason, Released, Reply};
pub(crate) use request::ShutdownHold;
pub use request::{AcquireRequest, ExtendRequest, NodeRequest, RaiseRequest, ReleaseRequest, RevokeRequest};
pub use sharing::{LockMode, ReaderEntry};

/// The callback for the reply to a request: see [`Node::submit`].
pub type ReplyTo<T> = Box<dyn FnOnce(Result<T, NodeError>) + Send + 'static>;

/// The result of a node operation. Nothing is sent before the first poll.
pub type NodeFuture<T> = Pin<Box<dyn Future<Output = Result<T, NodeError>> + Send + 'static>>;

/// Completes when a watched name may be free: see [`Node::watch`].
pub type Watch = NodeFuture<()>;

/// One independent lock store: a Redis master, an etcd ensemble, a table in memory, or your own
/// implementation. To wrap a node, implement [`NodeWrapper`](wrapper::NodeWrapper) instead: it
/// forwards the optional methods, on which the restart guard depends.
///
/// # Contract
/// The conformance suite (`redlock::testing::conformance`) checks these rules, those of each
/// method, and those of [`Fence`].
///
/// * **Atomicity.** A request checks and writes in one atomic step, such as a script, a transaction
///   or a compare-and-swap. A read with a later, unconditional write can give a lock two holders.
/// * **Owners.** A name has one owner at a time. Ownership is determined by the owner token,
///   whichever client sends it.
/// * **Expiry.** A grant lasts for at least its TTL, and no acquire or extension shortens it.
///   Without an extension it ends soon afterwards.
/// * **Refusals** change nothing but the wait queue. [`RefusalReason::Held`] comes with the
///   [remaining time](Refusal::remaining), and names the [current owner](Refusal::owner) or nobody.
/// * **Names** are any bytes, up to [`LockName::MAX_BYTES`]. Different names or prefixes are
///   different locks, and no name collides with the backend's internal keys.
/// * **Polling.** The first poll sends the request, which then takes effect without further
///   polling. On one connection, requests run in the order of their first polls, so that a later
///   release cannot overtake an earlier acquire. With an async driver, pass the requests through a
///   channel to one task.
/// * **Runtimes.** Any executor may poll the futures, and the first poll may run in the caller's
///   thread. A future may use tokio's timers and tasks if the program uses its locks only within a
///   tokio runtime. For the blocking API, leave them to that one task.
/// * **No blocking.** Neither a method nor its future may block its thread. That thread also renews
///   all locks of the client, so a blocking call stops their renewals. Run a blocking driver on a
///   thread of its own.
/// * **Panics.** A panic fails only that request, with [`Effect::Unknown`].
/// * **Dropping** a returned future abandons the reply, not the request. Its effect is then
///   unknown.
/// * **No retries.** A request takes effect at most once. The caller decides whether to send it
///   again.
/// * **Deadlines.** A store refuses a request that it would run after its `deadline`
///   ([`RefusalReason::Stale`]). The store's own time counts, because a paused server runs its
///   queued requests when it wakes. A store that cannot refuse late requests must ensure that their
///   grants end no later than if they had run in time ([`Abilities::late_requests`]).
/// * **Errors.** A store that does not reply does not vote. An error has [`Effect::None`] only if
///   the request has not run, and never will.
/// * **Durability.** A [durable](Durability::Durable) store keeps its locks and counters across a
///   restart.
/// * **Bounded memory.** A store that does not reply costs a bounded amount of memory. Further
///   requests are refused with [`NodeErrorKind::Overloaded`] and [`Effect::None`].
///
/// The trait is dyn-safe. Requests and replies may get new fields.
///
/// With hooks to pause, restart and empty the store, the conformance suite checks more. Throw that
/// store away afterwards.
pub trait Node: Send + Sync + fmt::Debug + 'static {
    /// The display name of this node: its address without credentials. The nodes of a quorum must
    /// have different addresses. It never changes, and is the same for all clients of a store.
    /// `Debug` must not show secrets either.
    fn address(&self) -> &str;

    /// The abilities of this kind of node. They never change, and are the same for all clients of a
    /// store. The default promises little. Declare only those whose methods you implement.
    fn abilities(&self) -> Abilities {
        Abilities::default()
    }

    /// Connects if necessary, and returns the identity of the node. All clients of a store see the
    /// same [instance](Identity::instance), and no fencing counter exceeds the
    /// [ceiling](Identity::ceiling).
    ///
    /// Idempotent. Completes as soon as the node is usable or the first attempt has failed. After a
    /// failure, further attempts are made in the background.
    fn probe(self: Arc<Self>) -> NodeFuture<Identity>;

    /// Shortens the pause before the next attempt to connect, because a caller needs this node.
    /// Optional: `None` means that the node keeps its pace.
    ///
    /// The call requests one early attempt, and the future requests more while it is polled. It
    /// completes when the node is connected, or immediately if it already is. It fails if early
    /// attempts cannot help. The node must limit the rate of attempts, however often this is
    /// called.
    fn reconnect(&self) -> Option<NodeFuture<()>> {
        None
    }

    /// Grants `name` to `owner` for at least `ttl`, unless somebody else holds it.
    ///
    /// Idempotent for one owner: if `owner` already holds the name, it is granted again. The later
    /// of the two expiries then applies, and the fencing counter does not change.
    ///
    /// If the request has a [`Fence`], the grant must contain the counter, because a lock is held
    /// only once a quorum stores its token. A node without [counters](Abilities::fencing) never
    /// grants such a request. A TTL above [`Abilities::longest_ttl`] fails with
    /// [`NodeErrorKind::Unsupported`] and [`Effect::None`].
    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply>;

    /// Extends the hold of `owner` to at least `ttl` from now on, and never shortens it.
    ///
    /// Refused as [`Held`](RefusalReason::Held) if another owner holds the name. A free name is
    /// refused as [`Missing`](RefusalReason::Missing), unless the request says to
    /// [restore](ExtendRequest::restore) it. A grant, including a restore, applies the request's
    /// [`Raise`] and [description](ExtendRequest::description).
    ///
    /// Idempotent.
    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply>;

    /// Raises the fencing counter of the name to at least `to`, and returns the counter. The
    /// description stays. Refused as [`Held`](RefusalReason::Held) or
    /// [`Missing`](RefusalReason::Missing) unless `owner` holds the name.
    ///
    /// Idempotent. A request whose reply was abandoned can still raise the counter, but has no
    /// other effect.
    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply>;

    /// Removes the name from `owner`. Never affects another owner, and is never refused, however
    /// late it arrives. The description is removed with the lock, and the fencing counter stays.
    ///
    /// The reply says whether the owner [had the name](Released::was_held). It is
    /// [settled](Released::settled) only if the owner's
    /// [unanswered requests](ReleaseRequest::unsettled) have left nothing, and can no longer take
    /// effect. This must be true immediately if there are none, and otherwise some time after their
    /// deadline.
    ///
    /// Idempotent.
    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released>;

    /// Sends a request immediately, and passes the reply to its callback. Optional: by default the
    /// request is handed back, and the caller uses the methods above.
    ///
    /// This saves a task that polls a future. The contract is the same. The callback is called
    /// exactly once, on any thread, possibly before this returns, and while the node holds no lock.
    /// It must not block. Without a reply it is called soon after `give_up_at`, with
    /// [`NodeErrorKind::Timeout`] and [`Effect::Unknown`].
    fn submit(self: Arc<Self>, request: NodeRequest, _give_up_at: Instant) -> Option<NodeRequest> {
        Some(request)
    }

    /// Puts the [tombstone](crate::OwnerToken::tombstone) of an owner in the owner's place, or
    /// where nobody has the name. The tombstone stays for `ttl`, and no shorter than the owner
    /// would have had the name. Refused if another owner has it. Optional: see
    /// [`Abilities::can_revoke`].
    ///
    /// The owner's later extensions are refused as held by the tombstone.
    ///
    /// Idempotent.
    fn revoke(self: Arc<Self>, _request: RevokeRequest) -> NodeFuture<Reply> {
        unsupported(self.address(), "this kind of node cannot revoke locks")
    }

    /// Returns every name that somebody holds, and possibly free ones. A store that needs many
    /// requests for this returns several pages, each of which has its own timeout. Optional: by
    /// default it is unsupported. Read-only.
    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        unsupported(self.address(), "this kind of node cannot list its locks")
    }

    /// Returns who holds the name, and for how long. Read-only.
    ///
    /// The reply has the fencing counter, even if the name is free. A name that was never used has
    /// none. With [`Abilities::descriptions`], it has the current
    /// [owner and its description](Inspection::of_owner), byte for byte, and neither for a free
    /// name. [`Election::leader`](crate::Election::leader) needs both.
    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection>;

    /// Watches `name` for a caller that waits for it. Optional: by default a node does not notify,
    /// and is polled.
    ///
    /// Completes when the watch is active. From then on no release is missed. Either the name was
    /// free at that moment, or the returned [`Watch`] completes soon after it becomes free, by
    /// anybody's release or by the end of its TTL. A watch completes once, and may also complete
    /// spuriously. An error from either future means that the node cannot notify, or no longer can.
    /// Callers must always confirm with [`acquire`](Node::acquire), and also poll periodically
    /// without a notification.
    ///
    /// A watch of a free name completes soon. Watches of a held name must not keep completing
    /// immediately. Without [`Abilities::notification`], the call fails.
    ///
    /// Read-only and idempotent; watches of the same name are independent. Dropping either future
    /// ends the watch. What the store remembers of it disappears with the next change of the name,
    /// or with the connection.
    fn watch(self: Arc<Self>, _name: LockName) -> NodeFuture<Watch> {
        unsupported(self.address(), "this node sends no release notifications")
    }

    /// Removes an entry from a wait queue, and notifies the waiter behind it. Optional: see
    /// [`Abilities::has_queue`].
    ///
    /// Idempotent.
    fn leave_queue(self: Arc<Self>, _place: QueuePlace) -> NodeFuture<()> {
        unsupported(self.address(), "this kind of node has no wait queue")
    }

    /// As [`watch`](Node::watch), for a waiter in the queue. The watch also completes for a waiter
    /// that has left within the last [`QueuePlace::MAX_LIFETIME`].
    fn watch_blocker(self: Arc<Self>, _blocker: Blocker) -> NodeFuture<Watch> {
        unsupported(self.address(), "this kind of node has no wait queue")
    }

    /// Returns the period record of a name. A write first stores its record, atomically, if it
    /// [replaces](PeriodWrite::replaces) the stored one. Optional: see [`Abilities::has_periods`].
    ///
    /// `scope` says whether the node adds its key prefix to the name.
    ///
    /// The record is separate from the lock, and outlives the client. A quarantine does not affect
    /// it.
    ///
    /// Idempotent, and harmless however late it arrives.
    fn period(
        self: Arc<Self>,
        _scope: PeriodScope,
        _request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        unsupported(self.address(), "this kind of node keeps no period records")
    }

    /// Returns the names in `scope` that have a period record. [`period`](Node::period) must find
    /// each record under the listed name, in the same scope. Read-only. Optional, but
    /// [`Lock::once_per`](crate::Lock::once_per) needs it in a quorum of several nodes.
    fn list_periods(self: Arc<Self>, _scope: PeriodScope) -> NodeFuture<NamePage> {
        unsupported(self.address(), "this kind of node cannot list its period records")
    }

    /// Reads the configuration of the store for [`preflight`](crate::preflight), without modifying
    /// it. A setting that cannot be read is reported as [`Severity::Unknown`], not as an
    /// error. By default nothing is known. The first call may report readings that were taken with
    /// the latest [probe](Node::probe).
    ///
    /// Idempotent.
    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async { Ok(Examination::default()) })
    }

    /// The store's own clock according to its latest reply. `None` before the first reply, and if
    /// the store does not report its time. A store with a
    /// [settable clock](Abilities::settable_clock) must report it, or it never votes. That ability
    /// is on by default, so turn it off if this always returns `None`.
    fn clock(&self) -> Option<ClockReading>;

    /// The known status of the node's data, without a request. It may be outdated.
    ///
    /// By default the node does not keep a marker, and [`mark`](Node::mark) fails. These rules
    /// apply to a node that keeps one:
    ///
    /// * It does not grant locks after losing its data, until it has a new marker.
    /// * Its grants and [`incarnation`](Node::incarnation) name the marker's incarnation.
    /// * A change of the marker becomes visible to other clients after their next probe.
    /// * In quarantine, it refuses acquires as [`Quarantined`](RefusalReason::Quarantined), with
    ///   the remaining time. Releases, extensions and restores still work.
    /// * A quarantine counts from the creation of the marker, by the store's clock. [`Mark::Admit`]
    ///   cannot end it early. [`Mark::Init`] ends it immediately, and keeps the incarnation.
    /// * [`Mark::Join`] changes only the node set, and only in quarantine.
    /// * Fencing counters begin above the marker's [floor](Marker::floor), which never decreases.
    fn memory_status(&self) -> MemoryStatus {
        MemoryStatus::Unguarded
    }

    /// The node's current incarnation, as far as it is known; `None` if the node has nothing that
    /// identifies it. An extension restores an owner's name only if the incarnation is not the one
    /// that granted it. The [preflight checks](Node::examine) are repeated when it changes.
    fn incarnation(&self) -> Option<Incarnation> {
        None
    }

    /// Changes the node's marker, provided that it is still the one that
    /// [`memory_status`](Node::memory_status) returns. Returns the state after the change.
    ///
    /// Idempotent in its effect. If two clients change the same marker concurrently, only the first
    /// request has an effect.
    ///
    /// etcd and ZooKeeper keep no marker, but have a quarantine, which [`Mark::Init`] ends.
    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        let _ = request;
        unsupported(self.address(), "the node keeps no marker")
    }

    /// Replaces the node's [roster](Identity::roster) atomically, if it is still `expected`.
    /// Returns the roster that is stored afterwards. An empty text stands for none. Optional:
    /// without it, an edited list of nodes is not detected.
    ///
    /// The roster is part of the node's data. A quarantine does not affect it.
    fn swap_roster(self: Arc<Self>, _expected: Vec<u8>, _new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        unsupported(self.address(), "the node keeps no roster")
    }
}

/// The reply of a node that lacks an optional operation.
fn unsupported<T: Send + 'static>(address: &str, why: &str) -> NodeFuture<T> {
    let error = NodeError::not_applied(&address.into(), NodeErrorKind::Unsupported, why);
    Box::pin(std::future::ready(Err(error)))
}
