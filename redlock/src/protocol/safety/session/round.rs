//! Counts the votes of one round, and decides it.

use super::{Conclusion, NextRequest, RoundId};
use crate::id::Instant;
use crate::protections::Protections;
use crate::protocol::safety::admit::Servers;
use crate::protocol::{Fencing, LostReason, NodeMask, VoteTally};

/// A round of votes that is under way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Round {
    pub(super) id: RoundId,
    pub(super) votes: VoteTally,
    pub(super) servers: Servers,
    /// The validity that a quorum gives.
    pub(super) valid_until: Instant,
    /// Requests without a reply.
    pub(super) open: usize,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Acquire {
        fencing: Option<Fencing>,
        /// The nodes that were asked to raise their counters.
        raised: NodeMask,
    },
    Extend {
        /// The end of the old validity. A later quorum does not count.
        before: Instant,
    },
}

impl Round {
    /// Records a reply.
    pub(super) fn record_reply(&mut self, node: usize, counter: Option<u64>) {
        debug_assert!(self.open > 0, "a round counts more replies than requests");
        self.open = self.open.saturating_sub(1);
        if let (Kind::Acquire { fencing: Some(fencing), .. }, Some(counter)) = (&mut self.kind, counter) {
            fencing.record(node, counter);
        }
    }

    /// Asks every node to raise its counter that granted and stores less than the token.
    pub(super) fn raise(&mut self, now: Instant, protections: &Protections, due: &mut Vec<NextRequest>) {
        if !self.votes.has_quorum() || self.is_late(now, protections) || !self.awaits_token(protections) {
            return;
        }
        let Kind::Acquire { fencing: Some(fencing), raised } = &mut self.kind else { return };
        for (node, to) in fencing.behind().filter(|&(node, _)| raised.insert(node)) {
            self.open += 1;
            due.push(NextRequest::Raise { node, round: self.id, to, deadline: self.valid_until });
        }
    }

    pub(super) fn conclusion(&self, now: Instant, protections: &Protections) -> Option<Conclusion> {
        let is_over = match &self.kind {
            Kind::Extend { .. } if self.votes.is_lost() && protections.lost_on_majority() => {
                let is_taken = self.votes.is_taken();
                return Some(Conclusion::Lost(if is_taken {
                    LostReason::Superseded
                } else {
                    LostReason::Missing
                }));
            }
            // A hopeless extension still waits for all replies, because they may show that the lock is lost.
            Kind::Extend { .. } => false,
            Kind::Acquire { .. } => self.votes.is_blocked(),
        };
        let has_quorum = self.votes.has_quorum();
        if is_over || (has_quorum && self.is_late(now, protections)) {
            return Some(Conclusion::Failed);
        }
        if has_quorum && !self.awaits_token(protections) {
            return Some(Conclusion::Held { valid_until: self.valid_until, token: self.token(protections) });
        }
        (self.open == 0).then_some(Conclusion::Failed)
    }

    /// Whether a quorum comes too late. This second reading of the clock covers every delay since the first.
    fn is_late(&self, now: Instant, protections: &Protections) -> bool {
        match self.kind {
            Kind::Acquire { .. } => protections.validity_check() && now >= self.valid_until,
            Kind::Extend { before } if protections.extend_in_time() => now >= self.valid_until.min(before),
            Kind::Extend { .. } => now >= self.valid_until,
        }
    }

    /// Whether the round needs a fencing token that no quorum stores yet.
    fn awaits_token(&self, protections: &Protections) -> bool {
        matches!(self.kind, Kind::Acquire { fencing: Some(_), .. }) && self.token(protections).is_none()
    }

    /// The fencing token that a quorum stores.
    fn token(&self, protections: &Protections) -> Option<u64> {
        match &self.kind {
            Kind::Acquire { fencing: Some(fencing), .. } => fencing.token(protections.fence_quorum()),
            _ => None,
        }
    }
}
