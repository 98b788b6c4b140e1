//! Changes the node set by one node while locks are held (docs/internals/protocol.md,
//! "Changing the node set").

mod error;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::api::builder::LocksBuilder;
use crate::engine::node_set::Change;
use crate::engine::period::PeriodError;
use crate::node::Node;
use crate::protocol::Progress;
use crate::protocol::safety::membership::change::Role;

pub use error::NodeSetError;

/// The node to add or remove, given by its address ([`Node::address`]) or by a URL. A node that is
/// not in the list needs a URL. Missing credentials are taken from the first node.
#[derive(Clone)]
#[non_exhaustive]
pub enum NodeChange {
    /// Adds a node.
    Add(String),
    /// Removes a node, which may be dead. A node that cannot be reached is assumed to be
    /// permanently gone. If it comes back with its data, clients with the old list could form a
    /// quorum with it again.
    ///
    /// If the other nodes do not form a majority of the old set, shut this node down before the
    /// change. Otherwise it could be used for the opposite change, which keeps this node and
    /// removes another.
    Remove(String),
}

/// A change of the node set by one node while locks are held, created by
/// [`LocksBuilder::change_nodes`].
///
/// 1. [`open`](NodeSetChange::open): from now on the nodes serve clients of the new set
///    **alongside** those of the old one. This is safe because majorities of two sets that differ
///    by one node always intersect.
/// 2. Restart the clients one by one, with the new list and number. A client keeps its locks until
///    it is restarted.
/// 3. [`finish`](NodeSetChange::finish): clients of the old set are refused permanently, and cannot
///    renew their locks either. Once all of their locks have ended, the new set is in force, and
///    may be changed again.
/// 4. [`copy_periods`](NodeSetChange::copy_periods), if you use
///    [`once_per`](crate::Lock::once_per).
///
/// All state is on the nodes, so after an interruption anybody can check the
/// [`progress`](NodeSetChange::progress) and continue, from any machine. Every call can be
/// repeated. The nodes store the new list, and refuse any other change until this one is finished
/// or [abandoned](NodeSetChange::abandon).
pub struct NodeSetChange {
    pub(crate) change: Change,
    pub(crate) after: LocksBuilder,
}

impl NodeSetChange {
    /// Declares that a node, given by its [address](Node::address), is permanently gone and will
    /// never come back with its data. Without this, [`finish`](NodeSetChange::finish) needs every
    /// node of the old set except the one that is removed.
    ///
    /// # Errors
    /// [`NodeSetError::NotIn`] if no node has this address.
    pub fn without(mut self, address: &str) -> Result<Self, NodeSetError> {
        let Some(index) = self.nodes().iter().position(|node| node.address() == address.trim_ascii()) else {
            return Err(NodeSetError::NotIn { node: address.to_owned() });
        };

        self.change.gone.push(index);
        Ok(self)
    }

    /// The number of the new set.
    pub fn number(&self) -> u64 {
        self.change.plan.number()
    }

    /// Whether the builder had the list from before the change.
    pub fn was_given_the_old_list(&self) -> bool {
        self.change.has_old_list
    }

    /// The nodes of both sets.
    pub fn nodes(&self) -> &[Arc<dyn Node>] {
        self.change.driver.nodes()
    }

    /// The nodes of the new set.
    pub fn new_nodes(&self) -> impl Iterator<Item = &Arc<dyn Node>> {
        let nodes = self.nodes().iter().enumerate();
        nodes.filter(|&(index, _)| self.change.plan.role(index) != Role::Leaves).map(|(_, node)| node)
    }

    /// The configuration for clients after the change. Use it to begin the next change.
    pub fn after(&self) -> LocksBuilder {
        self.after.clone()
    }

    /// The minimum time that [`finish`](NodeSetChange::finish) waits: the longest TTL plus its
    /// allowance for drift.
    pub fn wait(&self) -> Duration {
        self.change.plan.new.quarantine
    }

    /// Returns the progress of the change. Read-only and cancel safe.
    ///
    /// # Errors
    /// [`NodeSetError`] if the nodes are in a state that does not belong to this change.
    pub async fn progress(&self) -> Result<Progress, NodeSetError> {
        let mut call = self.change.call();
        call.progress().await.map_err(|refusal| self.error(refusal, call.failed))
    }

