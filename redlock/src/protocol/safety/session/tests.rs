use super::*;
use crate::protocol::ReleaseOutcome;
use crate::protocol::Vote::{Granted, NotGranted, Taken, Unknown};
use crate::protocol::safety::tests::{at, majority};
use crate::protocol::safety::validation::Facts;

const KEY: Option<KeyEffect> = Some(KeyEffect::Key(None));
const NO_KEY: Option<KeyEffect> = Some(KeyEffect::Nothing);
const REMOVED: ReleaseReply = ReleaseReply::Done { was_held: true, settled: true };
const FAILED: Option<Conclusion> = Some(Conclusion::Failed);

/// Nodes keep the key for 100 ms after the deadline.
fn times(deadline: u64, valid_until: u64) -> RoundRequest {
    RoundRequest {
        deadline: at(deadline),
        keeps_for: Duration::from_millis(100),
        valid_until: at(valid_until),
    }
}

/// A fenced acquire on three nodes, for a validity until 100 ms.
fn acquiring() -> (LockSession, RoundId) {
    let mut session = LockSession::new(majority(3), Protections::default());
    let round = session.acquire(&times(10, 100), true);
    (session, round)
}

fn reply(round: RoundId, node: usize, vote: Vote, key_effect: Option<KeyEffect>) -> VoteEvent {
    VoteEvent {
        round,
        node,
        vote: Some(Validated::assumed(vote)),
        counter: (vote == Granted).then_some(Validated::assumed(9)),
        is_writers_counter: false,
        deduction: Duration::ZERO,
        key_effect,
    }
}

/// The first nodes have granted with these counters.
fn granted(counters: &[u64]) -> (LockSession, RoundId) {
    let (mut session, round) = acquiring();
    for (node, &counter) in counters.iter().enumerate() {
        session.on_reply(VoteEvent {
            counter: Some(Validated::assumed(counter)),
            ..reply(round, node, Granted, KEY)
        });
    }
    (session, round)
}

/// Two nodes have given the lock. The third one replies after the round.
fn held(third: Vote, key_effect: Option<KeyEffect>) -> LockSession {
    let (mut session, round) = granted(&[9, 9]);
    assert_eq!(session.conclude(round, true, at(0)), held_until(100, Some(9)));
    session.on_reply(reply(round, 2, third, key_effect));
    session
}

fn held_until(millis: u64, token: Option<u64>) -> Option<Conclusion> {
    Some(Conclusion::Held { valid_until: at(millis), token })
}

/// Begins an extension, to which the first nodes reply with these votes.
fn extend(session: &mut LockSession, times: RoundRequest, votes: &[Vote]) -> RoundId {
    let (round, _) = session.extend(&times, &[None; 3]);
    for (node, &vote) in votes.iter().enumerate() {
        session.on_reply(reply(round, node, vote, None));
    }
    round
}

/// The nodes that get a release now.
fn send_releases(session: &mut LockSession) -> Vec<usize> {
    let requests = session.next_requests(at(0)).into_iter();
    let nodes = requests.map(|request| match request {
        NextRequest::Release { node, .. } => node,
        NextRequest::Raise { .. } => panic!("{request:?}"),
    });
    nodes.collect()
}

/// The two nodes that have the key have got their releases.
fn releasing() -> LockSession {
    let mut session = held(Taken, NO_KEY);
    session.release(at(0));
    assert_eq!(send_releases(&mut session), [0, 1]);
    session
}

#[test]
fn lock_is_held_only_after_one_raise_has_stored_its_token() {
    for (raised, conclusion) in [(Some(9), held_until(100, Some(9))), (None, FAILED)] {
        let (mut session, round) = granted(&[7, 9]);
        session.on_reply(reply(round, 2, Taken, NO_KEY));

        assert_eq!(
            session.next_requests(at(0)),
            [NextRequest::Raise { node: 0, round, to: 9, deadline: at(100) }]
        );
        assert_eq!(session.next_requests(at(0)), []);
        assert_eq!(session.conclude(round, true, at(0)), None);

        session.on_raise(round, 0, raised);
        assert_eq!(session.conclude(round, true, at(0)), conclusion);
    }
}

fn deducting(round: RoundId, node: usize, millis: u64) -> VoteEvent {
    VoteEvent { deduction: Duration::from_millis(millis), ..reply(round, node, Granted, None) }
}

