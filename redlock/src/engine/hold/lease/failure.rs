//! Describes a failed round of acquire, so that its caller knows how to wait and what to report.

use std::sync::Arc;

use super::Lease;
use super::subscribers::{Replies, Topic};
use crate::engine::fleet::report::{NodeReport, NodeVote, readiness_of};
use crate::id::{Instant, OwnerToken};
use crate::node::{OwnerId, RefusalReason};
use crate::protocol::safety::lease::Event;
use crate::protocol::safety::session::{RoundId, VoteEvent};
use crate::protocol::{AcquireVote, RoundFailure, classify_failure};

/// A failed round. Its grants are being released.
#[derive(Debug, Clone)]
pub(crate) struct RoundError {
    pub(crate) cause: RoundFailure,
    /// The replies at the time of the decision.
    pub(crate) nodes: Vec<NodeReport>,
    pub(crate) started: Instant,
    /// Whether the caller's deadline shortened the round, so that the nodes had less than a full
    /// node timeout to reply.
    pub(crate) cut_short: bool,
    lease: Arc<Lease>,
}

impl RoundError {
    /// The error holds on to the lease, which keeps collecting late replies.
    pub(super) fn new(lease: Arc<Lease>, replies: &Replies, started: Instant) -> Self {
        let votes = replies.votes(lease.driver.nodes().len());
        let acquire_votes: Vec<_> = votes.iter().map(acquire_vote).collect();
        let cause = classify_failure(&acquire_votes, lease.driver.quorum);

        // Check whether the caller's deadline shortened the round. It may have cut off either the
        // votes, or a later request to raise a fencing counter.
        let timeout_at = started.saturating_add(lease.node_timeout);
        let cut_short = lease.give_up_at.is_some_and(|at| at < timeout_at || at <= lease.now());

        let nodes = lease.driver.report(votes);
        Self { cause, nodes, started, cut_short, lease }
    }

    pub(crate) fn owner(&self) -> OwnerToken {
        self.lease.owner
    }

    /// Whether an operator must change a setting or a key, so that waiting does not help.
    pub(crate) fn is_permanent(&self) -> bool {
        self.cause == RoundFailure::Unreachable
            && readiness_of(&self.nodes).is_some_and(|readiness| readiness.needs_people())
    }

    /// The votes at the time of the decision.
    pub(crate) fn votes(&self) -> Vec<AcquireVote<OwnerId>> {
        self.nodes.iter().map(|node| acquire_vote(&node.vote)).collect()
    }

    /// Waits for the vote of one node, which may come after the decision.
    pub(crate) async fn vote_of(&self, node: usize) -> NodeVote {
        loop {
            // Subscribe before reading, so that a reply in between is not missed.
            let changed = self.lease.changed.notified();
            let vote = self.lease.inner().subscribers.late_vote(node);
            match vote {
                NodeVote::Pending => changed.await,
                vote => return vote,
            }
        }
    }

    /// The votes, including replies that came after the decision.
    pub(crate) fn latest_votes(&self) -> Vec<AcquireVote<OwnerId>> {
        let inner = self.lease.inner();
        (0..self.nodes.len()).map(|node| acquire_vote(&inner.subscribers.late_vote(node))).collect()
    }
}

/// Reduces a vote to the facts that decide how a caller waits.
pub(super) fn acquire_vote(vote: &NodeVote) -> AcquireVote<OwnerId> {
    match vote {
        NodeVote::Granted => AcquireVote::Granted,
        NodeVote::Pending => AcquireVote::Pending,
        NodeVote::Failed(_) => AcquireVote::Unusable,
        NodeVote::Refused(refusal) => match refusal.reason {
            // `Missing` means that the node lost our key before the raise, which does not imply
            // another owner.
            RefusalReason::Stale | RefusalReason::Quarantined | RefusalReason::Missing => {
                AcquireVote::Unusable
            }
            RefusalReason::Queued => AcquireVote::Queued,
            _ => AcquireVote::Held { owner: refusal.owner, remaining: refusal.remaining },
        },
    }
}

/// Ends a split round if it only waits for nodes that keep timing out.
///
/// Otherwise the round would keep its keys until that timeout, and block every contender, so
/// that a slow node cost far more than a dead one. The missing votes count as unknown. Their
/// requests stay in the session's account, so a late grant is still released.
#[cold]
pub(super) fn end_split_round(lease: &Arc<Lease>, round: RoundId) {
    let missing: Vec<usize> = {
        let inner = lease.inner();
        let nodes = 0..lease.driver.nodes().len();
        nodes.filter(|&node| matches!(inner.subscribers.late_vote(node), NodeVote::Pending)).collect()
    };

    let dispatcher = &lease.driver.dispatcher;
    let timeout_of = |node| Some((node, dispatcher.expected_timeout(node, lease.node_timeout)?));
    let Some(timeouts) = missing.into_iter().map(timeout_of).collect::<Option<Vec<_>>>() else { return };

    for (node, error) in timeouts {
        lease.handle_with(Event::Vote(VoteEvent::missing(round, node)), |inner, _| {
            // The real vote may have arrived on another thread.
            if matches!(inner.subscribers.late_vote(node), NodeVote::Pending) {
                inner.subscribers.publish(Topic::Acquire(round), node, NodeVote::Failed(error));
            }
        });
    }
}
