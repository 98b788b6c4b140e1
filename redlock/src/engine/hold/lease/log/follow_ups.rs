//! Logs the rounds that a lease sends by itself: raises and releases.
//!
//! Often nobody waits for them, so their replies are collected here and the round is logged when
//! the last one arrives. This only happens if [`rounds::may_log`] is true.

use super::LeaseLog;
use crate::engine::fleet::round_log::{NO_REPLY_YET, NOT_SENT, RoundSummary};
use crate::id::Instant;
use crate::node::{NodeError, RefusalReason, Reply};
use crate::protocol::safety::lease::Change;
use crate::protocol::safety::session::{NextRequest, ReleaseReply};
use crate::protocol::{Quorum, ReleaseOutcome, Vote, VoteTally};
use crate::telemetry::log::Route;
use crate::telemetry::rounds;

/// The rounds that still wait for a reply. They are boxed, because few leases have any.
#[derive(Debug, Default)]
pub(in crate::engine::hold::lease) struct FollowUps(Option<Box<OpenRounds>>);

#[derive(Debug, Default)]
struct OpenRounds {
    raise: Option<FollowUp>,
    release: Option<FollowUp>,
}

#[derive(Debug)]
struct FollowUp {
    operation: Operation,
    started: Instant,
    nodes: Vec<NodeOutcome>,
}

#[derive(Debug, Clone, Copy)]
enum Operation {
    /// Lifts the fencing counters that are behind the token.
    Raise,
    /// The first attempt to release a held lock.
    Release,
    /// Removes the keys that a failed acquire, a loss or an earlier attempt has left.
    CleanUp,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum NodeOutcome {
    /// The round has no request for this node.
    NotSent,
    /// The reply has not arrived.
    Pending,
    /// The node has granted the raise.
    Raised,
    /// The node has refused the raise.
    Refused(RefusalReason),
    /// The node had the key, and has removed it.
    Released,
    /// The node had no key of this owner.
    NotHeld,
    /// The request has failed, or its reply does not count.
    Failed(NodeError),
}

impl LeaseLog<'_> {
    /// Records the requests that an event has caused. Call it before they are sent.
    #[inline]
    pub(super) fn requests(self, requests: &[NextRequest], change: Option<Change>, now: Instant) {
        if rounds::may_log() && !requests.is_empty() {
            self.record_requests(requests, change, now);
        }
    }

    pub(in crate::engine::hold::lease) fn raise_reply(self, node: usize, reply: &Result<Reply, NodeError>) {
        if !rounds::may_log() {
            return;
        }

        let outcome = match reply {
            Ok(Reply::Granted(_)) => NodeOutcome::Raised,
            Ok(Reply::Refused(refusal)) => NodeOutcome::Refused(refusal.reason),
            Err(error) => NodeOutcome::Failed(error.clone()),
        };
        self.record_outcome(Operation::Raise, node, outcome);
    }

    #[inline]
    pub(in crate::engine::hold::lease) fn release_reply(
        self,
        node: usize,
        reply: ReleaseReply,
        error: Option<&NodeError>,
    ) {
        if !rounds::may_log() {
            return;
        }

        let outcome = match (reply, error) {
            (_, Some(error)) => NodeOutcome::Failed(error.clone()),
            (ReleaseReply::Done { was_held: true, .. }, None) => NodeOutcome::Released,
            (_, None) => NodeOutcome::NotHeld,
        };
        self.record_outcome(Operation::Release, node, outcome);
    }

