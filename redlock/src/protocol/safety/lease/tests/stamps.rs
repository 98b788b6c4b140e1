//! The stamps that a lease stores with its keys. Times are milliseconds.

use super::*;
use crate::protocol::safety::stamp::{Stamp, StampKind};

const MINUTE: Ttl = Ttl::from_const(Duration::from_secs(60));

fn first_stamp(terms: Terms) -> Option<Stamp> {
    let quorum = Quorum::majority(1).unwrap();
    LeaseMachine::acquire(quorum, Protections::default(), DriftFactor::DEFAULT, terms, None, at(0)).1.stamp
}

fn next_kind(lease: &mut LeaseMachine, millis: u64) -> Option<StampKind> {
    renew(lease, millis).stamp.map(|stamp| stamp.kind)
}

/// A lease that has sent the round for a step of this length, which then never began.
fn after_long_round(terms: Terms, longest: u64) -> (LeaseMachine, Option<StampKind>) {
    let mut lease = delivered(terms);
    assert_eq!(lease.begin_wait(0, request_for(longest), Ttl::MAX, DriftFactor::DEFAULT, at(0)), Ok(()));

    let kind = next_kind(&mut lease, 0);
    let _ = lease.handle(Event::EndWait, at(0));
    (lease, kind)
}

#[test]
fn ordinary_lock_has_no_stamp() {
    assert_eq!(first_stamp(PLAIN), None);
    assert_eq!(first_stamp(Terms { takeover_delay: 20 * SECOND, ..PLAIN }), None);
    assert_eq!(first_stamp(Terms { ttl: PLAIN.max_ttl, ..PLAIN }), None);
    assert_eq!(next_kind(&mut delivered(Terms { at_least: Some(20 * SECOND), ..PLAIN }), 0), None);
}

#[test]
fn stamp_has_the_times_of_its_request_and_the_tokens_of_its_holder() {
    let terms = Terms { takeover_delay: 50 * SECOND, ..PLAIN };
    let kind = StampKind::TakeoverDelay;
    let expected = Stamp {
        kind,
        key_time: MINUTE.get(),
        ttl: 10 * SECOND,
        max_validity: 30 * SECOND,
        tokens: 3,
        wall_age: Duration::ZERO,
    };
    assert_eq!(first_stamp(terms), Some(expected));

    let mut lease = after(terms, &[end_beside_waiter(0), Event::Begin(terms), Event::Deliver]);
    assert_eq!(renew(&mut lease, 0).stamp, Some(Stamp { tokens: 2, ..expected }));
}

#[test]
fn stamp_bounds_a_validity_that_no_reader_could_guess() {
    let short_max = Ttl::from_const(5 * SECOND);
    for (ttl, max_ttl) in [(MINUTE, MINUTE), (MINUTE, PLAIN.max_ttl), (PLAIN.ttl, short_max)] {
        let stamp = first_stamp(Terms { ttl, max_ttl, max_validity: max_ttl, ..PLAIN }).unwrap();
        assert_eq!((stamp.kind, stamp.max_validity), (StampKind::Ttl, ttl.get()));
    }

    let delayed = Terms { takeover_delay: SECOND, ..PLAIN };
    let mut lease = after(Terms { ttl: MINUTE, ..delayed }, &[end_beside_waiter(0), Event::Begin(delayed)]);
    assert!(renew(&mut lease, 0).stamp.unwrap().max_validity > 59 * SECOND);
}

#[test]
fn stamp_names_a_long_step_while_that_prolongs_the_key() {
    let delayed = Terms { takeover_delay: SECOND, ..PLAIN };
    for (terms, afterwards) in [(PLAIN, StampKind::Ttl), (delayed, StampKind::TakeoverDelay)] {
        let (mut lease, kind) = after_long_round(terms, 20_000);
        assert_eq!([kind, next_kind(&mut lease, 0)], [Some(StampKind::LongStep), Some(afterwards)]);
    }
}

#[test]
fn stamp_names_an_abandoned_step_once_the_hold_has_ended() {
    let mut lease = after(PLAIN, &[Event::AbandonStep(5 * SECOND)]);
    assert_eq!(next_kind(&mut lease, 0), None);

    let _ = lease.handle(END_GUARD, at(0));
    assert_eq!(next_kind(&mut lease, 0), Some(StampKind::AbandonedStep));

    let mut within_margin = delivered(PLAIN);
    let _ = within_margin.handle(END_GUARD, at(MARGIN));
    assert!(within_margin.is_delaying() && !within_margin.waits_for_dropped_step());
}

#[test]
fn only_keys_beyond_max_ttl_can_be_stray() {
    let with_delay =
        |seconds| delivered(Terms { takeover_delay: seconds * SECOND, ..PLAIN }).may_leave_stray(at(0));
    assert_eq!([20, 21].map(with_delay), [false, true]);

    let (lease, _) = after_long_round(PLAIN, 60_000);
    assert_eq!([32_499, 32_500].map(|millis| lease.may_leave_stray(at(millis))), [true, false]);
    assert_eq!([34, 35].map(|seconds| lease.is_long(Some(seconds * SECOND))), [false, true]);
    assert_eq!(lease.max_ttl(), 30 * SECOND);
}
