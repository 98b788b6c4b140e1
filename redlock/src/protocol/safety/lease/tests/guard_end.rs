//! The one decision at the end of a guard. Times are milliseconds.

use super::*;
use crate::protocol::work_record::Verdict;

const DELAYED: Terms = Terms { takeover_delay: SECOND, ..PLAIN };

/// Ends the guard of `lease`, whose lock also has the lease `other` in another group of nodes.
fn end_beside(lease: &mut LeaseMachine, other: &LeaseMachine, millis: u64) -> Outcome {
    let [own, theirs] = [&*lease, other].map(|lease| lease.standing(0, at(millis)));
    let groups = own.and(theirs);
    assert_eq!(groups, theirs.and(own), "the order of the groups matters");

    lease.handle(Event::EndGuard(GuardEnd { groups: Some(groups), ..NO_FACTS }), at(millis)).outcome
}

#[test]
fn tokens_outrank_a_delay_and_a_delay_outranks_a_waiter() {
    let abandoned = [Event::AbandonStep(SECOND)];
    let cases = [
        (&abandoned[..], true, true, Disposal::KeepForWork),
        (&[], true, false, Disposal::KeepForWork),
        (&abandoned, false, true, Disposal::ReleaseAt(at(1_000))),
        (&[], false, true, Disposal::Offer),
        (&[], false, false, Disposal::Release),
    ];

    for (events, has_tokens, has_waiter, disposal) in cases {
        let end = Event::EndGuard(GuardEnd { has_tokens, has_waiter, ..NO_FACTS });
        let actions = after(PLAIN, events).handle(end, at(0));

        assert_eq!(actions.outcome, Outcome::Disposed(disposal));
        assert!(actions.requests.is_empty(), "{disposal:?}");
    }
}

#[test]
fn forced_end_is_reported_although_a_caller_waits() {
    let mut lease = after(PLAIN, &[Event::RenewalFailed, Event::CutShort]);
    let actions = lease.handle(Event::EndGuard(GuardEnd { has_waiter: true, ..NO_FACTS }), at(0));

    assert_eq!(actions.outcome, RELEASE);
    assert!(matches!(actions.change, Some(Change::GivenUp(_))), "{:?}", actions.change);
}

#[test]
fn tokens_that_outlive_their_guard_are_asked_to_stop() {
    let mut lease = delivered(PLAIN);
    let _ = lease.handle(Event::EndGuard(GuardEnd { has_tokens: true, ..NO_FACTS }), at(0));

    assert_eq!(lease.end_of(0, at(0)), None);
    assert_eq!(lease.work(0).verdict(), Some(Verdict::Voluntary));
    assert_eq!(step(&mut lease, 0, 1), Err(StepError::StopRequested));
}

#[test]
fn guard_that_leaves_tokens_in_an_outage_has_not_failed() {
    let mut lease = after(PLAIN, &[Event::RenewalFailed]);
    let _ = lease.handle(Event::EndGuard(GuardEnd { has_tokens: true, ..NO_FACTS }), at(0));

    assert_eq!(lease.work(0).verdict(), Some(Verdict::Voluntary));
}

#[test]
fn stop_margin_of_one_group_delays_the_release_in_the_other() {
    let mut healthy = delivered(PLAIN);
    renew(&mut healthy, 5_000);
    let late = delivered(PLAIN);

    assert_eq!(end_beside(&mut healthy.clone(), &late, MARGIN - 1), RELEASE);
    assert_eq!(end_beside(&mut healthy.clone(), &late, VALID), RELEASE);
    assert_eq!(end_beside(&mut healthy.clone(), &after(PLAIN, &[Event::Drop]), MARGIN), RELEASE);
    assert_eq!(end_beside(&mut healthy, &late, MARGIN), release_at(at(VALID)));
    assert!(!healthy.waits_for_dropped_step());
}

#[test]
fn outage_of_one_group_keeps_the_takeover_delay_in_the_other() {
    let limited = Terms { renew_limit: Some(SECOND), ..DELAYED };
    let cases = [
        (after(DELAYED, &[]), 5_000, false),
        (after(DELAYED, &[Event::RenewalFailed]), 5_000, true),
        (after(DELAYED, &[Event::RenewalFailed, Event::Drop]), 5_000, false),
        (after(DELAYED, &[]), MARGIN, true),
        (after(limited, &[]), MARGIN, false),
    ];

    for (index, (other, millis, is_cut_short)) in cases.into_iter().enumerate() {
        let mut healthy = delivered(DELAYED);
        renew(&mut healthy, 5_000);
        end_beside(&mut healthy, &other, millis);

        assert_eq!(healthy.is_interrupted(), is_cut_short, "case {index}");
    }
}

#[test]
fn plain_end_records_nothing_about_the_work() {
    assert_eq!(after(PLAIN, &[END_GUARD]).work(0).verdict(), None);
}

#[test]
fn group_with_less_of_its_margin_left_decides_the_delay() {
    let mut healthy = delivered(PLAIN);
    renew(&mut healthy, 5_000);
    let mut later = delivered(PLAIN);
    renew(&mut later, 1_000);

    let now = at(MARGIN + 1_000);
    let groups = later.standing(0, now).and(delivered(PLAIN).standing(0, now));
    let end = Event::EndGuard(GuardEnd { groups: Some(groups), ..NO_FACTS });
    assert_eq!(healthy.handle(end, now).outcome, release_at(at(VALID)));
}

#[test]
fn only_a_handoff_and_the_end_of_the_lease_end_a_hold() {
    let held_since = at(0);
    assert!(Change::HandedOff { held_since }.ends_hold());
    assert!(Change::Ended { lost: None, is_new_loss: false, held_since }.ends_hold());
    assert!(!Change::Granted.ends_hold() && !Change::GivenUp(LostReason::Expired).ends_hold());
}

#[test]
fn outage_lasts_until_a_renewal_succeeds() {
    assert!(after(PLAIN, &[Event::RenewalFailed]).is_in_outage());
    assert!(!after(PLAIN, &[Event::RenewalFailed, Event::Renewed(None)]).is_in_outage());
}
