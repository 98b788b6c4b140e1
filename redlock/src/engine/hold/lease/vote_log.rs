//! Logs an acquire or an extension, with the replies that have decided it.

use super::acquire::acquire_vote;
use super::subscription::{Replies, Topic};
use super::{Lease, LockState};
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::round_log::{NO_REPLY_YET, RoundSummary};
use crate::id::Instant;
use crate::node::{LockMode, Refusal, RefusalReason};
use crate::protocol::safety::session::Conclusion;
use crate::protocol::{RoundFailure, classify_failure};
use crate::telemetry::log::Route;
use crate::telemetry::rounded;

impl Lease {
    /// Logs a round. It has no conclusion if its caller has gone.
    #[cold]
    pub(super) fn log_votes(
        &self,
        topic: Topic,
        started: Instant,
        conclusion: Option<Conclusion>,
        replies: &Replies,
    ) {
        let operation = match topic {
            Topic::Acquire(_) if self.mode == LockMode::Shared => "acquire shared",
            Topic::Acquire(_) => "acquire",
            Topic::Extend(_) => "extend",
            // A release goes on without its caller, so `follow_up_log` logs it.
            Topic::Release => return,
        };

        let nodes = self.driver.nodes().len();
        let is_extension = matches!(topic, Topic::Extend(_));
        let verdict = match conclusion {
            None => "cancelled",
            Some(Conclusion::Held { .. }) => "granted",
            Some(Conclusion::Lost(_)) => "lost",
            Some(Conclusion::Failed) if is_extension => self.extension_failure(&replies.votes(nodes)),
            Some(Conclusion::Failed) => self.acquire_failure(&replies.votes(nodes)),
        };

        let route = match conclusion {
            Some(Conclusion::Held { .. }) => Route::InPlace,
            Some(_) if !is_extension => Route::InPlace,
            // A failed extension can be a loss notice, and a cancellation must not wait either.
            Some(_) | None => Route::Queued,
        };

        let round = RoundSummary { lock: Some(&self.name), operation, verdict, started, route };
        self.driver.log_round(round, &|node| self.describe_vote(node, replies.vote(node)));
    }

    /// Words one vote without `Driver::report`. That also updates the trust in the nodes' clocks,
    /// which must not depend on the log level.
    fn describe_vote(&self, node: usize, mut vote: NodeVote) -> String {
        if let Some(health) = &self.driver.health {
            vote = health.explain(node, &self.driver.nodes()[node].address().into(), vote);
        }

        match vote {
            NodeVote::Granted => "granted".to_owned(),
            NodeVote::Refused(refusal) => self.describe_refusal(&refusal),
            NodeVote::Failed(error) => error.message(),
            NodeVote::Pending => NO_REPLY_YET.to_owned(),
        }
    }

    fn describe_refusal(&self, refusal: &Refusal) -> String {
        if refusal.owner.is_some_and(|holder| holder.token() == Some(self.owner.tombstone())) {
            return "revoked".to_owned();
        }

        match (refusal.reason, refusal.remaining) {
            // The entry of a waiter is refreshed, so its end means nothing.
            (RefusalReason::Queued, _) | (_, None) => refusal.reason.to_string(),
            (reason, Some(remaining)) => format!("{reason} ({:?} left)", rounded(remaining)),
        }
    }

    /// The cause of a failed acquire, as the log words it.
    fn acquire_failure(&self, votes: &[NodeVote]) -> &'static str {
        if self.has_quorum(votes) {
            return "too late";
        }

        let votes: Vec<_> = votes.iter().map(acquire_vote).collect();
        match classify_failure(&votes, self.driver.quorum) {
            // An early decision sees only a part of a holder's keys, which looks like a split.
            RoundFailure::Held { .. } | RoundFailure::Split => "busy",
            RoundFailure::Queued => "queued",
            RoundFailure::Unreachable => "unavailable",
        }
    }

    /// The cause of a failed extension, as the log words it.
    fn extension_failure(&self, votes: &[NodeVote]) -> &'static str {
        match self.state() {
            LockState::Released => "cancelled",
            _ if self.has_quorum(votes) => "too late",
            LockState::Lost(_) => "lost",
            LockState::Held | LockState::Suspect { .. } => "unavailable",
        }
    }

    fn has_quorum(&self, votes: &[NodeVote]) -> bool {
        let grants = votes.iter().filter(|vote| **vote == NodeVote::Granted);
        grants.count() >= self.driver.quorum.size()
    }
}
