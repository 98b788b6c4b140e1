//! One independent lock store, and the contract that every backend must keep.
//!
//! The quorum needs little from a node. The node grants a name to one owner at a time, for at least a TTL. It
//! never changes what another owner has, and it refuses requests that arrive too late. How it does that
//! (scripts, pipelining, batching, reconnecting) is up to the backend.

mod abilities;
#[cfg_attr(
    not(any(feature = "redis", feature = "testing")),
    allow(dead_code, reason = "only nodes across a network estimate clocks")
)]
pub(crate) mod clock;
pub(crate) mod description;
mod error;
mod examination;
pub(crate) mod fence;
mod finding;
mod mark;
mod page;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::id::{Instant, LockName, OwnerToken, Ttl};

/// Another name of [`MemoryStatus`].
pub use crate::id::MemoryStatus as Standing;
/// Another name of [`NodeSetConfig`].
pub use crate::id::NodeSetConfig as Charter;
pub use crate::id::{Incarnation, Marker, MemoryStatus, NodeSetConfig, Stage};
pub use abilities::{Abilities, Durability, LateRequests};
pub use clock::ClockReading;
pub use description::{Description, OwnerId};
pub use error::{Effect, NodeError, NodeErrorKind};
pub use examination::Examination;
pub(crate) use examination::is_this_machine;
pub use fence::{Fence, Raise};
pub use finding::{Finding, FindingKind, Persistence, Severity};
pub use mark::{Mark, MarkRequest};
pub use page::NamePage;

/// Takes the answer to a request: see [`Node::submit`].
pub type ReplyTo<T> = Box<dyn FnOnce(Result<T, NodeError>) + Send + 'static>;

/// The result of a node operation. Nothing is sent before the first poll.
pub type NodeFuture<T> = Pin<Box<dyn Future<Output = Result<T, NodeError>> + Send + 'static>>;

/// Completes when a watched name may be free: see [`Node::watch`].
pub type Watch = NodeFuture<()>;