#[test]
fn greatest_deduction_shortens_the_validity() {
    for (deductions, until) in [([0, 0, 0], 100), ([30, 0, 0], 70), ([10, 30, 20], 70), ([30, 10, 30], 70)] {
        let (mut session, round) = acquiring();
        for (node, millis) in deductions.into_iter().enumerate() {
            session.on_reply(deducting(round, node, millis));
        }

        assert_eq!(session.conclude(round, true, at(0)), held_until(until, Some(9)), "{deductions:?}");
    }
}

#[test]
fn quorum_is_late_at_the_end_of_the_shortened_validity() {
    for (now, conclusion) in [(69, held_until(70, Some(9))), (70, FAILED)] {
        let (mut session, round) = granted(&[9]);
        session.on_reply(deducting(round, 1, 30));

        assert_eq!(session.conclude(round, true, at(now)), conclusion);
    }
}

#[test]
fn deduction_shortens_only_its_own_extension() {
    for (millis, until) in [(30, 120), (60, 100)] {
        let mut session = held(Granted, KEY);
        let round = extend(&mut session, times(100, 150), &[Granted]);
        let other = extend(&mut session, times(100, 160), &[Granted, Granted]);
        session.on_reply(deducting(round, 1, millis));

        assert_eq!(session.conclude(round, true, at(50)), held_until(until, None));
        assert_eq!(session.conclude(other, true, at(50)), held_until(160, None));
    }
}

#[test]
fn no_raise_is_sent_that_cannot_help() {
    let (mut stored, _) = granted(&[7, 9, 9]);
    assert_eq!(stored.next_requests(at(0)), []);

    let (mut late, _) = granted(&[7, 9]);
    assert_eq!(late.next_requests(at(100)), []);

    let (mut minority, round) = granted(&[7]);
    minority.on_vote(round, 1, Unknown, Some(9));
    assert_eq!(minority.next_requests(at(0)), []);
}

#[test]
fn acquire_must_end_within_its_validity() {
    for (millis, conclusion) in [(99, held_until(100, Some(9))), (100, FAILED)] {
        let (mut session, round) = granted(&[9, 9]);
        assert_eq!(session.conclude(round, true, at(millis)), conclusion);
    }
}

#[test]
fn extension_must_end_before_its_deadline_and_both_validities() {
    for (deadline, requested, limit, valid_until) in
        [(50, 200, 50, 200), (150, 200, 100, 200), (100, 60, 60, 100)]
    {
        let mut session = held(Granted, KEY);
        let round = extend(&mut session, times(deadline, requested), &[Granted; 3]);

        assert_eq!(session.clone().conclude(round, true, at(limit)), FAILED);
        assert_eq!(session.conclude(round, true, at(limit - 1)), held_until(valid_until, None));
    }
}

#[test]
fn quorum_gives_no_validity_once_the_release_has_begun() {
    let (mut session, round) = granted(&[9, 9]);
    session.close();
    assert_eq!(session.conclude(round, true, at(0)), FAILED);
}

#[test]
fn hopeless_extension_waits_for_the_replies_that_may_show_a_loss() {
    for (votes, conclusion) in [
        (&[Unknown, Taken][..], None),
        (&[Unknown, Taken, Granted], FAILED),
        (&[Unknown, Taken, NotGranted], Some(Conclusion::Lost(LostReason::Missing))),
        (&[Unknown, Taken, Taken], Some(Conclusion::Lost(LostReason::Superseded))),
    ] {
        let mut session = held(Granted, KEY);
        let round = extend(&mut session, times(100, 200), votes);
        assert_eq!(session.conclude(round, true, at(0)), conclusion, "{votes:?}");
    }
}

#[test]
fn failed_or_rejected_reply_is_an_unknown_vote() {
    let (mut rejected, round) = granted(&[9]);
    let mut unknown = rejected.clone();

    rejected.on_reply(VoteEvent { vote: None, ..reply(round, 1, Unknown, KEY) });
    unknown.on_reply(reply(round, 1, Unknown, KEY));
    assert_eq!(rejected, unknown);
}

#[test]
fn server_counts_once_in_a_round_and_once_in_the_release() {
    let sender = Evidence { server: Some(Incarnation::new(1)), facts: Facts::NoValidity };
    let once = [Ok(()), Err(Rejection::SameServer(0))];
    let (mut session, round) = acquiring();
    assert_eq!([0, 1].map(|node| session.validate_vote(round, node, &sender).map(drop)), once);

    session.release(at(0));
    assert_eq!([0, 1].map(|node| session.validate_release(node, &sender)), once);
}