    /// Marks the node of each request as pending, and opens a round if necessary.
    #[cold]
    fn record_requests(self, requests: &[NextRequest], change: Option<Change>, now: Instant) {
        let was_held = matches!(change, Some(Change::Ended { lost: None, .. }));
        let mut inner = self.lease.inner();
        let follow_ups = inner.follow_ups.0.get_or_insert_default();

        for request in requests {
            let (operation, node) = match *request {
                NextRequest::Raise { node, .. } => (Operation::Raise, node),
                NextRequest::Release { node, .. } if was_held => (Operation::Release, node),
                NextRequest::Release { node, .. } => (Operation::CleanUp, node),
            };

            // A request triggered by a late grant is logged as part of the round that is already
            // open.
            let round = follow_ups.slot(operation).get_or_insert_with(|| FollowUp {
                operation,
                started: now,
                nodes: vec![NodeOutcome::NotSent; self.lease.driver.quorum.nodes()],
            });
            round.nodes[node] = NodeOutcome::Pending;
        }
    }

    /// Records the outcome on one node, and logs the round once no reply is pending.
    #[cold]
    fn record_outcome(self, operation: Operation, node: usize, outcome: NodeOutcome) {
        let mut inner = self.lease.inner();
        let finished = inner.follow_ups.0.as_mut().and_then(|open| open.record(operation, node, outcome));
        drop(inner);
        let Some(round) = finished else { return };

        let summary = RoundSummary {
            lock: Some(&self.lease.name),
            operation: round.operation.label(),
            verdict: round.verdict(self.lease.driver.quorum),
            started: round.started,
            route: Route::Queued,
        };
        self.lease.driver.log_round(summary, &|node| round.nodes[node].describe());
    }
}

impl OpenRounds {
    fn slot(&mut self, operation: Operation) -> &mut Option<FollowUp> {
        match operation {
            Operation::Raise => &mut self.raise,
            Operation::Release | Operation::CleanUp => &mut self.release,
        }
    }

    /// Records the outcome on one node. If no reply is pending any more, removes and returns the
    /// round.
    fn record(&mut self, operation: Operation, node: usize, outcome: NodeOutcome) -> Option<FollowUp> {
        let slot = self.slot(operation);
        let round = slot.as_mut()?;
        round.nodes[node] = outcome;

        if round.nodes.contains(&NodeOutcome::Pending) {
            return None;
        }
        slot.take()
    }
}

impl FollowUp {
    /// The result of the round, as the log words it.
    fn verdict(&self, quorum: Quorum) -> &'static str {
        let has_failure =
            self.nodes.iter().any(|node| matches!(node, NodeOutcome::Refused(_) | NodeOutcome::Failed(_)));

        match self.operation {
            Operation::Release => self.release_verdict(quorum),
            Operation::Raise | Operation::CleanUp if has_failure => "incomplete",
            Operation::Raise | Operation::CleanUp => "done",
        }
    }

    /// Counts the replies by the same rule as an explicit release.
    fn release_verdict(&self, quorum: Quorum) -> &'static str {
        let mut votes = VoteTally::new(quorum);
        for (node, outcome) in self.nodes.iter().enumerate() {
            let vote = match outcome {
                NodeOutcome::Released => Vote::Granted,
                NodeOutcome::NotHeld | NodeOutcome::NotSent => Vote::NotGranted,
                _ => Vote::Unknown,
            };
            votes.record(node, vote);
        }

        match votes.release_outcome() {
            ReleaseOutcome::Released => "released",
            ReleaseOutcome::NotHeld => "not held",
            ReleaseOutcome::Unconfirmed | ReleaseOutcome::Pending => "unconfirmed",
        }
    }
}

impl Operation {
    fn label(self) -> &'static str {
        match self {
            Self::Raise => "raise",
            Self::Release => "release",
            Self::CleanUp => "clean up",
        }
    }
}

impl NodeOutcome {
    fn describe(&self) -> String {
        match self {
            Self::NotSent => NOT_SENT.to_owned(),
            Self::Pending => NO_REPLY_YET.to_owned(),
            Self::Raised => "raised".to_owned(),
            Self::Refused(reason) => reason.to_string(),
            Self::Released => "released".to_owned(),
            Self::NotHeld => "did not have the lock".to_owned(),
            Self::Failed(error) => error.message(),
        }
    }
}
