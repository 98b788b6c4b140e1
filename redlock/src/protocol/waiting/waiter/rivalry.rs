//! Decides whether notifications help a waiter that has no wait queue.
//!
//! A release notifies all such waiters, and one of them wins. While the lock changes hands quickly,
//! that costs more than polling. So a waiter that loses the race polls until it sees the same
//! holder twice in a row.

use crate::protocol::AcquireVote;

/// What a waiter knows about competition from other waiters. `O` identifies an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rivalry<O> {
    /// The waiter has not lost a race after a notification.
    Alone,
    /// The next round follows a notification.
    Notified,
    /// The latest round saw this owner for the first time, so the lock is changing hands.
    Changing(Option<O>),
    /// The last two rounds both saw this owner.
    Lasting(Option<O>),
}

impl<O: Copy + Eq> Rivalry<O> {
    /// The state after a failed round. Competition is only assumed once a round has failed right
    /// after a notification.
    pub(super) fn after_failure(self, votes: &[AcquireVote<O>]) -> Self {
        let owner = most_frequent_owner(votes);
        match self {
            Self::Alone => Self::Alone,
            Self::Changing(earlier) | Self::Lasting(earlier) if earlier == owner => Self::Lasting(owner),
            Self::Notified | Self::Changing(_) | Self::Lasting(_) => Self::Changing(owner),
        }
    }
}

pub(super) fn most_frequent_owner<O: Copy + Eq>(votes: &[AcquireVote<O>]) -> Option<O> {
    owners(votes).max_by_key(|&owner| owners(votes).filter(|&other| other == owner).count())
}

/// The owner that each refusal names.
pub(super) fn owners<O: Copy>(votes: &[AcquireVote<O>]) -> impl Iterator<Item = O> {
    votes.iter().filter_map(|vote| match *vote {
        AcquireVote::Held { owner, .. } => owner,
        _ => None,
    })
}