#[test]
fn uncounted_key_is_restored_only_after_its_time() {
    for (millis, is_restored) in [(99, false), (100, true)] {
        let mut session = held(Unknown, KEY);
        let round = extend(&mut session, times(100, 200), &[Granted, Granted, NotGranted]);
        session.conclude(round, true, at(50));

        session.lapse_grants(at(millis));
        let (_, restored) = session.extend(&times(200, 300), &[None; 3]);
        assert_eq!(restored.contains(2), is_restored, "{millis}");
    }
}

#[test]
fn shorter_round_lets_no_grant_of_a_longer_one_lapse() {
    let mut session = held(Granted, KEY);
    let longer = extend(&mut session, times(100, 200), &[Granted, Granted]);
    session.conclude(longer, true, at(50));
    extend(&mut session, times(200, 120), &[]);
    session.on_reply(reply(longer, 2, Granted, None));

    session.lapse_grants(at(150));
    let (_, restored) = session.extend(&times(200, 300), &[None; 3]);
    assert_eq!(restored, NodeMask::default());
}

#[test]
fn late_reply_decides_whether_its_node_gets_a_release() {
    for (vote, effect, nodes) in [(Granted, KEY, &[0, 1, 2][..]), (Taken, NO_KEY, &[0, 1])] {
        let mut session = held(vote, effect);
        session.close();
        assert_eq!(send_releases(&mut session), nodes);
    }
}

#[test]
fn unanswered_extension_prolongs_the_need_for_a_release() {
    let mut session = held(Granted, KEY);
    extend(&mut session, times(100, 200), &[]);
    session.close();

    assert_eq!(session.unsettled_nodes(at(199)), [0, 1, 2]);
    assert!(session.unsettled_nodes(at(200)).is_empty());
}

#[test]
fn only_counted_removals_confirm_a_release() {
    for (second, outcome) in [
        (REMOVED, ReleaseOutcome::Released),
        (ReleaseReply::Done { was_held: false, settled: true }, ReleaseOutcome::NotHeld),
        (ReleaseReply::Uncounted { was_held: true, settled: true }, ReleaseOutcome::Unconfirmed),
    ] {
        let mut session = releasing();
        session.on_release(0, REMOVED);
        session.on_release(1, second);

        assert_eq!(session.release_outcome(), outcome);
        assert!(session.is_settled(at(0)), "{second:?}");
    }
}

#[test]
fn only_keys_that_are_missing_from_granting_nodes_prove_a_loss() {
    const MISSING: ReleaseReply = ReleaseReply::Done { was_held: false, settled: true };

    // The third node has never had the key.
    for (second, granting, now, is_lost) in [
        (MISSING, &[1, 2][..], 99, true),
        (MISSING, &[1, 2], 100, false),
        (MISSING, &[0, 2], 99, false),
        (MISSING, &[0, 1], 99, false),
        (ReleaseReply::Failed, &[0, 1, 2], 99, false),
    ] {
        let mut session = releasing();
        session.valid_until = at(100);
        session.on_release(0, REMOVED);
        session.on_release(1, second);

        let mut mask = NodeMask::default();
        granting.iter().for_each(|&node| assert!(mask.insert(node)));
        assert_eq!(session.proves_loss(mask, at(now)), is_lost, "{second:?} {granting:?} {now}");
    }
}

#[test]
fn second_call_repeats_only_the_failed_release() {
    let mut session = releasing();
    session.on_release(0, ReleaseReply::Failed);

    session.release(at(0));
    assert_eq!(send_releases(&mut session), [0]);
    assert_eq!([0, 1, 2].map(|node| session.release_vote(node)), [None, None, Some(NotGranted)]);
}

#[test]
fn release_reports_its_stall_and_its_end_once() {
    let mut session = releasing();
    session.on_release(0, ReleaseReply::Failed);
    assert_eq!(session.advance_release(at(0)), None);

    session.on_release(1, REMOVED);
    assert_eq!(session.advance_release(at(0)), Some(ReleaseEvent::Stalled));
    assert_eq!(session.advance_release(at(0)), None);

    assert_eq!(session.advance_release(at(110)), Some(ReleaseEvent::Settled));
    assert_eq!(session.advance_release(at(110)), None);
}

#[test]
fn later_grant_gets_its_own_raise() {
    let (mut session, round) = granted(&[7, 10]);
    session.next_requests(at(0));

    session.on_reply(reply(round, 2, Granted, KEY));
    assert_eq!(
        session.next_requests(at(0)),
        [NextRequest::Raise { node: 2, round, to: 10, deadline: at(100) }]
    );
}
