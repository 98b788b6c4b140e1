//! The replies of a node.

use std::time::Duration;

use super::{Description, IdStatus, Incarnation, NodeSetConfig, OwnerId, ReaderEntry, Ticket};

/// The reply of a node to a request for its vote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The owner holds the name for at least the requested TTL.
    Granted(Grant),
    /// The owner does not hold the name, and the request has changed nothing but the wait queue.
    Refused(Refusal),
}

/// The details of a granted vote.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// The fencing counter of the name, if the request had a fence.
    pub counter: Option<u64>,
    /// The incarnation that stores the grant.
    pub incarnation: Option<Incarnation>,
    /// The configuration in the node's marker at the time of the grant.
    pub node_set: Option<NodeSetConfig>,
    /// The server process that has granted.
    pub(crate) process: Option<Incarnation>,
    /// For a reader's extension: whether the node knows that a writer has stored `counter`.
    pub(crate) is_writers_counter: bool,
    /// The time to take off the validity, because the node can vouch for only the rest. It is in
    /// nanoseconds, which take half the space of a `Duration` in each reply.
    pub(crate) deduction: u64,
}

impl Grant {
    /// A grant for a request with a fence, with the value of the counter.
    pub fn with_counter(counter: u64) -> Self {
        Self { counter: Some(counter), ..Self::default() }
    }

    /// Adds the incarnation that stores the grant.
    #[must_use]
    pub fn in_memory(self, incarnation: Option<Incarnation>) -> Self {
        Self { incarnation, ..self }
    }

    /// Adds the configuration in the node's marker.
    #[must_use]
    pub fn under(self, node_set: Option<NodeSetConfig>) -> Self {
        Self { node_set, ..self }
    }
}

/// Why a node did not grant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Refusal {
    /// The reason.
    pub reason: RefusalReason,
    /// How long the current owner still holds the name without an extension, or how long the
    /// quarantine still lasts. `None` if neither applies, or if no expiry is set.
    pub remaining: Option<Duration>,
    /// The current owner, if the node names it. Different owners on different nodes mean that
    /// several clients have split the votes.
    pub owner: Option<OwnerId>,
    /// For [`RefusalReason::Queued`]: the nearest earlier ticket. `remaining` is the time that its
    /// entry has left. `None` if earlier entries fill the queue, so that the waiter has got none.
    pub ahead: Option<Ticket>,
}

impl Refusal {
    /// A refusal for `reason`. `remaining` is the time that the current owner has left.
    pub fn new(reason: RefusalReason, remaining: Option<Duration>) -> Self {
        Self { reason, remaining, owner: None, ahead: None }
    }

    /// A refusal because the ticket `ahead` has an entry in the wait queue, which lasts for
    /// `remaining`.
    pub fn behind(ahead: Ticket, remaining: Duration) -> Self {
        Self { ahead: Some(ahead), ..Self::new(RefusalReason::Queued, Some(remaining)) }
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
    /// Another owner holds the name.
    #[error("held by another owner")]
    Held,
    /// For an extension: nobody holds the name on this node.
    #[error("the key is gone")]
    Missing,
    /// The request arrived after its deadline.
    #[error("the request came after its deadline")]
    Stale,
    /// The fencing counter of the name has reached its maximum, so there is no greater token.
    #[error("its fencing counter is exhausted")]
    Exhausted,
    /// The node may have forgotten locks that are still held, so it refuses new ones for now.
    #[error("in quarantine because it is new, restarted or flushed")]
    Quarantined,
    /// An earlier waiter is in the wait queue. The name may be held or free. A holder that has
    /// waited keeps its entry.
    #[error("the holder or an earlier waiter is first in the queue")]
    Queued,
}

/// The reply of a node to a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Released {
    /// Whether the owner held the name when the release ran.
    pub was_held: bool,
    /// Whether the requests behind [`ReleaseRequest::unsettled`](super::ReleaseRequest::unsettled)
    /// can no longer take effect. True if there were none.
    pub settled: bool,
    /// Whether the ticket in the request has left the wait queue.
    pub(crate) has_left: bool,
}

impl Released {
    /// Creates a reply from its fields.
    pub fn new(was_held: bool, settled: bool) -> Self {
        Self { was_held, settled, has_left: false }
    }
}

/// The state of a name on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inspection {
    /// Whether anybody holds the name.
    pub held: bool,
    /// How long the owner still holds it without an extension. `None` if the name is free, or held
    /// without an expiry.
    pub remaining: Option<Duration>,
    /// The fencing counter of the name; `None` if there is none.
    pub counter: Option<u64>,
    /// The current owner, for comparison only. `None` if the name is free, or if the store does not
    /// say.
    pub owner: Option<OwnerId>,
    /// The current owner's description of itself. Never that of an earlier owner.
    pub description: Option<Description>,
    /// The number of waiters in the wait queue of this name; 0 on a node without one.
    pub waiters: usize,
    /// The live entries of a shared name, whose `owner` is [`OwnerId::SHARED`].
    pub readers: Vec<ReaderEntry>,
}

impl Inspection {
    /// An inspection with these results.
    pub fn new(held: bool, remaining: Option<Duration>) -> Self {
        Self {
            held,
            remaining,
            counter: None,
            owner: None,
            description: None,
            waiters: 0,
            readers: Vec::new(),
        }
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
    /// Identifies the server process behind the address, for example by the `run_id` of a Redis.
    /// Two nodes with the same value are the same server. A node of several processes, such as a
    /// Cluster, joins their values with `+`.
    pub instance: Option<String>,
    /// The version that the store reports.
    pub version: Option<String>,
    /// The counter bound: no fencing counter on the node exceeds this value.
    pub ceiling: Option<u64>,
    /// The stored roster, in which clients record the addresses of the members. The node does not
    /// interpret it. Empty if none is stored, and `None` if the node
    /// [keeps none](super::Node::swap_roster).
    pub roster: Option<Vec<u8>>,
    /// The server processes, as their grants name them. Empty if the store names none.
    pub(crate) processes: Vec<Incarnation>,
    /// The state of the restart guard on etcd and ZooKeeper. `None` on other stores.
    pub(crate) id_status: Option<IdStatus>,
    /// Whether a list could leave a refusal in the server's security log, because the permission
    /// cannot be tested first.
    pub(crate) may_log_refused_list: bool,
}
