//! Shows who holds a lock: the reply of each node, and what follows from them.
//!
//! This file has the views, which do no I/O. [`rounds`] sends the requests.

mod details;
mod fleet;
mod holding;
mod list;
mod log;
mod long_keys;
mod readers;
mod rounds;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::engine::fleet::{RejectedReply, ReplyStatus};
use crate::engine::hold::description::stamp_of;
use crate::id::LockName;
use crate::node::{Inspection, MemoryStatus, NodeError, OwnerId};
use crate::protocol::Quorum;
use crate::protocol::safety::query::{Content, Key, NodeReply, Snapshot};

pub use fleet::{FleetView, NodeState};
pub use holding::{HoldReason, Holding};
pub use list::ListError;
pub(crate) use list::list;
pub(crate) use long_keys::LongKeys;
pub(crate) use rounds::{
    inspect, inspect_all_nodes, inspect_when_connected, inspect_with_rank, inspect_with_retries,
};

/// The state of a lock on all nodes, from [`Locks::look`](crate::Locks::look). It is a snapshot for
/// display and reporting, and may be outdated when it is returned. To find out whether you hold a
/// lock yourself, ask its guard.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LockView {
    /// The name of the lock.
    pub name: LockName,
    /// How many nodes there are, and how many must grant.
    pub quorum: Quorum,
    /// The reply of every node, in the order in which the nodes were given.
    pub nodes: Vec<NodeView>,
    /// The wall clock of this machine at the time of the inspection, in milliseconds since 1970.
    pub at: u64,
    /// Whether all nodes keep a wait queue.
    has_queue: bool,
    can_revoke: bool,
    /// The number of nodes that must reply without an owner's key to prove that this owner does not
    /// hold the lock, even in the previous or the next node set.
    pub(crate) witnesses: usize,
}

/// The state of a lock on one node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NodeView {
    /// The node's address, without credentials.
    pub address: Arc<str>,
    /// The known state of the node's data, which decides whether it may grant.
    pub memory_status: MemoryStatus,
    /// The holder of the lock on this node, or why it did not reply.
    /// [`Locks::look`](crate::Locks::look) does not wait for nodes whose reply cannot change the
    /// result. They are shown with an error of the kind
    /// [`NodeErrorKind::Timeout`](crate::node::NodeErrorKind::Timeout).
    pub answer: Result<Inspection, NodeError>,
    /// Whether its reply counts.
    pub(crate) status: ReplyStatus,
    /// Whether the inspection has waited for its reply.
    pub(crate) is_awaited: bool,
    has_settable_clock: bool,
}

/// Whether somebody holds a lock: yes, no or unknown. Returned by [`LockView::occupancy`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "programs match the `Holding`, so it cannot be boxed")]
pub enum Occupancy {
    /// A writer, or at least one reader, has the lock on a quorum of nodes.
    Held(Holding),
    /// Nobody holds the lock. [`LockView::is_free`] says whether it can be acquired.
    Vacant,
    /// Somebody may hold the lock. [`LockView::doubts`] names the nodes that cannot rule it out.
    Unknown,
}

impl LockView {
    /// Whether somebody holds the lock. Missing replies never count as "no".
    pub fn occupancy(&self) -> Occupancy {
        match self.holder() {
            Some(holding) => Occupancy::Held(holding),
            None if self.is_held_by_nobody() => Occupancy::Vacant,
            None => Occupancy::Unknown,
        }
    }

    /// Whether the [occupancy](Self::occupancy) is unknown.
    fn is_in_doubt(&self) -> bool {
        !self.has_holder() && !self.is_held_by_nobody()
    }

    /// Whether there is a [holder](Self::holder). This is much cheaper than describing it.
    fn has_holder(&self) -> bool {
        self.writers().any(|owner| self.is_held_by(owner)) || self.confirmed_readers().next().is_some()
    }

