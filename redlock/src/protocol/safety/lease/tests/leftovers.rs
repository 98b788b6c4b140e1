//! Keys that outlast their hold: after an outage, an abandoned step, or a loss.

use super::*;

const DELAYED: Terms = Terms { takeover_delay: Duration::from_secs(3), ..PLAIN };
const ABANDON: Event = Event::AbandonStep(Duration::from_secs(2));

fn drop_releases(mut lease: LeaseMachine, millis: u64) -> bool {
    !lease.handle(Event::Drop, at(millis)).requests.is_empty()
}

fn delay_release(mut lease: LeaseMachine, millis: u64) -> Outcome {
    lease.handle(END_GUARD, at(millis)).outcome
}

/// The estimate for the first hold at time 0, on a store that counts in this unit.
fn stay_until(lease: &LeaseMachine, granularity: Duration) -> Option<Instant> {
    lease.keys_stay_until(0, DriftFactor::DEFAULT, granularity, at(0))
}

#[test]
fn outage_keeps_the_keys_until_a_renewal_succeeds() {
    assert!(!drop_releases(after(DELAYED, &[Event::RenewalFailed]), 0));
    assert!(drop_releases(after(DELAYED, &[Event::RenewalFailed, Event::Renewed(None)]), 0));
}

#[test]
fn outage_after_the_hold_does_not_prevent_a_delayed_release() {
    let lease = after(DELAYED, &[ABANDON, END_GUARD, Event::RenewalFailed]);
    assert!(drop_releases(lease, 2_000));
}

#[test]
fn abandoned_step_keeps_the_keys_for_exactly_its_time() {
    assert!(!after(PLAIN, &[]).has_abandoned_step());
    assert_eq!(delay_release(after(PLAIN, &[]), 0), RELEASE);

    let lease = after(PLAIN, &[ABANDON, Event::AbandonStep(SECOND)]);
    assert!(lease.has_abandoned_step());
    assert!(!drop_releases(lease.clone(), 1_999));
    assert!(drop_releases(lease.clone(), 2_000));
    assert_eq!(delay_release(lease.clone(), 1_999), release_at(at(2_000)));
    assert_eq!(delay_release(lease, 2_000), RELEASE);
}

#[test]
fn keys_that_are_left_to_expire_get_no_delayed_release() {
    assert_eq!(delay_release(after(PLAIN, &[ABANDON, Event::LetExpire]), 0), RELEASE);
}

#[test]
fn delayed_release_ends_the_hold_but_not_the_lease() {
    let mut lease = after(PLAIN, &[ABANDON, END_GUARD]);
    assert_eq!((lease.end_of(0, at(0)), lease.end(at(0))), (Some(End::Released), None));
    assert_eq!(stay_until(&lease, SECOND), Some(at(2_000)));

    // The holder's validity does not grow with the renewals that follow.
    let valid_until = lease.valid_until(0);
    let Extension { round, .. } = lease.extend(Length::FullTtl, &[None], DriftFactor::DEFAULT, at(1_000));
    for event in [Event::Vote(grant_of(round, 0, None)), Event::Conclude { round, may_acquire: true }] {
        let _ = lease.handle(event, at(1_000));
    }
    assert!(lease.session().valid_until() > valid_until);
    assert_eq!(lease.valid_until(0), valid_until);
}

#[test]
fn hold_that_has_expired_stays_lost_during_a_delayed_release() {
    let mut lease = after(PLAIN, &[]);
    let _ = lease.handle(ABANDON, at(9_000));

    assert_eq!(lease.handle(END_GUARD, at(10_000)).outcome, release_at(at(11_000)));
    assert_eq!(lease.end_of(0, at(10_000)), Some(End::Lost(LostReason::Expired)));
}

#[test]
fn only_keys_that_were_left_behind_have_an_expiry() {
    let handoff = [end_beside_waiter(0), Event::Begin(PLAIN), Event::Deliver, Event::LetExpire, Event::Drop];
    let gone: [&[Event]; 4] = [&[], &[Event::Drop], &[Event::Lose(LostReason::Missing)], &handoff];

    for events in gone {
        assert_eq!(stay_until(&after(PLAIN, events), SECOND), None, "{events:?}");
    }
}

#[test]
fn expiry_allows_for_drift_latency_and_rounding() {
    let lease = after(DELAYED, &[Event::CutShort, Event::Drop]);
    let drift = 2 * DriftFactor::DEFAULT.allowance(Ttl::from_const(13 * SECOND));
    let expiry = lease.session().valid_until() + DELAYED.takeover_delay + drift + DELAYED.node_timeout;

    assert!(expiry > at(13_000));
    assert_eq!(stay_until(&lease, Duration::ZERO), Some(expiry));
    assert_eq!(stay_until(&lease, SECOND), Some(expiry + 3 * SECOND));

    let revoked = after(DELAYED, &[Event::Lose(LostReason::Revoked), Event::Drop]);
    assert_eq!(stay_until(&revoked, SECOND), Some(expiry + 8 * SECOND));
}

#[test]
fn expiry_is_not_before_the_minimum_hold_time() {
    let lease = after(Terms { at_least: Some(20 * SECOND), ..PLAIN }, &[Event::Drop]);
    assert!(stay_until(&lease, Duration::ZERO) > Some(at(20_000)));
}

/// The report of a first hold that has ended with this loss, or without one.
fn ended(lost: Option<LostReason>) -> Option<Change> {
    Some(Change::Ended { lost, is_new_loss: lost.is_some(), held_since: at(0) })
}

#[test]
fn expiry_during_a_hold_is_a_new_loss() {
    assert_eq!(after(PLAIN, &[]).handle(Event::Tick, at(10_000)).change, ended(Some(LostReason::Expired)));
}

#[test]
fn expiry_during_a_delayed_release_is_a_loss_only_before_the_step_is_over() {
    // The validity ends at 9,898 ms.
    for (abandoned_at, lost) in [(4_898, None), (4_899, Some(LostReason::Expired))] {
        let mut lease = after(PLAIN, &[]);
        for event in [Event::AbandonStep(5 * SECOND), END_GUARD] {
            let _ = lease.handle(event, at(abandoned_at));
        }

        assert_eq!(lease.handle(Event::Tick, at(10_000)).change, ended(lost));
    }
}

#[test]
fn missing_keys_during_a_delayed_release_are_a_loss() {
    let mut lease = after(PLAIN, &[ABANDON, END_GUARD]);
    let change = lease.handle(Event::Lose(LostReason::Missing), at(1_000)).change;

    assert_eq!(change, ended(Some(LostReason::Missing)));
}

#[test]
fn undelivered_lease_gets_no_delayed_release() {
    let terms = Terms { at_least: Some(3 * SECOND), takeover_delay: 21 * SECOND, ..PLAIN };
    assert_eq!(delay_release(granted(terms, true, 0), 0), RELEASE);
}
