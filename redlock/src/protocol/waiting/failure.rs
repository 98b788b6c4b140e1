//! Classifies a failed round of acquire: a holder, earlier waiters, a split vote, or too few nodes.

use std::time::Duration;

use crate::compact::SortFew as _;
use crate::protocol::Quorum;

/// One node's vote in an acquire, with the details that decide how to wait. `O` identifies an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AcquireVote<O> {
    Granted,
    /// Another owner has the name. A node need not say which one, or for how long.
    Held {
        owner: Option<O>,
        remaining: Option<Duration>,
    },
    /// An earlier waiter is in the wait queue.
    Queued,
    /// No reply has arrived yet.
    Pending,
    /// The node failed, or would not have granted a free name either.
    Unusable,
}

/// The cause of a failed round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoundFailure {
    /// Another owner has the lock on a quorum.
    Held {
        /// The time until a quorum of nodes is free without a renewal, if the refusals show it.
        remaining: Option<Duration>,
    },
    /// No owner was seen on a quorum. Contenders have split the votes, or a holder is only partly visible.
    Split,
    /// Earlier waiters are in the wait queue on so many nodes that no quorum is left.
    Queued,
    /// Too few nodes can grant.
    Unreachable,
}

/// Finds the cause of a failed round from the votes of all nodes.
pub(crate) fn classify_failure<O: Copy + Eq>(votes: &[AcquireVote<O>], quorum: Quorum) -> RoundFailure {
    let count = |wanted: AcquireVote<O>| votes.iter().filter(|&&vote| vote == wanted).count();
    let unusable = count(AcquireVote::Unusable);
    if quorum.blocked_by(unusable) {
        return RoundFailure::Unreachable;
    }
    if quorum.blocked_by(unusable + count(AcquireVote::Queued)) {
        return RoundFailure::Queued;
    }
    let refusals = votes.iter().filter_map(|vote| match *vote {
        AcquireVote::Held { owner, remaining } => Some((owner, remaining)),
        _ => None,
    });
    // Unnamed owners count as the holder, unless a grant shows that the name was free somewhere.
    let counts_unnamed = !votes.contains(&AcquireVote::Granted);
    let votes_of = |candidate: Option<O>| {
        let is_candidate =
            |owner: Option<O>| if owner.is_some() { owner == candidate } else { counts_unnamed };
        refusals.clone().filter(|&(owner, _)| is_candidate(owner)).count()
    };
    if refusals.clone().all(|(owner, _)| votes_of(owner) < quorum.size()) {
        return RoundFailure::Split;
    }
    let mut remaining: Vec<Duration> = refusals.filter_map(|(_, remaining)| remaining).collect();
    remaining.sort_few();
    RoundFailure::Held { remaining: remaining.get(quorum.size() - 1).copied() }
}

/// Votes from a text with one character for each node: `+` granted, `.` pending, `!` unusable, `?` an unnamed
/// owner, `<` queued, or the letter of an owner.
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