/// One independent lock store: a Redis master, an etcd ensemble, a table in memory, or your own
/// implementation.
///
/// # Contract
/// * **Polling.** The first poll sends the request. On one connection, requests are sent in the order of
///   their first polls, so that a later release cannot overtake an earlier acquire. The futures need no
///   particular runtime.
/// * **Dropping** a returned future abandons the answer, not the request. Its effect is then unknown.
/// * **No retries.** A request takes effect at most once. The caller decides whether to ask again.
/// * **Deadlines.** A store refuses a request that it would run after its `deadline`
///   ([`RefusalReason::Stale`]). The store's own time counts, because a paused server runs its queued
///   requests when it wakes. A store that cannot refuse late requests must ensure that their grants end no
///   later than if they had run in time ([`Abilities::late_requests`]).
/// * **Bounded memory.** A store that does not answer costs a bounded amount of memory. Further requests are
///   refused with [`NodeErrorKind::Overloaded`] and [`Effect::None`].
///
/// The trait is dyn-safe. Requests and replies may get new fields.
pub trait Node: Send + Sync + fmt::Debug + 'static {
    /// The name of this node for people: its address without credentials. The nodes of a quorum must have
    /// different addresses.
    fn address(&self) -> &str;

    /// What this kind of node can do. The default promises little.
    fn abilities(&self) -> Abilities {
        Abilities::default()
    }

    /// Connects if necessary, and returns the identity of the node.
    ///
    /// Idempotent. Completes as soon as the node is usable or the first attempt has failed. After a failure,
    /// further attempts are made in the background.
    fn probe(self: Arc<Self>) -> NodeFuture<Identity>;

    /// Grants `name` to `owner` for at least `ttl`, unless somebody else has it.
    ///
    /// Idempotent for one owner: if `owner` already has the name, it is granted again with a fresh TTL, and
    /// its fencing counter does not change. If the request has a fence, the grant must contain the counter,
    /// because a lock without a settled token is not held.
    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply>;

    /// Extends the hold of `owner` to at least `ttl` from now on, and never shortens it. Refused unless
    /// `owner` has the name, or nobody has it and the request says to restore it.
    ///
    /// Idempotent.
    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply>;

    /// Raises the fencing counter of the name to at least `to`. Refused unless `owner` has the name.
    ///
    /// Idempotent. A request whose answer was abandoned can still raise the counter, but has no other effect.
    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply>;

    /// Removes the name from `owner`. Never affects another owner, and is never refused, however late it
    /// arrives.
    ///
    /// Idempotent.
    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released>;

    /// Sends a request at once, and gives the answer to the function that comes with it. Optional: by default
    /// the request is handed back, and the caller uses the methods above.
    ///
    /// This saves a task that polls a future. The contract is the same. The function is called exactly once, on
    /// any thread, also before this returns, and while the node holds no lock. It must not block. Without an
    /// answer it is called soon after `give_up_at`, with [`NodeErrorKind::Timeout`] and [`Effect::Unknown`].
    fn submit(self: Arc<Self>, request: NodeRequest, _give_up_at: Instant) -> Option<NodeRequest> {
        Some(request)
    }

    /// Whether [`revoke`](Node::revoke) works. Implement both, or neither.
    ///
    /// This is none of the [`Abilities`], because a wrapper may pass those on without passing on `revoke`.
    fn can_revoke(&self) -> bool {
        false
    }

    /// Puts the [tombstone](OwnerToken::tombstone) of an owner in the owner's place, or where nobody has the name.
    /// The tombstone stays for `ttl`, and no shorter than the owner would have had the name. Refused if another
    /// owner has it. Optional: by default it is unsupported.
    ///
    /// Idempotent.
    fn revoke(self: Arc<Self>, _request: RevokeRequest) -> NodeFuture<Reply> {
        unsupported(self.address(), "this kind of node cannot revoke locks")
    }

    /// Returns the names that somebody may have. Some of them may be free. Optional: by default it is
    /// unsupported. Changes nothing.
    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        unsupported(self.address(), "this kind of node cannot list its locks")
    }

    /// As [`list`](Node::list), for a store that needs many requests for it. Each page has its own timeout.
    /// Optional: by default the whole list is one page.
    fn list_pages(self: Arc<Self>) -> NodeFuture<NamePage> {
        let names = self.list();
        Box::pin(async move { Ok(NamePage::new(names.await?, None)) })
    }

    /// Returns who has the name, and for how long. Changes nothing.
    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection>;

    /// Watches `name` for a caller that waits for it. Optional: by default a node does not notify, and is
    /// polled.
    ///
    /// Completes when the watch is active. From then on no release is missed. Either the name was free at
    /// that moment, or the returned [`Watch`] completes soon after it becomes free, by anybody's release or
    /// by the end of its TTL. A watch completes once, and may also complete without a reason. An error from
    /// either future means that the node cannot notify, or no longer can. Callers must always confirm with
    /// [`acquire`](Node::acquire), and also ask now and then without a notification.
    ///
    /// Changes nothing. Idempotent; watches of the same name are independent. Dropping either future ends the
    /// watch. What the store remembers of it disappears with the next change of the name, or with the
    /// connection.
    fn watch(self: Arc<Self>, _name: LockName) -> NodeFuture<Watch> {
        unsupported(self.address(), "this node does not tell when a name becomes free")
    }

    /// Reads the configuration of the store for [`preflight`](crate::preflight), and changes nothing. A
    /// setting that cannot be read is reported as [`FindingKind::Unreadable`], not as an error. By default
    /// nothing is known.
    ///
    /// Idempotent.
    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async { Ok(Examination::default()) })
    }

    /// The store's own clock according to its latest answer. `None` before the first answer, and if the store
    /// does not tell its time.
    fn clock(&self) -> Option<ClockReading>;

    /// What is known of the node's memory, without a request. It may be outdated.
    ///
    /// By default the node keeps no marker.
    fn standing(&self) -> MemoryStatus {
        MemoryStatus::Unguarded
    }

    /// The incarnation of the node's current memory, as far as it is known; `None` if the node has nothing
    /// that identifies it. An extension restores an owner's name only if the memory is not the one that
    /// granted it.
    fn incarnation(&self) -> Option<Incarnation> {
        None
    }

    /// Changes the node's marker, provided that it is still the one that [`standing`](Node::standing)
    /// returns. Returns the state after the change.
    ///
    /// Idempotent in its effect. If two clients change the same marker at once, only the first request has an
    /// effect.
    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        let _ = request;
        unsupported(self.address(), "the node keeps no marker")
    }
}

