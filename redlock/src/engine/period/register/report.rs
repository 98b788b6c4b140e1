//! Describes the replies to a round, for the log and for errors.

use std::time::Duration;

use super::{RETRY_PAUSES, Register, Replies};
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::round_log::{NO_REPLY_YET, NOT_SENT, RoundSummary, describe_reply};
use crate::engine::period::NoQuorum;
use crate::id::{Instant, PeriodRecord};
use crate::telemetry::log::Route;
use crate::telemetry::rounded;

impl Register {
    pub(super) fn log_round(
        &self,
        started: Instant,
        recipients: &[usize],
        written: Option<&PeriodRecord>,
        replies: &Replies,
    ) {
        let operation = if written.is_some() { "write period" } else { "read period" };

        // Also log success if every recipient replied, because a repair may go to fewer nodes than
        // a quorum.
        let has_enough = self.has_quorum(replies) || replies.iter().all(|(_, reply)| reply.is_ok());
        let verdict = if has_enough { "replied" } else { "unavailable" };

        let round =
            RoundSummary { lock: Some(&self.name), operation, verdict, started, route: Route::Queued };
        self.driver.log_round(round, &|node| {
            let absence = if recipients.contains(&node) { NO_REPLY_YET } else { NOT_SENT };
            describe_reply(replies, node, |stored| self.describe_record(stored.get().as_ref(), written))
                .unwrap_or_else(|| absence.to_owned())
        });
    }

    fn describe_record(&self, stored: Option<&PeriodRecord>, written: Option<&PeriodRecord>) -> String {
        let Some(stored) = stored else { return "no record".to_owned() };
        let remaining = Duration::from_micros(stored.due.saturating_sub(self.now()));

        match written {
            Some(written) if written == stored => "stored".to_owned(),
            Some(_) => "has a different record".to_owned(),
            None if remaining.is_zero() => "due".to_owned(),
            None => format!("due in {:?}", rounded(remaining)),
        }
    }

    /// The error for a failed read or write. Its report shows each successful reply as a grant.
    pub(super) fn no_quorum(&self, replies: Replies) -> NoQuorum {
        let mut votes = vec![NodeVote::Pending; self.driver.nodes().len()];
        for (node, reply) in replies {
            votes[node] = reply.map_or_else(NodeVote::Failed, |_| NodeVote::Granted);
        }
        let attempts = RETRY_PAUSES.len() as u32 + 1;
        NoQuorum { name: self.name.clone(), attempts, nodes: self.driver.report(votes) }
    }
}
