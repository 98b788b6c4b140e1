//! Logs an acquire or an extension, with the replies that have decided it.

use super::LeaseLog;
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::round_log::{NO_REPLY_YET, RoundSummary};
use crate::engine::hold::lease::LockState;
use crate::engine::hold::lease::failure::acquire_vote;
use crate::engine::hold::lease::subscribers::{Replies, Topic};
use crate::id::Instant;
use crate::node::{LockMode, Refusal, RefusalReason};
use crate::protocol::safety::session::Conclusion;
use crate::protocol::{RoundFailure, classify_failure};
use crate::telemetry::log::Route;
use crate::telemetry::rounded;

impl LeaseLog<'_> {
    /// Logs a round. `conclusion` is `None` if it was cancelled.
    #[cold]
    pub(in crate::engine::hold::lease) fn votes(
        self,
        topic: Topic,
        started: Instant,
        conclusion: Option<Conclusion>,
        replies: &Replies,
    ) {
        let operation = match topic {
            Topic::Acquire(_) if self.lease.mode == LockMode::Shared => "acquire shared",
            Topic::Acquire(_) => "acquire",
            Topic::Extend(_) => "extend",
            // A release goes on without its caller, so `follow_ups` logs it.
            Topic::Release => return,
        };

        let nodes = self.lease.driver.nodes().len();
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
            // Log in the background, so that a slow log cannot delay a cancellation or the news of
            // a lost lock.
            Some(_) | None => Route::Queued,
        };

        let round = RoundSummary { lock: Some(&self.lease.name), operation, verdict, started, route };
        self.lease.driver.log_round(round, &|node| self.describe_vote(node, replies.vote(node)));
    }

    /// Formats one vote. It does not use `Driver::report`, which also records clock readings.
    /// Whether a clock is trusted must not depend on the log level.
    fn describe_vote(self, node: usize, mut vote: NodeVote) -> String {
        if let Some(restart_guard) = &self.lease.driver.restart_guard {
            vote = restart_guard.explain(node, &self.lease.driver.nodes()[node].address().into(), vote);
        }

        match vote {
            NodeVote::Granted => "granted".to_owned(),
            NodeVote::Refused(refusal) => self.describe_refusal(&refusal),
            NodeVote::Failed(error) => error.message(),
            NodeVote::Pending => NO_REPLY_YET.to_owned(),
        }
    }

    fn describe_refusal(self, refusal: &Refusal) -> String {
        if refusal.owner.is_some_and(|holder| holder.token() == Some(self.lease.owner.tombstone())) {
            return "revoked".to_owned();
        }

        match (refusal.reason, refusal.remaining) {
            // Omit the remaining time of a queue entry. It would be misleading, because waiters
            // keep refreshing their entries.
            (RefusalReason::Queued, _) | (_, None) => refusal.reason.to_string(),
            (reason, Some(remaining)) => format!("{reason} ({:?} left)", rounded(remaining)),
        }
    }

    /// The cause of a failed acquire, as the log words it.
    fn acquire_failure(self, votes: &[NodeVote]) -> &'static str {
        if self.has_quorum(votes) {
            return "too late";
        }

        let votes: Vec<_> = votes.iter().map(acquire_vote).collect();
        match classify_failure(&votes, self.lease.driver.quorum) {
            // Report both as busy. A round that is decided early sees only some of a holder's keys,
            // which looks like a split vote.
            RoundFailure::Held { .. } | RoundFailure::Split => "busy",
            RoundFailure::Queued => "queued",
            RoundFailure::Unreachable => "unavailable",
        }
    }

    /// The cause of a failed extension, as the log words it.
    fn extension_failure(self, votes: &[NodeVote]) -> &'static str {
        match self.lease.state() {
            LockState::Released => "cancelled",
            _ if self.has_quorum(votes) => "too late",
            LockState::Lost(_) => "lost",
            LockState::Held | LockState::Suspect { .. } => "unavailable",
        }
    }

    fn has_quorum(self, votes: &[NodeVote]) -> bool {
        let grants = votes.iter().filter(|vote| **vote == NodeVote::Granted);
        grants.count() >= self.lease.driver.quorum.size()
    }
}
