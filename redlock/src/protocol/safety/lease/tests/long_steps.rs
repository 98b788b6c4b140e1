//! The keys and the validity of a long step. Times are milliseconds.

use super::*;
use crate::protocol::StepError;
use crate::protocol::safety::stop::Report;

const FIVE_MINUTES: StepRequest = StepRequest { longest: Duration::from_secs(300), has_token: true };
/// The end of the step, and a quarter of the TTL.
const COVERED: u64 = 302_500;

fn cover(lease: &mut LeaseMachine, longest_ttl: Duration, millis: u64) -> Result<Instant, StepError> {
    lease.cover_long_step(0, FIVE_MINUTES, longest_ttl, DriftFactor::DEFAULT, true, at(millis))
}

fn begin(lease: &mut LeaseMachine, kept_until: Option<u64>, millis: u64) -> Result<(), StepError> {
    lease.begin_long_step(0, FIVE_MINUTES, at(millis + 300_000), kept_until.map(at), at(millis))
}

/// A lease whose step of five minutes has begun at 0.
fn in_long_step(terms: Terms) -> LeaseMachine {
    let mut lease = delivered(terms);
    assert_eq!(cover(&mut lease, Ttl::MAX, 0), Ok(at(COVERED)));
    renew(&mut lease, 0);
    assert_eq!(begin(&mut lease, Some(COVERED), 0), Ok(()));
    lease
}

#[test]
fn keys_outlast_the_longest_ttl_but_the_validity_does_not() {
    let mut lease = in_long_step(PLAIN);

    assert_eq!(renew(&mut lease, 2_500).ttl.get().as_millis(), 306_004);
    assert_eq!(lease.valid_until(0), at(2_500 + 29_698));
    assert!(lease.keys_needed_until(at(2_500)) >= at(COVERED));
}

#[test]
fn renewals_return_to_the_ttl_at_the_end_of_the_step() {
    let mut lease = in_long_step(Terms { takeover_delay: SECOND, ..PLAIN });
    let mut ttl_at = |millis| renew(&mut lease, millis).ttl.get().as_millis();
    (1..=11).for_each(|round| assert!(ttl_at(round * 25_000) > u128::from(COVERED - round * 25_000)));

    assert_eq!([COVERED - 20_000, COVERED - 5_000, COVERED].map(ttl_at), [21_404, 11_000, 11_000]);
}

#[test]
fn step_needs_a_round_that_covers_it() {
    let mut lease = delivered(PLAIN);
    assert_eq!(cover(&mut lease, Ttl::MAX, 0), Ok(at(COVERED)));

    assert_eq!(begin(&mut lease, None, 0), Err(StepError::Expiring));
    assert_eq!(begin(&mut lease, Some(COVERED), 2_500), Err(StepError::Expiring));
    assert_eq!(begin(&mut lease, Some(COVERED), 2_499), Ok(()));
}

#[test]
fn lease_is_not_handed_off_even_after_a_refusal() {
    let mut lease = delivered(PLAIN);
    assert!(cover(&mut lease, Ttl::MAX, 0).is_ok());

    assert_eq!(lease.handle(Event::Offer { hold: 0 }, at(0)).outcome, Outcome::Refused);
}

#[test]
fn unsupported_step_prolongs_nothing() {
    let mut lease = delivered(PLAIN);
    let limit = Duration::from_millis(26_905);

    let refusal = StepError::Unsupported { longest: FIVE_MINUTES.longest, limit };
    assert_eq!(cover(&mut lease, 30 * SECOND, 0), Err(refusal));
    assert_eq!(renew(&mut lease, 0).ttl, PLAIN.ttl);
}

#[test]
fn renewal_limit_lets_a_step_finish_but_none_begin() {
    let mut lease = in_long_step(Terms { renew_limit: Some(SECOND), ..PLAIN });
    assert_eq!(cover(&mut lease, Ttl::MAX, 1_000), Err(StepError::Expiring));
    assert!(lease.may_renew(at(1_000)));

    // A short step does not inherit that, although the keys stay.
    lease.report(0, Report::StepEnded(at(300_000)), at(1_000));
    let short = StepRequest { longest: SECOND, has_token: true };
    assert_eq!(lease.begin_step(0, short, at(2_000), at(1_000)), Ok(()));
    assert!(!lease.may_renew(at(1_000)));
}

#[test]
fn finished_step_does_not_prolong_the_renewals_of_a_shorter_one() {
    let mut lease = in_long_step(Terms { renew_limit: Some(SECOND), ..PLAIN });
    lease.report(0, Report::StepEnded(at(300_000)), at(0));

    let shorter = StepRequest { longest: 40 * SECOND, has_token: true };
    assert_eq!(lease.begin_long_step(0, shorter, at(40_000), Some(at(42_500)), at(0)), Ok(()));
    assert!(lease.may_renew(at(20_000)));

    renew(&mut lease, 20_000);
    assert!(!lease.may_renew(at(20_000)));
}