/// What a kind of node answers that lacks an optional operation.
fn unsupported<T: Send + 'static>(address: &str, why: &str) -> NodeFuture<T> {
    let error = NodeError::without_effect(&address.into(), NodeErrorKind::Unsupported, why);
    Box::pin(std::future::ready(Err(error)))
}

/// Asks a node to grant a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AcquireRequest {
    /// The name to lock.
    pub name: LockName,
    /// The owner, with a new token for every round.
    pub owner: OwnerToken,
    /// How long the owner must have the name at least.
    pub ttl: Ttl,
    /// The node must not run the request after this time.
    pub deadline: Instant,
    /// Advances the fencing counter of the name, and asks for its value. `None` to leave it alone.
    pub fence: Option<Fence>,
    /// A text that [`inspect`](Node::inspect) returns for as long as the owner has the name. `None` for no
    /// text. A store may ignore it if there is no fence.
    pub description: Option<Description>,
}

/// Asks a node to extend a hold.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ExtendRequest {
    /// The name.
    pub name: LockName,
    /// The owner that has it.
    pub owner: OwnerToken,
    /// How long the owner must have the name at least, from now on.
    pub ttl: Ttl,
    /// The node must not run the request after this time, which is the end of the owner's current validity.
    pub deadline: Instant,
    /// Raises the fencing counter of the name. `None` to leave it alone.
    pub fence: Option<Raise>,
    /// Give the name to the owner if nobody has it. Set if the node has lost its memory since it granted, or
    /// has never voted.
    pub restore: bool,
    /// Replaces the description from the acquisition. `None` to keep that one. If the name is restored, this
    /// description is stored with it. See [`AcquireRequest::description`].
    pub description: Option<Description>,
}

/// Asks a node to raise the fencing counter of a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RaiseRequest {
    /// The name.
    pub name: LockName,
    /// The owner that has it.
    pub owner: OwnerToken,
    /// How long the owner may still have the name. The counter is kept for longer than that.
    pub ttl: Ttl,
    /// The node must not run the request after this time.
    pub deadline: Instant,
    /// The value to raise it to.
    pub fence: Raise,
}

/// Asks a node to release a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ReleaseRequest {
    /// The name.
    pub name: LockName,
    /// The owner that has it.
    pub owner: OwnerToken,
    /// The latest deadline of this owner's requests to this node that were never answered. `None` if there
    /// are none.
    pub unsettled: Option<Instant>,
}

/// Asks a node to revoke an owner: see [`Node::revoke`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RevokeRequest {
    /// The name.
    pub name: LockName,
    /// The owner that was seen to have it.
    pub owner: OwnerToken,
    /// How long the tombstone must stay at least.
    pub ttl: Ttl,
    /// The node must not run the request after this time.
    pub deadline: Instant,
    /// How long the node keeps the name's fencing counter beyond that.
    pub retention: Duration,
    /// Who revokes. [`inspect`](Node::inspect) returns it with the tombstone.
    pub description: Option<Description>,
}

/// A request, and who takes its answer: see [`Node::submit`].
#[non_exhaustive]
pub enum NodeRequest {
    /// [`Node::acquire`]
    Acquire(AcquireRequest, ReplyTo<Reply>),
    /// [`Node::extend`]
    Extend(ExtendRequest, ReplyTo<Reply>),
    /// [`Node::raise`]
    Raise(RaiseRequest, ReplyTo<Reply>),
    /// [`Node::release`]
    Release(ReleaseRequest, ReplyTo<Released>),
}

impl RevokeRequest {
    /// A request with these fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Self {
        Self { name, owner, ttl, deadline, retention: Duration::ZERO, description: None }
    }
}

impl AcquireRequest {
    /// A request with these fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Self {
        Self { name, owner, ttl, deadline, fence: None, description: None }
    }
}

impl ExtendRequest {
    /// A request with these fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Self {
        Self { name, owner, ttl, deadline, fence: None, restore: false, description: None }
    }
}

impl RaiseRequest {
    /// A request with these fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant, fence: Raise) -> Self {
        Self { name, owner, ttl, deadline, fence }
    }
}

impl ReleaseRequest {
    /// A request with these fields.
    pub fn new(name: LockName, owner: OwnerToken, unsettled: Option<Instant>) -> Self {
        Self { name, owner, unsettled }
    }
}

