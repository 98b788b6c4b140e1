//! The times, tokens and reports of each hold. Times are milliseconds.

use super::*;
use crate::id::Incarnation;
use crate::protocol::safety::session::{Conclusion, NextRequest, ReleaseEvent};
use crate::protocol::safety::tests::majority;
use crate::protocol::safety::validation::{Evidence, Facts, Rejection};

/// The TTL less its drift allowance.
const VALID: u64 = 9_898;
const KEPT: Terms = Terms { at_least: Some(SECOND), ..PLAIN };
const LIMITED: Terms = Terms { renew_limit: Some(SECOND), ..PLAIN };
const EXPIRED: Option<End> = Some(End::Lost(LostReason::Expired));

fn acquire(terms: Terms, give_up_at: Option<Instant>) -> (LeaseMachine, Acquire) {
    LeaseMachine::acquire(majority(1), Protections::default(), DriftFactor::DEFAULT, terms, give_up_at, at(0))
}

fn apply(lease: &mut LeaseMachine, event: Event, millis: u64) -> Outcome {
    lease.handle(event, at(millis)).outcome
}

/// A lease that was granted at 0, after these events.
fn after(terms: Terms, events: &[(Event, u64)]) -> LeaseMachine {
    let mut lease = granted(terms, true, 0);
    for &(event, millis) in events {
        apply(&mut lease, event, millis);
    }
    lease
}

fn offered(terms: Terms) -> LeaseMachine {
    after(terms, &[(Event::Deliver, 0), (end_beside_waiter(0), 5)])
}

fn extend(lease: &mut LeaseMachine, length: Length, millis: u64) -> Extension {
    lease.extend(length, &[None], DriftFactor::DEFAULT, at(millis))
}

/// Ends a round with the vote of the only node.
fn conclude(lease: &mut LeaseMachine, round: RoundId, vote: Vote, millis: u64) -> Actions {
    let vote = Some(Validated::assumed(vote));
    apply(lease, Event::Vote(VoteEvent { vote, ..grant_of(round, 0, None) }), millis);
    lease.handle(Event::Conclude { round, may_acquire: true }, at(millis))
}

fn assert_renewal_ends_at(lease: &LeaseMachine, millis: u64) {
    assert!(lease.may_renew(at(millis - 1)));
    assert!(!lease.may_renew(at(millis)));
}

#[test]
fn acquire_ends_with_the_node_timeout_or_when_its_caller_gives_up() {
    for (give_up_at, deadline) in [(None, 1_000), (Some(2_000), 1_000), (Some(500), 500)] {
        let (_, request) = acquire(PLAIN, give_up_at.map(at));
        assert_eq!(request.deadline, at(deadline));
    }
}

#[test]
fn keys_are_needed_for_the_longer_of_ttl_and_validity() {
    let long = Terms { takeover_delay: SECOND, ..PLAIN };
    let short = Terms { ttl: Ttl::new(2 * SECOND).unwrap(), ..long };
    let mut lease = offered(long);
    assert_eq!(apply(&mut lease, Event::Begin(short), 5), Outcome::Done);

    assert_eq!(lease.keys_needed_until(at(10)), at(VALID + 1_000));
    assert_eq!(lease.keys_needed_until(at(9_000)), at(12_000));
}

#[test]
fn acquire_reserves_one_token_for_each_possible_hold() {
    for (terms, span) in [(PLAIN, 3), (KEPT, 1), (Terms { is_shared: true, ..PLAIN }, 1)] {
        assert_eq!(acquire(terms, None).1.span, span);
        assert_eq!(delivered(terms).token(), FencingToken::new(TOP + 1 - span));
    }
}

#[test]
fn counter_below_the_span_allows_no_handoff() {
    let lease = offered(Terms { handoff: Some(20), ..PLAIN });
    assert_eq!(lease.state(), State::Held);
    assert_eq!(lease.token(), FencingToken::new(TOP));
}

#[test]
fn key_covers_the_ttl_the_takeover_delay_and_the_minimum_hold_time() {
    for (terms, seconds) in [
        (KEPT, 10),
        (Terms { takeover_delay: SECOND, ..PLAIN }, 11),
        (Terms { at_least: Some(20 * SECOND), ..PLAIN }, 20),
    ] {
        assert_eq!(acquire(terms, None).1.ttl.get(), seconds * SECOND);
        assert_eq!(delivered(terms).valid_until(0), at(VALID));
    }
}

#[test]
fn release_outlasts_the_key_on_a_slow_clock() {
    // The node timeout, the TTL and its drift allowance.
    let lease = after(PLAIN, &[(Event::Drop, 0)]);
    assert!(!lease.session().is_settled(at(11_101)));
    assert!(lease.session().is_settled(at(11_102)));
}

