//! Compares the counting of votes with a simple count, and with every possible completion of
//! missing votes.

use proptest::prelude::*;

use super::{completions, first_replies, quorum_and_replies};
use crate::protocol::{Quorum, ReleaseOutcome, Vote, VoteTally};

const VOTES: [Vote; 4] = [Vote::Granted, Vote::Taken, Vote::NotGranted, Vote::Unknown];

fn vote() -> impl Strategy<Value = Vote> + Clone {
    prop::sample::select(&VOTES[..])
}

fn tally_of(quorum: Quorum, votes: &[(usize, Vote)]) -> VoteTally {
    let mut tally = VoteTally::new(quorum);
    for &(node, vote) in votes {
        tally.record(node, vote);
    }
    tally
}

/// The correct outcome of a release when all nodes have voted. An unknown vote may stand for any
/// other.
fn truth(quorum: Quorum, votes: &[Vote]) -> ReleaseOutcome {
    let count = |which| votes.iter().filter(|&&vote| vote == which).count();
    let had_it = count(Vote::Granted);
    if had_it >= quorum.size() {
        ReleaseOutcome::Released
    } else if had_it + count(Vote::Unknown) < quorum.size() {
        ReleaseOutcome::NotHeld
    } else {
        ReleaseOutcome::Unconfirmed
    }
}

proptest! {
    #![proptest_config(super::cases(2_000))]

    #[test]
    fn decided_tally_stays_decided((quorum, votes) in quorum_and_replies(vote())) {
        let mut tally = VoteTally::new(quorum);
        let decided = |tally: &VoteTally| [tally.has_quorum(), tally.is_blocked(), tally.is_lost(), tally.is_taken()];
        let mut seen = Vec::new();
        for &(node, vote) in &votes {
            let before = tally;
            let is_new = node < quorum.nodes() && !seen.contains(&node);
            seen.push(node);
            prop_assert_eq!(tally.record(node, vote), is_new);
            prop_assert!(is_new || tally == before);
            prop_assert!(decided(&before).iter().zip(decided(&tally)).all(|(&before, after)| !before || after));
            let outcome = before.release_outcome();
            prop_assert!(outcome == ReleaseOutcome::Pending || tally.release_outcome() == outcome);
        }
    }

    #[test]
    fn tally_matches_a_plain_count((quorum, votes) in quorum_and_replies(vote())) {
        let tally = tally_of(quorum, &votes);
        let first = first_replies(quorum, &votes);
        let count = |which: &[Vote]| first.iter().flatten().filter(|vote| which.contains(vote)).count();
        let (nodes, size) = (quorum.nodes(), quorum.size());
        prop_assert_eq!(tally.has_quorum(), count(&[Vote::Granted]) >= size);
        prop_assert_eq!(tally.is_blocked(), nodes - count(&[Vote::Taken, Vote::NotGranted, Vote::Unknown]) < size);
        prop_assert_eq!(tally.is_lost(), nodes - count(&[Vote::Taken, Vote::NotGranted]) < size);
        prop_assert_eq!(tally.is_taken(), count(&[Vote::Taken]) >= size);
        prop_assert!(!tally.is_taken() || !tally.has_quorum(), "two quorums meet");
    }

    #[test]
    fn release_is_pending_while_replies_matter(
        (quorum, votes) in quorum_and_replies(vote()).prop_filter("few enough to try all", |(q, _)| q.nodes() <= 5),
    ) {
        let all = completions(&first_replies(quorum, &votes), &VOTES);
        let mut possible: Vec<_> = all.iter().map(|votes| truth(quorum, votes)).collect();
        possible.dedup();
        let expected = if possible.len() == 1 { possible[0] } else { ReleaseOutcome::Pending };
        prop_assert_eq!(tally_of(quorum, &votes).release_outcome(), expected);
    }
}