/// The answer of a node to a request for its vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The owner has the name for at least the requested TTL.
    Granted(Grant),
    /// The owner does not have the name, and the request has changed nothing.
    Refused(Refusal),
}

/// The details of a granted vote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// The fencing counter of the name, if the request had a fence.
    pub counter: Option<u64>,
    /// The memory that stores the grant.
    pub incarnation: Option<Incarnation>,
    /// The configuration in the node's marker at the time of the grant.
    pub charter: Option<NodeSetConfig>,
}

impl Grant {
    /// A grant for a request with a fence, with the value of the counter.
    pub fn with_counter(counter: u64) -> Self {
        Self { counter: Some(counter), ..Self::default() }
    }

    /// Adds the memory that stores the grant.
    #[must_use]
    pub fn in_memory(self, incarnation: Option<Incarnation>) -> Self {
        Self { incarnation, ..self }
    }

    /// Adds the configuration in the node's marker.
    #[must_use]
    pub fn under(self, charter: Option<NodeSetConfig>) -> Self {
        Self { charter, ..self }
    }
}

/// Why a node did not grant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// The reason.
    pub reason: RefusalReason,
    /// How long the current owner still has the name without an extension, or how long the quarantine still
    /// lasts. `None` if neither applies, or if no end is set.
    pub remaining: Option<Duration>,
    /// The current owner, if the node names it. Different owners on different nodes mean that several clients
    /// have split the votes.
    pub owner: Option<OwnerId>,
}

impl Refusal {
    /// A refusal for `reason`. `remaining` is the time that the current owner has left.
    pub fn new(reason: RefusalReason, remaining: Option<Duration>) -> Self {
        Self { reason, remaining, owner: None }
    }

    /// Adds the current owner.
    #[must_use]
    pub fn of_owner(self, owner: OwnerId) -> Self {
        Self { owner: Some(owner), ..self }
    }
}

/// Why a node does not grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RefusalReason {
    /// Another owner has the name.
    #[error("held by another owner")]
    Held,
    /// For an extension: nobody has the name on this node.
    #[error("the key is gone")]
    Missing,
    /// The request arrived after its deadline.
    #[error("the request came after its deadline")]
    Stale,
    /// The fencing counter of the name has reached its maximum, so there is no greater token.
    #[error("its fencing counter is at its end")]
    Exhausted,
    /// The node may have forgotten locks that are still held, so it grants no new ones for now.
    #[error("in quarantine, since its memory is new")]
    Quarantined,
}

/// The answer of a node to a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Released {
    /// Whether the owner had the name when the release ran.
    pub was_held: bool,
    /// Whether the requests behind [`ReleaseRequest::unsettled`] can no longer take effect. True if there
    /// were none.
    pub settled: bool,
}

impl Released {
    /// An answer with these fields.
    pub fn new(was_held: bool, settled: bool) -> Self {
        Self { was_held, settled }
    }
}

/// What a node says about a name.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inspection {
    /// Whether anybody has the name.
    pub held: bool,
    /// How long the owner still has it without an extension. `None` if the name is free, or held without an
    /// end.
    pub remaining: Option<Duration>,
    /// The fencing counter of the name; `None` if there is none.
    pub counter: Option<u64>,
    /// The current owner, for comparison only. `None` if the name is free, or if the store does not say.
    pub owner: Option<OwnerId>,
    /// The current owner's description of itself. Never that of an earlier owner.
    pub description: Option<Description>,
}

impl Inspection {
    /// An inspection with these results.
    pub fn new(held: bool, remaining: Option<Duration>) -> Self {
        Self { held, remaining, counter: None, owner: None, description: None }
    }

    /// Adds the fencing counter.
    #[must_use]
    pub fn with_counter(self, counter: Option<u64>) -> Self {
        Self { counter, ..self }
    }

    /// Adds the current owner and its description.
    #[must_use]
    pub fn of_owner(self, owner: OwnerId, description: Option<Description>) -> Self {
        Self { owner: Some(owner), description, ..self }
    }
}

/// The identity of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity {
    /// Identifies the server process behind the address, for example by the `run_id` of a Redis. Two nodes
    /// with the same value are the same server. A node of several processes, such as a Cluster, joins their
    /// values with `+`.
    pub instance: Option<String>,
    /// The version that the store reports.
    pub version: Option<String>,
    /// No fencing counter on the node exceeds this value.
    pub ceiling: Option<u64>,
}
