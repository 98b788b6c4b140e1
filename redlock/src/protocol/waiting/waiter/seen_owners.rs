//! Distinguishes a real holder, visible on only some nodes, from contenders that have split the
//! votes.
//!
//! A contender uses a new owner token for each round, and releases it within a node timeout. So an
//! owner that stays on a node for longer is treated as a holder.

use std::time::Duration;

use super::FailedRound;
use crate::id::Instant;
use crate::protocol::{AcquireVote, Quorum};

/// The owners seen in rounds that ended in a split vote.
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

    /// Records a round with a split vote. Returns whether retrying is pointless, because too many
    /// nodes are unusable or have long-lived keys.
    pub(super) fn show_holder(&mut self, slot: usize, round: &FailedRound<'_, O>) -> bool {
        let mut blocking = 0;
        for (node, vote) in round.votes.iter().enumerate() {
            match *vote {
                AcquireVote::Held { owner, .. } => {
                    let is_lasting = self.record_owner(slot, node, owner, round);
                    if is_lasting {
                        blocking += 1;
                    }
                }
                AcquireVote::Unusable => blocking += 1,

                // A grant shows that all earlier owners have left this node.
                AcquireVote::Granted => self.seen.retain(|seen| !seen.is_at(slot, node)),
                AcquireVote::Pending | AcquireVote::Queued => {}
            }
        }

        self.quorum.blocked_by(blocking)
    }

    /// Records the owner on one node. Returns whether it has certainly been there for longer than a
    /// contender would.
    fn record_owner(
        &mut self,
        slot: usize,
        node: usize,
        owner: Option<O>,
        round: &FailedRound<'_, O>,
    ) -> bool {
        let Some(known) = self.seen.iter().find(|seen| seen.is_at(slot, node) && seen.owner == owner) else {
            self.seen.push(SeenOwner { slot, node, owner, since: round.ended });
            return false;
        };

        round.started.saturating_since(known.since) > self.node_timeout
    }
}

impl<O> SeenOwner<O> {
    fn is_at(&self, slot: usize, node: usize) -> bool {
        self.slot == slot && self.node == node
    }
}
