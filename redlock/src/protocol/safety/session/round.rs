//! Counts the votes of one round, and decides it.

use std::time::Duration;

use super::{Conclusion, NextRequest, RoundId};
use crate::id::Instant;
use crate::protections::Protections;
use crate::protocol::safety::validation::Servers;
use crate::protocol::{Fencing, LostReason, NodeMask, VoteTally};

/// A round of votes that is under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Round {
    pub(super) id: RoundId,
    pub(super) votes: VoteTally,
    pub(super) servers: Servers,
    /// The end of the validity if a quorum grants.
    pub(super) valid_until: Instant,
    /// The time that grants have taken off `valid_until`.
    pub(super) deduction: Duration,
    /// Requests without a reply.
    pub(super) open: usize,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    /// The first round of a session.
    Acquire {
        /// `None` if the lock does not need a fencing token.
        fencing: Option<Fencing>,
        /// The nodes that have already been asked to raise their fencing counters.
        raised: NodeMask,
    },
    /// A renewal, or an extension that the holder has requested.
    Extend {
        /// The end of the validity before this extension. The extension fails unless it reaches a
        /// quorum before then.
        before: Instant,
    },
}

impl Round {
    /// Records that a node has replied, either with its vote or to a request to raise its fencing
    /// counter. `counter` is the value that it reported.
    pub(super) fn record_reply(&mut self, node: usize, counter: Option<u64>) {
        debug_assert!(self.open > 0, "a round counts more replies than requests");
        self.open = self.open.saturating_sub(1);

        if let Kind::Acquire { fencing: Some(fencing), .. } = &mut self.kind
            && let Some(counter) = counter
        {
            fencing.record(node, counter);
        }
    }

    /// Shortens the validity for a grant. The greatest deduction covers all others.
    pub(super) fn deduct(&mut self, deduction: Duration) {
        self.valid_until = self.valid_until.saturating_sub(deduction.saturating_sub(self.deduction));
        self.deduction = self.deduction.max(deduction);
    }

    /// Adds a request to `due` for each granting node whose fencing counter must be raised to the
    /// token. A quorum must store the token, so that the next token is greater.
    pub(super) fn raise(&mut self, now: Instant, protections: &Protections, due: &mut Vec<NextRequest>) {
        // Raise counters only if a quorum has granted in time, but too few nodes store the token
        // yet.
        if !self.votes.has_quorum() || self.is_late(now, protections) || self.token(protections).is_some() {
            return;
        }
        let Kind::Acquire { fencing: Some(fencing), raised } = &mut self.kind else { return };

        for (node, to) in fencing.behind() {
            if raised.contains(node) {
                continue;
            }

            raised.insert(node);
            self.open += 1;
            due.push(NextRequest::Raise { node, round: self.id, to, deadline: self.valid_until });
        }
    }

    /// The result of the round. `None` while outstanding replies can change it.
    pub(super) fn conclusion(&self, now: Instant, protections: &Protections) -> Option<Conclusion> {
        let is_extension = matches!(self.kind, Kind::Extend { .. });
        if is_extension && self.votes.is_lost() && protections.lost_on_majority() {
            // The lock counts as superseded only if a quorum of the nodes names another owner.
            let reason = if self.votes.is_taken() { LostReason::Superseded } else { LostReason::Missing };
            return Some(Conclusion::Lost(reason));
        }

        // An acquire fails as soon as a quorum is impossible. An extension keeps waiting, because
        // further replies may show that the lock is lost.
        if !is_extension && self.votes.is_blocked() {
            return Some(Conclusion::Failed);
        }

        if self.votes.has_quorum() {
            if self.is_late(now, protections) {
                return Some(Conclusion::Failed);
            }

            let token = self.token(protections);
            if token.is_some() || !self.is_fenced() {
                return Some(Conclusion::Held { valid_until: self.valid_until, token });
            }
        }

        // Without outstanding replies, the round can no longer reach a quorum or store its token.
        if self.open == 0 {
            return Some(Conclusion::Failed);
        }

        None
    }

    /// Whether the quorum arrived too late. Checking the clock again here accounts for every delay
    /// since the round began.
    fn is_late(&self, now: Instant, protections: &Protections) -> bool {
        match self.kind {
            Kind::Acquire { .. } => protections.validity_check() && now >= self.valid_until,
            Kind::Extend { before } if protections.extend_in_time() => now >= self.valid_until.min(before),
            Kind::Extend { .. } => now >= self.valid_until,
        }
    }

    fn is_fenced(&self) -> bool {
        matches!(self.kind, Kind::Acquire { fencing: Some(_), .. })
    }

    /// The fencing token that a quorum stores.
    fn token(&self, protections: &Protections) -> Option<u64> {
        match &self.kind {
            Kind::Acquire { fencing: Some(fencing), .. } => fencing.token(protections.fence_quorum()),
            _ => None,
        }
    }
}
