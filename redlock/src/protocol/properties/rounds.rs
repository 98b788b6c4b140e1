//! Tests the rounds of a session with votes in any order.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;

use super::{at, quorum};
use crate::protections::Protections;
use crate::protocol::safety::session::{Conclusion, LockSession, RoundId, RoundRequest};
use crate::protocol::{LostReason, Quorum, Vote};

/// An event in the rounds of a session.
#[derive(Debug, Clone)]
enum Event {
    /// An extension begins. A quorum would make the lock valid for this long.
    Extend {
        lasts: u64,
    },
    /// A vote arrives for any round that was ever started.
    Vote {
        round: usize,
        node: usize,
        vote: Vote,
    },
    /// The caller that waits for a round checks it.
    Look {
        round: usize,
    },
    /// The lock is lost.
    Lose,
    Pass {
        millis: u64,
    },
}

fn event() -> impl Strategy<Value = Event> {
    let vote = prop_oneof![5 => Just(Vote::Granted), 1 => Just(Vote::Taken), 1 => Just(Vote::NotGranted), 1 => Just(Vote::Unknown)];
    prop_oneof![
        2 => (1..20_u64).prop_map(|lasts| Event::Extend { lasts }),
        20 => (0..4_usize, 0..9_usize, vote).prop_map(|(round, node, vote)| Event::Vote { round, node, vote }),
        4 => (0..4_usize).prop_map(|round| Event::Look { round }),
        1 => Just(Event::Lose),
        2 => (0..6_u64).prop_map(|millis| Event::Pass { millis }),
    ]
}

/// A reference model of a round, which only knows its own votes.
struct Kept {
    id: RoundId,
    votes: BTreeMap<usize, Vote>,
    valid_until: u64,
    /// For an extension: the end of the validity before it.
    before: Option<u64>,
    is_over: bool,
}

impl Kept {
    fn count(&self, which: &[Vote]) -> usize {
        self.votes.values().filter(|vote| which.contains(vote)).count()
    }

    fn conclusion(&self, quorum: Quorum, now: u64, is_held: bool) -> Option<Conclusion> {
        let is_new = self.before.is_none();
        let can_still = |without: &[Vote]| quorum.nodes() - self.count(without) >= quorum.size();
        let is_taken = self.count(&[Vote::Taken]) >= quorum.size();
        if !is_new && !can_still(&[Vote::Taken, Vote::NotGranted]) {
            return Some(Conclusion::Lost(if is_taken {
                LostReason::Superseded
            } else {
                LostReason::Missing
            }));
        }
        if self.count(&[Vote::Granted]) >= quorum.size() {
            let is_valid = now < self.valid_until.min(self.before.unwrap_or(u64::MAX)) && (is_new || is_held);
            let held = Conclusion::Held { valid_until: at(self.valid_until), token: None };
            return Some(if is_valid { held } else { Conclusion::Failed });
        }
        let is_hopeless = is_new && !can_still(&[Vote::Taken, Vote::NotGranted, Vote::Unknown]);
        (is_hopeless || self.votes.len() == quorum.nodes()).then_some(Conclusion::Failed)
    }
}

proptest! {
    #![proptest_config(super::cases(8_000))]

    #[test]
    fn round_counts_only_its_own_timely_votes(
        quorum in quorum(),
        events in prop::collection::vec(event(), 1..60),
    ) {
        let mut session = LockSession::new(quorum, Protections::default());
        let (mut now, mut valid_until, mut has_ended) = (100_u64, 0_u64, false);
        let ask = |deadline: u64, valid_until: u64| RoundRequest {
            deadline: at(deadline),
            keeps_for: Duration::from_millis(20),
            valid_until: at(valid_until),
        };
        let first = session.acquire(&ask(105, 115), false);
        let mut rounds =
            vec![Kept { id: first, votes: BTreeMap::new(), valid_until: 115, before: None, is_over: false }];

        for event in events {
            match event {
                Event::Extend { lasts } => {
                    if now < valid_until && !has_ended {
                        let ends = now + lasts;
                        let (id, _) = session.extend(&ask(valid_until, ends), &vec![None; quorum.nodes()]);
                        let before = Some(valid_until);
                        rounds.push(Kept { id, votes: BTreeMap::new(), valid_until: ends, before, is_over: false });
                    }
                }
                Event::Vote { round, node, vote } => {
                    let index = round % rounds.len();
                    let round = &mut rounds[index];
                    session.on_vote(round.id, node, vote, None);
                    if node < quorum.nodes() {
                        round.votes.entry(node).or_insert(vote);
                    }
                }
                Event::Look { round } => {
                    let index = round % rounds.len();
                    let round = &mut rounds[index];
                    let is_held = !has_ended && now < valid_until;
                    let mut expected = round.conclusion(quorum, now, is_held);
                    if has_ended && matches!(expected, Some(Conclusion::Held { .. })) || round.is_over {
                        expected = Some(Conclusion::Failed);
                    }
                    if let Some(Conclusion::Held { valid_until: ends, .. }) = &mut expected {
                        valid_until = valid_until.max(round.valid_until);
                        *ends = at(valid_until);
                    }
                    prop_assert_eq!(session.is_decided(round.id, at(now)), expected.is_some());
                    prop_assert_eq!(session.conclude(round.id, !has_ended, at(now)), expected);
                    round.is_over |= expected.is_some();
                }
                Event::Lose => has_ended = true,
                Event::Pass { millis } => now += millis,
            }

            prop_assert_eq!(session.valid_until(), at(valid_until));
        }
    }
}