    /// The replies in the form that the safety rules take.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let nodes = self.nodes.iter().map(|node| NodeReply {
            content: node.reply().map_or(Content::Unknown, |reply| content(reply, self.at)),
            is_held: node.answer.as_ref().is_ok_and(|reply| reply.held),
            rejection: node.rejected().map(|rejected| rejected.rejection),
            status: node.memory_status,
            has_settable_clock: node.has_settable_clock,
        });
        Snapshot { quorum: self.quorum, witnesses: self.witnesses, nodes: nodes.collect() }
    }

    /// The holder: one owner on a quorum of nodes. `None` if nobody holds the lock, or if that is
    /// unknown: [`occupancy`](LockView::occupancy) tells these apart.
    ///
    /// For a shared lock, this describes the first of the [readers](LockView::readers), but with
    /// the number of readers and the latest expiry among them.
    pub fn holder(&self) -> Option<Holding> {
        match self.writers().find(|&owner| self.is_held_by(owner)) {
            Some(writer) => Some(Holding::of(self, writer)),
            None => Holding::of_readers(&self.readers()),
        }
    }

    /// Whether this owner has the lock on a quorum of nodes.
    pub(crate) fn is_held_by(&self, owner: OwnerId) -> bool {
        let as_writer = self.replies().filter(|reply| reply.owner == Some(owner)).count();
        as_writer + self.votes_of_reader(owner) >= self.quorum.size()
    }

    /// Whether the lock is available now: on a quorum of nodes nobody has it, and these nodes may
    /// grant. `false` if a node shows that a client of another fleet may hold it.
    pub fn is_free(&self) -> bool {
        self.has_free_quorum() && !self.snapshot().may_be_held_elsewhere()
    }

    /// Whether a quorum would grant the lock to this client.
    pub(crate) fn has_free_quorum(&self) -> bool {
        self.count_free() >= self.quorum.size()
    }

    fn count_free(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_free()).count()
    }

    /// Whether it is certain that nobody holds the lock: no owner can have a quorum, whatever the
    /// nodes without a reply have stored. A node that has lost its data counts as one without a
    /// reply, because the holder may restore the lock there. So does a node whose vote would not
    /// count for this client.
    ///
    /// With an even number of nodes that keep markers, it is not enough that half of them lack an
    /// owner's key. The other half may be part of a quorum in the previous or the next
    /// [node set](crate::LocksBuilder::change_nodes).
    pub fn is_held_by_nobody(&self) -> bool {
        self.snapshot().is_held_by_nobody()
    }

    /// Whether the lock could be held by an owner that none of the replies mention. This happens
    /// when too few replies are usable, for example just after the addresses have moved to other
    /// servers.
    pub(crate) fn may_hide_holder(&self) -> bool {
        self.snapshot().could_hold(None)
    }

    /// Whether a quorum of nodes has replied. The [holder](LockView::occupancy) may still be
    /// unknown.
    pub fn is_known(&self) -> bool {
        self.nodes.iter().filter(|node| node.answer.is_ok()).count() >= self.quorum.size()
    }

    /// Whether the holder and the lock's availability are already certain. `more` is the number of
    /// replies that are still outstanding.
    fn is_settled(&self, more: usize) -> bool {
        // Knowing one reader is not enough, because the result includes the number of readers.
        if self.has_undecided_reader(more) {
            return false;
        }
        if self.has_holder() || self.has_free_quorum() {
            return true;
        }

        // Even without a holder, keep waiting if further replies could show that the lock is free
        // on a quorum.
        let could_be_free = self.count_free() + more >= self.quorum.size();
        self.is_held_by_nobody() && !could_be_free
    }

    /// The exclusive owner of each node that has one.
    pub(crate) fn writers(&self) -> impl Iterator<Item = OwnerId> {
        self.replies().filter(|reply| reply.held && reply.readers.is_empty()).filter_map(|reply| reply.owner)
    }

    /// The replies that can be used as evidence of who holds the lock. See [`NodeView::reply`].
    pub(crate) fn replies(&self) -> impl Iterator<Item = &Inspection> {
        self.nodes.iter().filter_map(NodeView::reply)
    }
}

impl NodeView {
    /// The node's reply, if it can be used as evidence of who holds the lock. That includes a node
    /// that has lost data or has an untrusted clock: the keys that it shows are real, although
    /// others may be missing.
    fn reply(&self) -> Option<&Inspection> {
        match &self.status {
            ReplyStatus::Accepted(_) => self.answer.as_ref().ok(),
            ReplyStatus::Rejected(rejected) if rejected.rejection.keeps_keys() => self.answer.as_ref().ok(),
            ReplyStatus::Rejected(_) | ReplyStatus::Missing => None,
        }
    }

    /// The reason why the node's reply does not count, if it has replied.
    fn rejected(&self) -> Option<&RejectedReply> {
        match &self.status {
            ReplyStatus::Rejected(rejected) => Some(rejected),
            ReplyStatus::Accepted(_) | ReplyStatus::Missing => None,
        }
    }

    /// Whether its marker lets the node grant new locks.
    pub fn may_grant(&self) -> bool {
        self.memory_status.may_grant()
    }

    /// Whether nobody has the lock on this node, and the node may grant it.
    fn is_free(&self) -> bool {
        self.may_grant() && self.status.is_accepted() && self.answer.as_ref().is_ok_and(|reply| !reply.held)
    }
}

/// The owners that a reply shows, in the form that the safety rules take. `at` is the wall clock.
fn content(reply: &Inspection, at: u64) -> Content {
    if !reply.readers.is_empty() {
        let keys = reply.readers.iter().map(|reader| Key {
            owner: reader.owner,
            remaining: Some(reader.remaining),
            stamp: reader.description.as_ref().and_then(|description| stamp_of(description, at)),
        });
        return Content::Readers(keys.collect());
    }
    if !reply.held {
        return Content::Vacant;
    }

    match reply.owner {
        Some(owner) => {
            let stamp = reply.description.as_ref().and_then(|description| stamp_of(description, at));
            Content::Writer(Key { owner, remaining: reply.remaining, stamp })
        }
        None => Content::Anonymous,
    }
}
