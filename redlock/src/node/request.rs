//! The requests that a node receives.

use std::panic::RefUnwindSafe;
use std::sync::Weak;
use std::time::Duration;

use super::{Description, Fence, LockMode, QueuePlace, Raise, Released, Reply, ReplyNotice, ReplyTo, Ticket};
use crate::id::{Instant, LockName, OwnerToken, Ttl};

/// Asks a node to grant a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AcquireRequest {
    /// The name to lock.
    pub name: LockName,
    /// The owner, with a new token for every round.
    pub owner: OwnerToken,
    /// Whether the owner is a writer or a [reader](super::Abilities::can_share).
    pub mode: LockMode,
    /// The minimum time for which the owner must hold the name.
    pub ttl: Ttl,
    /// The node must not run the request after this time.
    pub deadline: Instant,
    /// Advances the fencing counter of the name, and asks for its value. `None` to leave it alone.
    pub fence: Option<Fence>,
    /// A text that [`inspect`](super::Node::inspect) returns for as long as the owner has the name.
    /// `None` for no text. A store may ignore it if there is no fence.
    pub description: Option<Description>,
    /// The caller's place in the [wait queue](super::Abilities::has_queue). `None` to ignore the
    /// queue.
    pub place: Option<QueuePlace>,
    /// The most that the node may [deduct](super::Grant::deduction) from the validity, less the
    /// time that it takes to reply.
    pub(crate) leeway: Duration,
    /// Tells a node that the program has started itself that the client has set `maxExpiration`.
    /// Any other node knows that from its configuration.
    #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Sentinel needs a proof"))]
    pub(crate) is_max_ttl_stated: bool,
}

/// Asks a node to extend a hold.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ExtendRequest {
    /// The name.
    pub name: LockName,
    /// The owner that holds it.
    pub owner: OwnerToken,
    /// Whether the owner is a writer or a [reader](super::Abilities::can_share).
    pub mode: LockMode,
    /// The minimum time for which the owner must hold the name, counted from now.
    pub ttl: Ttl,
    /// The node must not run the request after this time, which is the end of the owner's current
    /// validity.
    pub deadline: Instant,
    /// Raises the fencing counter of the name. `None` to leave it alone.
    pub fence: Option<Raise>,
    /// Whether to give the name to the owner if nobody holds it. Set if the node has lost its data
    /// since it granted, or has never voted.
    pub restore: bool,
    /// Replaces the description from the acquisition. `None` to keep that one. If the name is
    /// restored, this description is stored with it. See [`AcquireRequest::description`].
    pub description: Option<Description>,
    #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Redis waits for replicas"))]
    pub(crate) notice: Option<ReplyNotice>,
    /// See [`AcquireRequest::leeway`].
    pub(crate) leeway: Duration,
    /// See [`AcquireRequest::is_max_ttl_stated`].
    #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Sentinel needs a proof"))]
    pub(crate) is_max_ttl_stated: bool,
}

/// Asks a node to raise the fencing counter of a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RaiseRequest {
    /// The name.
    pub name: LockName,
    /// The owner that holds it.
    pub owner: OwnerToken,
    /// Whether the owner is a writer or a [reader](super::Abilities::can_share).
    pub mode: LockMode,
    /// How long the owner may still hold the name. The counter is kept for longer than that.
    pub ttl: Ttl,
    /// The node must not run the request after this time.
    pub deadline: Instant,
    /// The value to raise it to.
    pub fence: Raise,
    /// See [`AcquireRequest::leeway`]. A raise gains no validity, so its deduction has no effect.
    pub(crate) leeway: Duration,
    /// See [`AcquireRequest::is_max_ttl_stated`].
    #[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only Sentinel needs a proof"))]
    pub(crate) is_max_ttl_stated: bool,
}

/// Asks a node to release a name.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ReleaseRequest {
    /// The name.
    pub name: LockName,
    /// The owner that holds it.
    pub owner: OwnerToken,
    /// Whether the owner is a writer or a [reader](super::Abilities::can_share).
    pub mode: LockMode,
    /// The latest deadline of this owner's requests to this node that got no reply. `None` if there
    /// are none.
    pub unsettled: Option<Instant>,
    /// A ticket that leaves the wait queue of the name in the same request. A node may ignore it.
    pub(crate) leaving: Option<Ticket>,
    /// Asks a node behind sentinels to repeat the release after a failover. It is valid until the
    /// reply.
    pub(crate) hold: Option<Weak<dyn ShutdownHold>>,
}

/// Delays the shutdown of a client for as long as a node keeps it.
pub(crate) trait ShutdownHold: Send + Sync + RefUnwindSafe {}

/// Asks a node to revoke an owner: see [`Node::revoke`](super::Node::revoke).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RevokeRequest {
    /// The name.
    pub name: LockName,
    /// The owner that was seen to hold it.
    pub owner: OwnerToken,
    /// Whether the owner is a writer or a [reader](super::Abilities::can_share).
    pub mode: LockMode,
    /// The minimum time for which the tombstone must stay.
    pub ttl: Ttl,
    /// The node must not run the request after this time.
    pub deadline: Instant,
    /// How long the node keeps the name's fencing counter beyond that.
    pub retention: Duration,
    /// The revoker's description. [`inspect`](super::Node::inspect) returns it with the tombstone.
    pub description: Option<Description>,
}

/// A request with the callback for its reply: see [`Node::submit`](super::Node::submit).
#[non_exhaustive]
pub enum NodeRequest {
    /// [`Node::acquire`](super::Node::acquire)
    Acquire(AcquireRequest, ReplyTo<Reply>),
    /// [`Node::extend`](super::Node::extend)
    Extend(ExtendRequest, ReplyTo<Reply>),
    /// [`Node::raise`](super::Node::raise)
    Raise(RaiseRequest, ReplyTo<Reply>),
    /// [`Node::release`](super::Node::release)
    Release(ReleaseRequest, ReplyTo<Released>),
}

impl RevokeRequest {
    /// Creates a request from its fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Self {
        Self {
            name,
            owner,
            mode: LockMode::Exclusive,
            ttl,
            deadline,
            retention: Duration::ZERO,
            description: None,
        }
    }
}

impl AcquireRequest {
    /// Creates a request from its fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Self {
        Self {
            name,
            owner,
            mode: LockMode::Exclusive,
            ttl,
            deadline,
            fence: None,
            description: None,
            place: None,
            leeway: Duration::ZERO,
            is_max_ttl_stated: false,
        }
    }
}

impl ExtendRequest {
    /// Creates a request from its fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant) -> Self {
        Self {
            name,
            owner,
            mode: LockMode::Exclusive,
            ttl,
            deadline,
            fence: None,
            restore: false,
            description: None,
            notice: None,
            leeway: Duration::ZERO,
            is_max_ttl_stated: false,
        }
    }
}

impl RaiseRequest {
    /// Creates a request from its fields.
    pub fn new(name: LockName, owner: OwnerToken, ttl: Ttl, deadline: Instant, fence: Raise) -> Self {
        Self {
            name,
            owner,
            mode: LockMode::Exclusive,
            ttl,
            deadline,
            fence,
            leeway: Duration::ZERO,
            is_max_ttl_stated: false,
        }
    }
}

impl ReleaseRequest {
    /// Creates a request from its fields.
    pub fn new(name: LockName, owner: OwnerToken, unsettled: Option<Instant>) -> Self {
        Self { name, owner, mode: LockMode::Exclusive, unsettled, leaving: None, hold: None }
    }
}