#[test]
fn extension_keeps_the_whole_span_for_a_full_ttl() {
    for (length, seconds) in [(Length::FullTtl, 10), (Length::HalfTtl, 5)] {
        let extension = extend(&mut delivered(PLAIN), length, 1);
        assert_eq!(extension.ttl.get(), seconds * SECOND);
        assert_eq!(extension.ttl.get() + extension.shortfall, PLAIN.ttl.get());
        assert_eq!(extension.raise_to, FencingToken::new(TOP));
        assert_eq!(extension.deadline, at(VALID));
    }
}

#[test]
fn lease_counts_each_server_once() {
    let sender = Evidence { server: Some(Incarnation::new(1)), facts: Facts::NoValidity };
    let (mut lease, Acquire { round, .. }) = acquire(PLAIN, None);
    let once = [Ok(()), Err(Rejection::SameServer(0))];
    assert_eq!([0, 1].map(|node| lease.validate_vote(round, node, &sender).map(drop)), once);

    lease.session.release(at(0));
    assert_eq!([0, 1].map(|node| lease.validate_release(node, &sender)), once);
}

#[test]
fn extension_ends_the_hold_only_if_it_shows_a_loss() {
    for (vote, end) in [(Vote::Unknown, None), (Vote::NotGranted, Some(End::Lost(LostReason::Missing)))] {
        let mut lease = delivered(PLAIN);
        let round = extend(&mut lease, Length::FullTtl, 1).round;
        let _ = conclude(&mut lease, round, vote, 1);

        assert_eq!(lease.end_of(0, at(1)), end);
        assert_eq!(lease.valid_until(0), at(VALID));
    }
}

#[test]
fn extension_revives_no_lost_lease() {
    let mut lease = delivered(PLAIN);
    let round = extend(&mut lease, Length::FullTtl, 1).round;
    apply(&mut lease, Event::Lose(LostReason::Revoked), 1);

    assert_eq!(
        conclude(&mut lease, round, Vote::Granted, 1).outcome,
        Outcome::Concluded(Some(Conclusion::Failed))
    );
}

#[test]
fn cancelled_acquire_is_released_without_a_report() {
    let (mut lease, Acquire { round, .. }) = acquire(PLAIN, None);
    let actions = lease.handle(Event::Cancel(round), at(1));

    assert_eq!(actions.requests, [NextRequest::Release { node: 0, unknown_until: None }]);
    assert_eq!(actions.change, None);
}

#[test]
fn cancelled_extension_changes_nothing() {
    let mut lease = delivered(PLAIN);
    let round = extend(&mut lease, Length::FullTtl, 1).round;
    apply(&mut lease, Event::Cancel(round), 1);
    let _ = conclude(&mut lease, round, Vote::Granted, 1);

    assert_eq!(lease.state(), State::Held);
    assert_eq!(lease.valid_until(0), at(VALID));
}

#[test]
fn first_hold_counts_from_the_grant() {
    let lease = granted(LIMITED, true, 5);
    assert_eq!([lease.granted_at(), lease.held_since()], [at(5); 2]);
    assert_renewal_ends_at(&lease, 1_005);
}

#[test]
fn grant_is_stale_after_half_the_ttl_and_the_node_timeout() {
    for (terms, limit) in [(PLAIN, 5_000), (Terms { node_timeout: 7 * SECOND, ..PLAIN }, 7_000)] {
        assert_eq!(granted(terms, true, limit).state(), State::Undelivered);
        assert_eq!(granted(terms, true, limit + 1).state(), State::Offered);
    }
}

#[test]
fn each_change_is_reported_once() {
    let (mut lease, Acquire { round, .. }) = acquire(PLAIN, None);
    assert_eq!(conclude(&mut lease, round, Vote::Granted, 1).change, Some(Change::Granted));

    for (event, change, begins_release) in [
        (Event::Deliver, None, false),
        (end_beside_waiter(0), Some(Change::HandedOff { held_since: at(1) }), false),
        (Event::Tick, None, false),
        (Event::Drop, Some(Change::Ended { lost: None, is_new_loss: false, held_since: at(2) }), true),
        (Event::Drop, None, false),
    ] {
        let actions = lease.handle(event, at(2));
        assert_eq!(actions.change, change, "{event:?}");
        assert_eq!(actions.begins_release, begins_release, "{event:?}");
    }
}

fn idle() -> Actions {
    delivered(PLAIN).handle(Event::Tick, at(0))
}

#[test]
fn any_action_is_work_for_the_engine() {
    assert!(!idle().has_work());
    for actions in [
        Actions { change: Some(Change::Granted), ..idle() },
        Actions { requests: vec![NextRequest::Release { node: 0, unknown_until: None }], ..idle() },
        Actions { begins_release: true, ..idle() },
        Actions { release: Some(ReleaseEvent::Stalled), ..idle() },
    ] {
        assert!(actions.has_work(), "{actions:?}");
    }
}