    /// Roughly how long [`open`](NodeSetChange::open) will take. This is zero unless the new set
    /// needs the added node for a quorum, for example when going from one node to two. In that case
    /// `open` waits for the added node's quarantine. Read-only and cancel safe.
    ///
    /// # Errors
    /// As [`progress`](NodeSetChange::progress).
    pub async fn time_to_open(&self) -> Result<Duration, NodeSetError> {
        let mut call = self.change.call();
        call.time_to_open().await.map_err(|refusal| self.error(refusal, call.failed))
    }

    /// Opens the nodes to clients of the new set, alongside those of the old one. A node that is
    /// added begins its quarantine. Nodes that cannot be reached are skipped if the others are a
    /// quorum of the new set; [`finish`](NodeSetChange::finish) handles them later.
    ///
    /// If the new set needs the added node for a quorum, that node is opened first. The others
    /// follow when its quarantine is over; [`time_to_open`](NodeSetChange::time_to_open) says how
    /// long this takes.
    ///
    /// Idempotent. Not cancel safe: if the future is dropped, some nodes may be open and others
    /// not. Locks stay safe in this state.
    ///
    /// # Errors
    /// [`NodeSetError`]. Nodes that were opened stay open.
    pub async fn open(&self) -> Result<(), NodeSetError> {
        let mut call = self.change.call();
        call.open().await.map_err(|refusal| self.error(refusal, call.failed))
    }

    /// Deletes the plan that an interrupted [`open`](NodeSetChange::open) left on the nodes for the
    /// new set's number, even if it belongs to a different change. Returns whether there was such a
    /// plan. No other change may run meanwhile.
    ///
    /// Every node of the old set must reply, or be [permanently gone](NodeSetChange::without). A
    /// change cannot be abandoned once one of these nodes is open, because clients may already have
    /// the new list. In that case, finish the change, and then undo it with another one.
    ///
    /// Idempotent. Not cancel safe: if the future is dropped, some nodes may still have the plan.
    ///
    /// # Errors
    /// [`NodeSetError::AlreadyOpen`], or [`NodeSetError::TooFew`] with the nodes that did not
    /// reply.
    pub async fn abandon(&self) -> Result<bool, NodeSetError> {
        let mut call = self.change.call();
        call.abandon().await.map_err(|refusal| self.error(refusal, call.failed))
    }

    /// Shuts out the clients of the old set, waits until all of their locks have ended, and puts
    /// the new set in force. This takes slightly longer than [`wait`](NodeSetChange::wait), and
    /// longer still if nodes lose their data meanwhile.
    ///
    /// Clients that were not restarted can no longer acquire anything, and lose their locks at the
    /// end of their validity.
    ///
    /// A [takeover delay](crate::Lock::takeover_delay) or a long step can keep a dead holder's lock
    /// for longer than the wait. If too few nodes of the new set have such a lock, the call fails
    /// with [`NodeSetError::LongLock`]. It cannot find locks under other prefixes, on memcached, or
    /// without the Redis permission `+scan`, so let those end before the next change.
    ///
    /// Every node of the old set must be reached once, so that it refuses those clients. Exceptions
    /// are the node that is removed, and nodes that are [permanently gone](NodeSetChange::without).
    ///
    /// Idempotent. Not cancel safe: a dropped future may leave the change half-done. A repeated
    /// call waits for the full time again.
    ///
    /// # Errors
    /// [`NodeSetError`]. Completed steps stay completed.
    pub async fn finish(&self) -> Result<(), NodeSetError> {
        let mut call = self.change.call();
        call.finish().await.map_err(|refusal| self.error(refusal, call.failed))
    }

    /// Copies the records of [`once_per`](crate::Lock::once_per) to every node that replies, and
    /// returns the number of running periods. Without this, a series of changes can remove all
    /// nodes that have a record, so that its job runs again too early. Call it after
    /// [`finish`](NodeSetChange::finish), while a removed node is still up. It covers all prefixes
    /// that share the nodes.
    ///
    /// Idempotent and cancel safe.
    ///
    /// # Errors
    /// [`PeriodError`] if too few nodes reply, if a node of the new set may lack a record, or if
    /// the nodes cannot list the records. Redis needs the permission `+scan` for that, and
    /// memcached cannot list its items.
    pub async fn copy_periods(&self) -> Result<usize, PeriodError> {
        self.change.copy_periods().await
    }
}

impl fmt::Debug for NodeSetChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeSetChange")
            .field("nodes", &self.nodes())
            .field("number", &self.number())
            .field("changed", &self.change.plan.changed)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for NodeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit the node, because its URL may contain a password.
        f.write_str(match self {
            Self::Add(_) => "Add",
            Self::Remove(_) => "Remove",
        })
    }
}
