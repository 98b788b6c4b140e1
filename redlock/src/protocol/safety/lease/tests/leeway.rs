//! The validity that a round may give up.

use super::*;

const SPARE: Duration = Duration::from_secs(4);
const NANO: Duration = Duration::from_nanos(1);

/// The leeway of the first round.
fn of_acquire(terms: Terms) -> Duration {
    let quorum = Quorum::majority(1).unwrap();
    let (lease, Acquire { ttl, .. }) =
        LeaseMachine::acquire(quorum, Protections::default(), DriftFactor::DEFAULT, terms, None, at(0));
    lease.leeway(SPARE, ttl, at(0))
}

fn of_renewal(lease: &mut LeaseMachine, millis: u64) -> Duration {
    let extension = lease.extend(Length::FullTtl, &[None], DriftFactor::DEFAULT, at(millis));
    lease.leeway(SPARE, extension.ttl, at(millis))
}

#[test]
fn renewed_lock_gives_up_what_it_can_spare() {
    for terms in [PLAIN, Terms { takeover_delay: 60 * SECOND, ..PLAIN }] {
        assert_eq!(of_acquire(terms), SPARE);
        assert_eq!(of_renewal(&mut delivered(terms), 3_000), SPARE);
    }
}

#[test]
fn round_within_a_ttl_of_the_renewal_limit_gives_up_nothing() {
    let limited = |limit| Terms { renew_limit: Some(limit), ..PLAIN };
    assert_eq!(of_acquire(limited(10 * SECOND)), SPARE);
    assert_eq!(of_acquire(limited(10 * SECOND - NANO)), Duration::ZERO);

    let mut lease = delivered(limited(13 * SECOND));
    assert_eq!(of_renewal(&mut lease, 3_000), SPARE);
    assert_eq!(of_renewal(&mut lease, 3_001), Duration::ZERO);

    assert_eq!(of_renewal(&mut after(PLAIN, &[Event::Stall]), 0), Duration::ZERO);
}

#[test]
fn lock_with_a_long_stop_margin_gives_up_nothing() {
    let with_margin = |stop_margin| Terms { stop_margin, ..PLAIN };
    assert_eq!(of_acquire(with_margin(5 * SECOND)), SPARE);
    assert_eq!(of_acquire(with_margin(5 * SECOND + NANO)), Duration::ZERO);
}

#[test]
fn minimum_hold_time_stays_covered() {
    let held_for = |seconds: u32| Terms { at_least: Some(seconds * SECOND), ..PLAIN };
    assert_eq!([6, 7, 10, 20].map(|seconds| of_acquire(held_for(seconds)).as_secs()), [4, 3, 0, 0]);
    assert_eq!(of_renewal(&mut delivered(held_for(10)), 3_000), 3 * SECOND);

    // No proof covers more than the longest validity, however long the key lasts.
    assert_eq!(of_acquire(Terms { takeover_delay: 60 * SECOND, ..held_for(29) }), SECOND);
}

#[test]
fn long_step_stays_covered() {
    let leeway = |millis| {
        let mut lease = delivered(PLAIN);
        lease.begin_wait(0, request_for(millis), Ttl::MAX, DriftFactor::DEFAULT, at(0)).unwrap();
        of_renewal(&mut lease, 0)
    };

    // The keys stay for the step and a quarter of the TTL.
    assert_eq!([3_500, 6_500, 27_500, 60_000].map(leeway), [SPARE, SECOND, Duration::ZERO, Duration::ZERO]);
}

/// A lease that a node has granted with this deduction, and whose first holder has offered it.
fn offered_with(deduction: Duration) -> LeaseMachine {
    let quorum = Quorum::majority(1).unwrap();
    let (mut lease, Acquire { round, .. }) =
        LeaseMachine::acquire(quorum, Protections::default(), DriftFactor::DEFAULT, PLAIN, None, at(0));
    let vote = VoteEvent { deduction, ..grant_of(round, 0, Some(KeyEffect::Key(None))) };
    for event in [Event::Vote(vote), Event::Conclude { round, may_acquire: true }, Event::Deliver] {
        let _ = lease.handle(event, at(0));
    }

    assert_eq!(lease.handle(end_beside_waiter(0), at(0)).outcome, OFFER);
    lease
}

#[test]
fn handoff_restores_the_whole_ttl_for_a_holder_that_needs_it() {
    let begin = |lease: &mut LeaseMachine, terms| lease.handle(Event::Begin(terms), at(0)).outcome;
    for renew_limit in [None, Some(10 * SECOND)] {
        assert_eq!(begin(&mut offered_with(SPARE), Terms { renew_limit, ..PLAIN }), Outcome::Done);
    }

    let with_long_margin = Terms { stop_margin: 6 * SECOND, ..PLAIN };
    let without_renewals = Terms { renew_limit: Some(Duration::ZERO), ..PLAIN };
    for terms in [with_long_margin, without_renewals] {
        assert_eq!(begin(&mut offered_with(Duration::ZERO), terms), Outcome::Done);

        let mut lease = offered_with(SPARE);
        assert_eq!(begin(&mut lease, terms), Outcome::NeedsExtension);
        renew(&mut lease, 0);
        assert_eq!(begin(&mut lease, terms), Outcome::Done);
    }
}

#[test]
fn extension_for_a_holder_that_needs_its_whole_ttl_has_no_leeway() {
    // The offer is renewed for longer than this TTL.
    let ttl = Ttl::new(9 * SECOND).unwrap();
    let leeway_for = |terms| {
        let mut lease = offered_with(6 * SECOND);
        assert_eq!(lease.handle(Event::Begin(terms), at(0)).outcome, Outcome::NeedsExtension);
        lease.leeway(SPARE, ttl, at(0))
    };

    assert_eq!(leeway_for(Terms { ttl, ..PLAIN }), SPARE);
    assert_eq!(leeway_for(Terms { ttl, renew_limit: Some(Duration::ZERO), ..PLAIN }), Duration::ZERO);
}