#[test]
fn hold_ends_with_its_validity_without_a_timer() {
    for (lease, reason) in [
        (delivered(PLAIN), LostReason::Expired),
        (delivered(LIMITED), LostReason::RenewLimit),
        (after(PLAIN, &[(Event::Stall, 0)]), LostReason::Stalled),
    ] {
        assert_eq!(lease.end_of(0, at(VALID - 1)), None);
        assert_eq!(lease.end_of(0, at(VALID)), Some(End::Lost(reason)));
    }
}

#[test]
fn timer_and_release_report_an_expiry_a_millisecond_early() {
    for (event, millis, end) in [
        (Event::Tick, VALID - 2, None),
        (Event::Tick, VALID - 1, EXPIRED),
        (Event::Release, VALID - 2, Some(End::Released)),
        (Event::Release, VALID - 1, EXPIRED),
    ] {
        assert_eq!(after(PLAIN, &[(event, millis)]).end_of(0, at(millis)), end, "{event:?} at {millis}");
    }
}

#[test]
fn second_release_is_a_repetition() {
    let mut lease = delivered(PLAIN);
    assert_eq!(apply(&mut lease, Event::Release, 0), Outcome::Done);
    assert_eq!(apply(&mut lease, Event::Release, 0), Outcome::Repeated);
}

#[test]
fn minimum_hold_time_counts_from_the_delivery_and_survives_a_loss() {
    for start in [Event::Deliver, Event::RestartTimes] {
        for before in [Event::Tick, Event::Lose(LostReason::Missing)] {
            for (millis, releases) in [(1_499, false), (1_500, true)] {
                let lease =
                    after(KEPT, &[(Event::Deliver, 0), (start, 500), (before, 500), (Event::Drop, millis)]);
                assert_eq!(lease.session().is_closing(), releases, "{start:?}, {before:?} at {millis}");
            }
        }
    }
}

#[test]
fn restarted_times_need_an_extension_unless_the_keys_cover_them() {
    for (terms, granted_at, millis, outcome) in [
        (KEPT, 1_000, 1_001, Outcome::Done),
        (KEPT, 1_000, 1_002, Outcome::NeedsExtension),
        (KEPT, 1_001, 1_001, Outcome::NeedsExtension),
        (LIMITED, 0, 999, Outcome::Done),
        (LIMITED, 0, 1_000, Outcome::NeedsExtension),
    ] {
        let mut lease = granted(terms, true, granted_at);
        assert_eq!(apply(&mut lease, Event::RestartTimes, millis), outcome, "{terms:?} at {millis}");
        assert!(lease.may_renew(at(millis + 999)));
    }
}

#[test]
fn raised_token_never_falls_and_must_be_stored_beyond_the_span() {
    for (wanted, token, stored, outcome) in [
        (1, TOP - 2, TOP, Outcome::Done),
        (TOP, TOP, TOP, Outcome::Done),
        (TOP + 1, TOP + 1, TOP + 1, Outcome::NeedsExtension),
    ] {
        let mut lease = delivered(PLAIN);
        assert_eq!(apply(&mut lease, Event::RaiseToken(FencingToken::new(wanted).unwrap()), 0), outcome);
        assert_eq!(lease.token(), FencingToken::new(token));
        assert_eq!(extend(&mut lease, Length::FullTtl, 0).raise_to, FencingToken::new(stored));
    }
}

#[test]
fn each_hold_has_the_next_token_until_the_span_ends() {
    let mut lease = delivered(PLAIN);
    for (hold, token) in [(0, TOP - 1), (1, TOP)] {
        assert_eq!(apply(&mut lease, end_beside_waiter(hold), 0), OFFER);
        for event in [Event::Begin(PLAIN), Event::Deliver] {
            assert_eq!(apply(&mut lease, event, 0), Outcome::Done, "{event:?}");
        }
        assert_eq!(lease.token(), FencingToken::new(token));
        assert_eq!(apply(&mut lease, end_beside_waiter(hold), 0), RELEASE, "that hold has ended");
    }
    assert_eq!(apply(&mut lease, end_beside_waiter(2), 0), Outcome::Disposed(Disposal::Yield));
}

#[test]
fn former_holder_gains_nothing_from_a_renewal() {
    let mut lease = offered(PLAIN);
    let round = extend(&mut lease, Length::FullTtl, 50).round;
    let _ = conclude(&mut lease, round, Vote::Granted, 50);

    assert_eq!([0, 1].map(|hold| lease.end_of(hold, at(50))), [Some(End::Released), None]);
    assert_eq!([0, 1].map(|hold| lease.valid_until(hold)), [at(VALID), at(VALID + 50)]);
}

