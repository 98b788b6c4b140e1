//! Shows who holds a lock: the reply of each node, and what follows from them.
//!
//! This file has the views, which do no I/O. [`rounds`] sends the requests.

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
use std::time::Duration;

use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::engine::fleet::{RejectedReply, ReplyStatus};
use crate::engine::hold::holder::stamp_of;
use crate::id::LockName;
use crate::node::{Inspection, MemoryStatus, NodeError, NodeErrorKind, OwnerId, Refusal, RefusalReason};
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

    /// Whether this lock has left a trace, either a holder or a fencing counter, on a node that the
    /// restart guard covers. Quarantine errors use this to tell new nodes from nodes that have
    /// served locks.
    pub(crate) fn shows_use(&self) -> bool {
        let guarded = self.nodes.iter().filter(|node| node.memory_status != MemoryStatus::Unguarded);
        guarded.flat_map(|node| &node.answer).any(|found| found.held || found.counter.is_some())
    }

    /// The nodes that cannot rule out a holder, with the reasons. A node is listed if it has not
    /// replied, has lost its data, or does not count for this client. A node is also listed if it
    /// has a key whose owner could hold the lock in another node set.
    pub fn doubts(&self) -> Vec<NodeError> {
        let snapshot = self.snapshot();
        self.nodes.iter().filter_map(|node| node.doubt(&snapshot)).collect()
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

    /// How many clients are in the [wait queue](crate::LocksBuilder::wait_queue): the median of the
    /// nodes that replied, or `None` if fewer than a quorum replied or the nodes have no queue. All
    /// tasks of one `Locks` count as one client.
    ///
    /// Nodes store at most [64](crate::node::QueuePlace::MAX_ENTRIES) entries. The waiters of a
    /// semaphore are counted at its highest slot. A node in quarantine accepts no waiters, so it
    /// does not affect the median.
    pub fn waiters(&self) -> Option<usize> {
        if !self.has_queue || self.replies().count() < self.quorum.size() {
            return None;
        }

        let granting = self.nodes.iter().filter(|node| node.may_grant());
        let mut counts: Vec<usize> =
            granting.filter_map(NodeView::reply).map(|reply| reply.waiters).collect();
        if counts.is_empty() {
            return Some(0);
        }

        counts.sort_unstable();
        Some(counts[(counts.len() - 1) / 2])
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
        if self.holder().is_some() || self.has_free_quorum() {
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

    /// The reason why this node cannot rule out a holder, if there is one.
    fn doubt(&self, snapshot: &Snapshot) -> Option<NodeError> {
        let reply = match &self.answer {
            Ok(reply) => reply,
            Err(error) => return Some(error.clone()),
        };
        if let Some(rejected) = self.rejected() {
            return Some(rejected.error.clone());
        }

        let has_possible_holder = if reply.readers.is_empty() {
            reply.owner.is_some_and(|writer| may_hold_in_another_set(snapshot, writer))
        } else {
            reply.readers.iter().any(|reader| may_hold_in_another_set(snapshot, reader.owner))
        };
        if has_possible_holder { Some(of_another_set(self)) } else { None }
    }

    /// The vote to report for this node in an earlier `round`. If the node did not vote in time,
    /// this later inspection may supply the reason, such as an error or a quarantine.
    pub(crate) fn vote_after(&self, round: &NodeReport) -> NodeVote {
        if !round.is_silent() {
            return round.vote.clone();
        }
        if !self.is_awaited {
            return NodeVote::Pending;
        }

        if let Err(error) = &self.answer {
            return NodeVote::Failed(error.clone());
        }
        if let Some(rejected) = self.rejected()
            && !rejected.rejection.keeps_keys()
        {
            return NodeVote::Failed(rejected.error.clone());
        }
        if !self.may_grant() {
            return NodeVote::Refused(Refusal::new(RefusalReason::Quarantined, None));
        }

        // The node is healthy, so its vote was only late.
        NodeVote::Pending
    }

    /// Whether its marker lets the node grant new locks.
    pub fn may_grant(&self) -> bool {
        self.memory_status.may_grant()
    }

    /// The time until this node can grant the lock, unless it is renewed. `None` if the reply does
    /// not show that.
    pub(crate) fn free_in(&self) -> Option<Duration> {
        if !self.may_grant() || !self.status.is_accepted() {
            return None;
        }

        let reply = self.answer.as_ref().ok()?;
        if reply.held { reply.remaining } else { Some(Duration::ZERO) }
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

/// Whether this owner cannot have a quorum in our node set, but could have one in the previous or
/// the next set. Those have one node more or one fewer than ours.
fn may_hold_in_another_set(snapshot: &Snapshot, owner: OwnerId) -> bool {
    snapshot.could_hold(Some(owner)) && snapshot.possible_votes(Some(owner)) < snapshot.quorum.size()
}

fn of_another_set(node: &NodeView) -> NodeError {
    let detail = "it has a key whose owner may hold the lock under a list with one node more or less. That can \
         happen during a change of the node set; try again with the other list of nodes, or when the \
         change is finished";
    NodeError::not_applied(&node.address, NodeErrorKind::NotReady, detail)
}
