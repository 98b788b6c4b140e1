//! Distinguishes a holder that only some nodes show from contenders.
//!
//! A contender uses a new owner token for each round, and releases it within a node timeout. So an owner that
//! stays on a node for longer is no contender.

use std::time::Duration;

use super::FailedRound;
use crate::id::Instant;
use crate::protocol::{AcquireVote, Quorum};

/// The owners that split rounds have met.
#[derive(Debug)]
pub(super) struct SeenOwners<O> {
    quorum: Quorum,
    node_timeout: Duration,
    seen: Vec<SeenOwner<O>>,
}

#[derive(Debug)]
struct SeenOwner<O> {
    slot: usize,
    node: usize,
    owner: Option<O>,
    since: Instant,
}

impl<O: Copy + Eq> SeenOwners<O> {
    pub(super) fn new(quorum: Quorum, node_timeout: Duration) -> Self {
        Self { quorum, node_timeout, seen: Vec::new() }
    }

    /// Records a split round. Returns whether lasting owners and unusable nodes alone prevent a quorum.
    pub(super) fn show_holder(&mut self, slot: usize, round: &FailedRound<'_, O>) -> bool {
        let mut blocking = 0;
        for (node, vote) in round.votes.iter().enumerate() {
            let is_here = |seen: &SeenOwner<O>| seen.slot == slot && seen.node == node;
            match *vote {
                AcquireVote::Held { owner, .. } => {
                    match self.seen.iter().find(|seen| is_here(seen) && seen.owner == owner) {
                        Some(seen) if round.started.saturating_since(seen.since) > self.node_timeout => {
                            blocking += 1
                        }
                        Some(_) => {}
                        None => self.seen.push(SeenOwner { slot, node, owner, since: round.ended }),
                    }
                }
                AcquireVote::Unusable => blocking += 1,
                AcquireVote::Granted => self.seen.retain(|seen| !is_here(seen)),
                AcquireVote::Pending | AcquireVote::Queued => {}
            }
        }
        self.quorum.blocked_by(blocking)
    }
}