#[test]
fn expired_lease_is_not_handed_off() {
    let mut lease = delivered(Terms {
        ttl: Ttl::from_const(Duration::from_millis(50)),
        stop_margin: Duration::ZERO,
        ..PLAIN
    });
    assert_eq!(lease.handle(end_beside_waiter(0), lease.lost_at()).outcome, RELEASE);
}

#[test]
fn held_lease_begins_no_second_hold() {
    assert_eq!(apply(&mut delivered(PLAIN), Event::Begin(PLAIN), 0), Outcome::Refused);
}

#[test]
fn next_hold_has_its_own_terms_and_start() {
    let mut lease = offered(PLAIN);
    apply(&mut lease, Event::Begin(LIMITED), 20);

    assert_eq!(lease.held_since(), at(20));
    assert_renewal_ends_at(&lease, 1_020);
}

#[test]
fn next_hold_needs_half_of_a_ttl_that_the_keys_had() {
    let longer = Terms { ttl: Ttl::from_const(11 * SECOND), ..PLAIN };
    for (terms, millis, outcome) in [
        (PLAIN, VALID - 5_000, Outcome::Done),
        (PLAIN, VALID - 4_999, Outcome::NeedsExtension),
        (longer, 5, Outcome::NeedsExtension),
    ] {
        assert_eq!(apply(&mut offered(PLAIN), Event::Begin(terms), millis), outcome, "{terms:?} at {millis}");
    }
}

#[test]
fn unfenced_lease_serves_an_unfenced_waiter() {
    let unfenced = Terms { is_fenced: false, ..PLAIN };
    assert_eq!(apply(&mut offered(unfenced), Event::Begin(unfenced), 5), Outcome::Done);
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "needs debug assertions")]
#[should_panic = "a hold can get a token beyond the span"]
fn each_event_checks_the_invariants() {
    let mut lease = delivered(PLAIN);
    lease.handoffs = Some(3);
    apply(&mut lease, Event::Tick, 0);
}

#[test]
fn stale_grant_is_reported_too() {
    let (mut lease, Acquire { round, .. }) = acquire(PLAIN, None);
    assert_eq!(conclude(&mut lease, round, Vote::Granted, 6_000).change, Some(Change::Granted));
}

#[test]
fn shutdown_leaves_a_lost_lease_to_the_caller_that_has_received_it() {
    let lease =
        after(PLAIN, &[(Event::Lose(LostReason::Revoked), 0), (Event::Deliver, 0), (Event::Shutdown, 0)]);
    assert_eq!(lease.end_of(0, at(0)), Some(End::Lost(LostReason::Revoked)));
}

#[test]
fn shutdown_releases_a_lease_that_no_caller_has_received() {
    assert!(releases(PLAIN, &[Event::Shutdown]));
}

#[test]
fn first_end_of_a_lease_stands() {
    let revoked = Event::Lose(LostReason::Revoked);
    for (first, end) in
        [(Event::Drop, End::Released), (Event::Lose(LostReason::Missing), End::Lost(LostReason::Missing))]
    {
        let lease = after(PLAIN, &[(Event::Deliver, 0), (first, 0), (revoked, 0)]);
        assert_eq!(lease.end_of(0, at(0)), Some(end));
    }
}

#[test]
fn lease_that_has_ended_is_not_handed_off() {
    for end in [Event::Lose(LostReason::Missing), Event::Release] {
        let mut lease = after(PLAIN, &[(Event::Deliver, 0), (end, 0)]);
        assert_eq!(apply(&mut lease, end_beside_waiter(0), 5), RELEASE, "{end:?}");
    }
}

#[test]
fn stalled_lease_is_not_renewed() {
    assert!(!after(PLAIN, &[(Event::Stall, 0)]).may_renew(at(0)));
}

#[test]
fn expired_keys_are_released_with_the_guard() {
    let mut lease = after(PLAIN, &[(Event::Deliver, 0), (Event::Tick, VALID)]);
    assert_eq!(lease.end_of(0, at(VALID)), EXPIRED);
    assert!(!lease.session().is_closing());

    apply(&mut lease, Event::Drop, VALID);
    assert!(lease.session().is_closing());
}

#[test]
fn keys_that_must_stay_are_not_handed_off() {
    let terms = Terms { takeover_delay: SECOND, ..PLAIN };
    for ending in [Event::CutShort, Event::LetExpire] {
        let mut lease = after(terms, &[(Event::Deliver, 0), (ending, 0)]);
        assert_eq!(apply(&mut lease, end_beside_waiter(0), 5), RELEASE, "{ending:?}");
    }
}