#[test]
fn long_keys_are_released_after_the_minimum_hold_time() {
    let kept = Terms { at_least: Some(3 * SECOND), ..PLAIN };
    let end = |mut lease: LeaseMachine| {
        assert!(!lease.ends_plainly(at(500)));
        lease.handle(Event::DelayRelease, at(500)).outcome
    };

    assert_eq!(end(in_long_step(kept)), Outcome::Delayed(at(3_000)));
    assert_eq!(end(delivered(Terms { takeover_delay: 21 * SECOND, ..kept })), Outcome::Delayed(at(3_000)));
    assert_eq!(end(delivered(Terms { takeover_delay: 20 * SECOND, ..kept })), Outcome::Refused);

    // This `maxExpiration` was read from the nodes, so it does not raise the validity.
    let kept = Terms { max_ttl: Ttl::from_const(Duration::from_secs(60)), ..kept };
    assert_eq!(end(delivered(Terms { takeover_delay: 50 * SECOND, ..kept })), Outcome::Refused);
    let with_surplus = Terms { takeover_delay: 50 * SECOND, surplus: SECOND, ..kept };
    assert_eq!(end(delivered(with_surplus)), Outcome::Delayed(at(3_000)));
}

#[test]
fn stall_ends_the_renewals_of_a_step() {
    let mut lease = in_long_step(PLAIN);
    lease.report(0, Report::ExpectHeartbeats(SECOND), at(0));

    assert!(!lease.may_renew(at(1_000)));
}

#[test]
fn keys_of_a_lost_step_are_expected_to_stay() {
    let lease = in_long_step(PLAIN);
    let stay_until = lease.keys_stay_until(0, DriftFactor::DEFAULT, Duration::ZERO, at(40_000));

    assert_eq!(stay_until, Some(at(COVERED + 3 * 3_027 + 1_000)));
}

/// Asks to keep the keys for a step of this many milliseconds from time 0.
fn cover_for(lease: &mut LeaseMachine, millis: u64, longest_ttl: Duration) -> Result<Instant, StepError> {
    lease.cover_long_step(0, request_for(millis), longest_ttl, DriftFactor::DEFAULT, true, at(0))
}

fn request_for(millis: u64) -> StepRequest {
    StepRequest { longest: Duration::from_millis(millis), has_token: true }
}

#[test]
fn step_of_exactly_the_limit_is_supported() {
    assert_eq!(cover_for(&mut delivered(PLAIN), 26_905, 30 * SECOND), Ok(at(26_905 + 2_500)));
}

#[test]
fn shorter_step_does_not_shorten_the_keys_of_a_longer_one() {
    let mut lease = in_long_step(PLAIN);
    assert_eq!(cover_for(&mut lease, 40_000, Ttl::MAX), Ok(at(42_500)));

    assert_eq!(lease.keys_needed_until(at(0)), at(COVERED));
}

#[test]
fn renewals_go_on_for_the_longest_of_several_steps() {
    let mut lease = in_long_step(PLAIN);
    assert_eq!(cover_for(&mut lease, 1_000, Ttl::MAX), Ok(at(3_500)));
    assert_eq!(lease.begin_long_step(0, request_for(1_000), at(1_000), Some(at(3_500)), at(0)), Ok(()));

    assert!(lease.step_needs_renewal());
}

#[test]
fn step_needs_renewals_only_while_its_keys_outlast_the_validity() {
    // The validity ends at 9,898, and the keys stay for 2,500 longer than the step.
    for (longest, needs_renewal) in [(7_398, false), (7_399, true)] {
        let mut lease = delivered(PLAIN);
        let kept_until = cover_for(&mut lease, longest, Ttl::MAX).ok();
        let begun =
            lease.begin_long_step(0, request_for(longest), at(1_000 + longest), kept_until, at(1_000));

        assert_eq!(begun, Ok(()));
        assert_eq!(lease.step_needs_renewal(), needs_renewal);
    }
}

#[test]
fn step_within_the_ttl_does_not_change_the_expected_expiry() {
    let stay_until =
        |lease: &LeaseMachine| lease.keys_stay_until(0, DriftFactor::DEFAULT, Duration::ZERO, at(40_000));
    let mut lease = delivered(PLAIN);
    let without_step = stay_until(&lease);

    assert_eq!(cover_for(&mut lease, 1_000, Ttl::MAX), Ok(at(3_500)));
    assert_eq!(stay_until(&lease), without_step);
}

#[test]
fn long_keys_without_a_minimum_hold_time_delay_nothing() {
    let mut lease = in_long_step(PLAIN);
    lease.report(0, Report::StepEnded(at(300_000)), at(500));

    assert_eq!(lease.handle(Event::DelayRelease, at(500)).outcome, Outcome::Refused);
    assert!(!lease.has_abandoned_step());
}

#[test]
fn tokens_are_not_overdue_before_their_step() {
    let mut lease = in_long_step(PLAIN);
    lease.report(0, Report::LeftToTokens, at(0));

    assert_eq!(lease.work(0).tokens_overdue_at(PLAIN.ttl), Some(at(300_000)));
}
