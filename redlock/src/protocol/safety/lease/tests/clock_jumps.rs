//! The validity after all clocks have jumped forward. Times are milliseconds.

use super::*;

fn jump(lease: &mut LeaseMachine, by: Duration, millis: u64) {
    let _ = lease.handle(Event::Shorten(by), at(millis));
}

fn loss(lease: &LeaseMachine) -> Option<LostReason> {
    match lease.state() {
        State::Lost { reason, .. } => Some(reason),
        _ => None,
    }
}

#[test]
fn jump_beyond_the_validity_ends_the_lease() {
    let left = delivered(PLAIN).lost_at().saturating_since(at(1_000));
    let cases = [
        (left - Duration::from_nanos(1), 1_000, None),
        (left, 1_000, Some(LostReason::ClockMoved)),
        (SECOND, VALID, Some(LostReason::Expired)),
    ];

    for (by, millis, expected) in cases {
        let mut lease = delivered(PLAIN);
        jump(&mut lease, by, millis);
        assert_eq!(loss(&lease), expected, "{by:?}");
    }
}

#[test]
fn renewals_allow_for_a_slew_until_max_ttl_has_passed() {
    let mut lease = delivered(PLAIN);
    jump(&mut lease, SECOND, 1_000);

    for millis in (1_000..=36_000).step_by(5_000) {
        renew(&mut lease, millis);
        let is_reduced = lease.valid_until(0) < at(millis + VALID);
        assert_eq!(is_reduced, millis < 31_000, "{millis}");
    }
}

#[test]
fn jump_shortens_a_round_that_is_in_flight() {
    let mut lease = delivered(PLAIN);
    let round = lease.extend(Length::FullTtl, &[None], DriftFactor::DEFAULT, at(3_000)).round;
    jump(&mut lease, Duration::from_millis(VALID - 8_000), 3_000);

    for event in [Event::Vote(grant_of(round, 0, None)), Event::Conclude { round, may_acquire: true }] {
        let _ = lease.handle(event, at(3_000));
    }
    assert_eq!(lease.valid_until(0), at(3_000 + 7_200));
}

#[test]
fn step_that_ends_with_the_shortened_validity_still_defers_the_cancellation() {
    let mut lease = delivered(PLAIN);
    assert_eq!(step(&mut lease, 4_000, 7_600), Ok(()));
    jump(&mut lease, Duration::from_millis(VALID - 8_000), 4_000);

    assert!(matches!(supervise(&lease, 7_000), Check::RepeatAt(_)));
}
