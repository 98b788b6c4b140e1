//! Counts votes. Only the first vote of each node counts.

use crate::protocol::{NodeMask, Quorum};

/// The reply of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Vote {
    /// The owner has the lock on this node. In reply to a release, this means that the owner still
    /// had the lock when the release arrived.
    Granted,
    /// Another owner has the lock on this node.
    Taken,
    /// The owner does not have the lock on this node, and the node does not report another owner.
    NotGranted,
    /// No reply, or an error. The state of the node is unknown.
    Unknown,
}

/// The votes of all nodes in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct VoteTally {
    quorum: Quorum,
    /// The nodes that have cast each kind of [`Vote`].
    voters: [NodeMask; 4],
    /// The size of each mask. Every reply needs these, and counting bits is slow on plain x86-64.
    counts: [u8; 4],
}

/// The outcome of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReleaseOutcome {
    /// Not decided yet. Missing replies can still change the outcome.
    Pending,
    /// A quorum had the lock and has released it, so it was held to the end.
    Released,
    /// Too many nodes lacked the key for a quorum. The lock can still have been exclusive, if some
    /// of them are in quarantine.
    NotHeld,
    /// Too few nodes replied to decide.
    Unconfirmed,
}

impl VoteTally {
    pub(crate) fn new(quorum: Quorum) -> Self {
        Self { quorum, voters: Default::default(), counts: Default::default() }
    }

    /// Counts a vote. `false` if the node has voted already or does not exist.
    pub(crate) fn record(&mut self, node: usize, vote: Vote) -> bool {
        if node >= self.quorum.nodes() || self.vote(node).is_some() {
            return false;
        }

        self.voters[vote as usize].insert(node);
        self.counts[vote as usize] += 1;

        debug_assert!(!(self.has_quorum() && self.is_blocked()), "a node has two votes");
        true
    }

    /// The vote of this node.
    pub(crate) fn vote(&self, node: usize) -> Option<Vote> {
        let votes = [Vote::Granted, Vote::Taken, Vote::NotGranted, Vote::Unknown];
        votes.into_iter().find(|&vote| self.voters[vote as usize].contains(node))
    }

    /// The number of nodes that have cast this vote.
    fn count(&self, vote: Vote) -> usize {
        self.counts[vote as usize].into()
    }

    /// The number of nodes that have confirmed that they lack our key.
    fn without_key(&self) -> usize {
        self.count(Vote::Taken) + self.count(Vote::NotGranted)
    }

    /// Clears the unknown votes, so that those nodes can vote again.
    pub(crate) fn forget_unknown(&mut self) {
        self.voters[Vote::Unknown as usize] = NodeMask::default();
        self.counts[Vote::Unknown as usize] = 0;
    }

    /// Whether a quorum has granted.
    pub(crate) fn has_quorum(&self) -> bool {
        self.count(Vote::Granted) >= self.quorum.size()
    }

    /// Whether a quorum can no longer be reached.
    pub(crate) fn is_blocked(&self) -> bool {
        self.quorum.blocked_by(self.without_key() + self.count(Vote::Unknown))
    }

    /// Whether so many nodes have confirmed that they lack our key that a quorum is impossible. The
    /// lock is lost then, whatever the other nodes reply.
    pub(crate) fn is_lost(&self) -> bool {
        self.quorum.blocked_by(self.without_key())
    }

    /// Whether a quorum of nodes reports that somebody else has the lock.
    pub(crate) fn is_taken(&self) -> bool {
        self.count(Vote::Taken) >= self.quorum.size()
    }

    /// The outcome of a release with these votes.
    pub(crate) fn release_outcome(&self) -> ReleaseOutcome {
        if self.has_quorum() {
            return ReleaseOutcome::Released;
        }
        if self.is_lost() {
            return ReleaseOutcome::NotHeld;
        }

        let released = self.count(Vote::Granted);
        let not_held = self.without_key();
        let outstanding = self.quorum.nodes() - released - not_held - self.count(Vote::Unknown);

        let can_become_released = released + outstanding >= self.quorum.size();
        let can_become_not_held = self.quorum.blocked_by(not_held + outstanding);
        if can_become_released || can_become_not_held {
            return ReleaseOutcome::Pending;
        }

        ReleaseOutcome::Unconfirmed
    }
}
