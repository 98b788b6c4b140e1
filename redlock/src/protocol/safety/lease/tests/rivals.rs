//! A restored lock is lost if, and only if, its counter shows a rival.

use super::*;
use crate::id::Incarnation;

const OLD: u64 = 1;
const RESTARTED: u64 = 2;
const SUPERSEDED: State = State::Lost { reason: LostReason::Superseded, is_delivered: true };

fn held(nodes: usize, terms: Terms) -> LeaseMachine {
    let quorum = Quorum::majority(nodes).unwrap();
    let (mut lease, Acquire { round, .. }) =
        LeaseMachine::acquire(quorum, Protections::default(), DriftFactor::DEFAULT, terms, None, at(0));

    let key = Some(KeyEffect::Key(Some(Incarnation::new(OLD))));
    for node in 0..nodes {
        let _ = lease.handle(Event::Vote(grant_of(round, node, key)), at(0));
    }
    let _ = lease.handle(Event::Conclude { round, may_acquire: true }, at(0));
    let _ = lease.handle(Event::Deliver, at(0));
    lease
}

/// Begins a renewal, and returns the grant of the first node.
fn renew(lease: &mut LeaseMachine, incarnation: u64, counter: u64) -> VoteEvent {
    let incarnation = Some(Incarnation::new(incarnation));
    let extension = lease.extend(Length::FullTtl, &[incarnation; 3], DriftFactor::DEFAULT, at(1));
    let key = extension.restore.contains(0).then_some(KeyEffect::Key(incarnation));
    VoteEvent { counter: Some(Validated::assumed(counter)), ..grant_of(extension.round, 0, key) }
}

fn state_after(lease: &mut LeaseMachine, vote: VoteEvent) -> State {
    let _ = lease.handle(Event::Vote(vote), at(1));
    lease.state()
}

#[test]
fn only_a_greater_counter_on_one_restarted_node_is_a_rival() {
    let reader = Terms { is_shared: true, ..PLAIN };
    let unfenced = Terms { is_fenced: false, ..PLAIN };

    for (case, nodes, terms, incarnation, counter, state) in [
        ("rival", 1, PLAIN, RESTARTED, TOP + 1, SUPERSEDED),
        ("own span", 1, PLAIN, RESTARTED, TOP, State::Held),
        ("no restart", 1, PLAIN, OLD, TOP + 1, State::Held),
        ("failed attempt", 3, PLAIN, RESTARTED, TOP + 1, State::Held),
        ("another reader", 1, reader, RESTARTED, TOP + 1, State::Held),
        ("no token", 1, unfenced, RESTARTED, TOP + 1, State::Held),
    ] {
        let mut lease = held(nodes, terms);
        let vote = renew(&mut lease, incarnation, counter);
        assert_eq!(state_after(&mut lease, vote), state, "{case}");
    }
}

#[test]
fn writer_is_a_rival_of_a_reader() {
    let mut lease = held(1, Terms { is_shared: true, ..PLAIN });
    let vote = VoteEvent { is_writers_counter: true, ..renew(&mut lease, RESTARTED, TOP + 1) };
    assert_eq!(state_after(&mut lease, vote), SUPERSEDED);
}

#[test]
fn raised_token_is_no_rival() {
    let mut lease = held(1, PLAIN);
    let _ = lease.handle(Event::RaiseToken(FencingToken::new(20).unwrap()), at(0));

    let vote = renew(&mut lease, RESTARTED, 20);
    assert_eq!(state_after(&mut lease, vote), State::Held);
}

#[test]
fn lost_or_rejected_reply_hides_no_rival() {
    let lost = KeyEffect::Unknown { until: at(9_000) };
    let rejected = KeyEffect::Key(Some(Incarnation::new(RESTARTED)));

    for effect in [lost, rejected] {
        let mut lease = held(1, PLAIN);
        let restore = renew(&mut lease, RESTARTED, TOP + 1);
        let unknown = VoteEvent { vote: None, counter: None, key_effect: Some(effect), ..restore };
        assert_eq!(state_after(&mut lease, unknown), State::Held);

        let vote = renew(&mut lease, RESTARTED, TOP + 1);
        assert_eq!(state_after(&mut lease, vote), SUPERSEDED, "{effect:?}");
    }
}

#[test]
fn reply_to_a_cancelled_round_ends_the_lease_and_its_key_goes_with_the_guard() {
    let mut lease = held(1, PLAIN);
    let vote = renew(&mut lease, RESTARTED, TOP + 1);
    let _ = lease.handle(Event::Cancel(vote.round), at(1));

    assert_eq!(lease.handle(Event::Vote(vote), at(1)).requests.len(), 0);
    assert_eq!(lease.state(), SUPERSEDED);
    assert_eq!(lease.handle(Event::Drop, at(1)).requests.len(), 1);
}
