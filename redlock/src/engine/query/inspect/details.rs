//! The parts of a view that only inform a person or a waiter: doubts, waiters and remaining times.

use std::time::Duration;

use super::{LockView, NodeView};
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::node::{MemoryStatus, NodeError, NodeErrorKind, OwnerId, Refusal, RefusalReason};
use crate::protocol::safety::query::Snapshot;

impl LockView {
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
}

impl NodeView {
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

    /// The time until this node can grant the lock, unless it is renewed. `None` if the reply does
    /// not show that.
    pub(crate) fn free_in(&self) -> Option<Duration> {
        if !self.may_grant() || !self.status.is_accepted() {
            return None;
        }

        let reply = self.answer.as_ref().ok()?;
        if reply.held { reply.remaining } else { Some(Duration::ZERO) }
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
