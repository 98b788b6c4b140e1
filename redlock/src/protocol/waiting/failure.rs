//! Classifies a failed round of acquire: a holder, earlier waiters, a split vote, or too few nodes.
//!
//! A failed round in which no owner has a quorum is a *split vote*. `try_acquire` and the last
//! attempt of `retries(n)` repeat such a round several times, so that one of the contenders wins.
//! They stop and report "busy" as soon as they find evidence of a holder.

use std::time::Duration;

use crate::protocol::Quorum;

/// One node's vote in an acquire, with the details that decide how to wait. `O` identifies an
/// owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AcquireVote<O> {
    /// The node has granted the name to this round.
    Granted,
    /// Another owner has the name. A node need not say which one, or for how long.
    Held { owner: Option<O>, remaining: Option<Duration> },
    /// An earlier waiter is in the wait queue.
    Queued,
    /// No reply has arrived yet.
    Pending,
    /// The node failed, or refused for a reason other than contention, such as a quarantine.
    Unusable,
}

/// The cause of a failed round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundFailure {
    /// Another owner has the lock on a quorum.
    Held {
        /// How long until the holder's keys have expired on a quorum, unless they are renewed.
        /// `None` if too few refusals report an expiry.
        remaining: Option<Duration>,
    },
    /// No owner was seen on a quorum. Contenders have split the votes, or a holder is only partly
    /// visible.
    Split,
    /// Too many nodes have earlier waiters in their queues for this caller to reach a quorum.
    Queued,
    /// Too few nodes can grant.
    Unreachable,
}

/// Finds the cause of a failed round from the votes of all nodes.
pub(crate) fn classify_failure<O: Copy + Eq>(votes: &[AcquireVote<O>], quorum: Quorum) -> RoundFailure {
    let unusable = votes.iter().filter(|&&vote| vote == AcquireVote::Unusable).count();
    if quorum.blocked_by(unusable) {
        return RoundFailure::Unreachable;
    }

    let queued = votes.iter().filter(|&&vote| vote == AcquireVote::Queued).count();
    if quorum.blocked_by(unusable + queued) {
        return RoundFailure::Queued;
    }

    let has_holder = refusals(votes).any(|(owner, _)| nodes_held_by(owner, votes) >= quorum.size());
    if !has_holder {
        return RoundFailure::Split;
    }

    // The lock is free once a quorum of these keys has expired.
    let mut remaining: Vec<Duration> = refusals(votes).filter_map(|(_, remaining)| remaining).collect();
    remaining.sort_unstable();
    RoundFailure::Held { remaining: remaining.get(quorum.size() - 1).copied() }
}

/// The owner and the remaining time on each node where the name is held.
fn refusals<O: Copy>(votes: &[AcquireVote<O>]) -> impl Iterator<Item = (Option<O>, Option<Duration>)> {
    votes.iter().filter_map(|vote| match *vote {
        AcquireVote::Held { owner, remaining } => Some((owner, remaining)),
        _ => None,
    })
}

/// The number of nodes that count as held by this owner.
fn nodes_held_by<O: Copy + Eq>(candidate: Option<O>, votes: &[AcquireVote<O>]) -> usize {
    let named = refusals(votes).filter(|&(owner, _)| owner.is_some() && owner == candidate).count();

    // Attribute keys with an unknown owner to the candidate, unless a grant shows that the lock was
    // free on some node.
    if votes.contains(&AcquireVote::Granted) {
        return named;
    }

    let unnamed = refusals(votes).filter(|(owner, _)| owner.is_none()).count();
    named + unnamed
}

/// Votes from a text with one character for each node: `+` granted, `.` pending, `!` unusable, `?`
/// an unnamed owner, `<` queued, or the letter of an owner.
#[cfg(test)]
pub(crate) fn votes(text: &str) -> Vec<AcquireVote<char>> {
    let vote = |node| match node {
        '+' => AcquireVote::Granted,
        '.' => AcquireVote::Pending,
        '<' => AcquireVote::Queued,
        '!' => AcquireVote::Unusable,
        owner => AcquireVote::Held { owner: Some(owner).filter(|&owner| owner != '?'), remaining: None },
    };
    text.chars().map(vote).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_owner_on_a_quorum_is_a_holder() {
        let classify = |text: &str| classify_failure(&votes(text), Quorum::majority(text.len()).unwrap());
        for text in ["abc..", "aabbc", "+aab.", "+???.", "a!.", "aa..", "+++"] {
            assert_eq!(classify(text), RoundFailure::Split, "{text}");
        }
        for text in ["aaabb", "++aaa", "a??..", "???..", "a"] {
            assert_eq!(classify(text), RoundFailure::Held { remaining: None }, "{text}");
        }
        assert_eq!(classify("<<!a."), RoundFailure::Queued);
        assert_eq!(classify("aa!!!"), RoundFailure::Unreachable);
    }
}
