//! The rules that the model checker leaves out: minimum hold times, takeover delays, limits and
//! clocks.

mod clock_jumps;
mod guard_end;
mod holds;
mod inner_steps;
mod leeway;
mod leftovers;
mod long_steps;
mod rivals;
mod shutdown;
mod stamps;
mod stopping;

use super::*;
use crate::protections::Protections;
use crate::protocol::safety::session::{KeyEffect, RoundId, VoteEvent};
use crate::protocol::safety::stop::{Check, Cutoff, WorkEvent};
use crate::protocol::{DriftFactor, Quorum, StepError, Vote};

const SECOND: Duration = Duration::from_secs(1);
const PLAIN: Terms = Terms {
    ttl: Ttl::from_const(Duration::from_secs(10)),
    max_validity: Ttl::from_const(Duration::from_secs(30)),
    max_ttl: Ttl::from_const(Duration::from_secs(30)),
    stop_margin: Duration::from_millis(2_500),
    node_timeout: SECOND,
    takeover_delay: Duration::ZERO,
    surplus: Duration::ZERO,
    at_least: None,
    renew_limit: None,
    handoff: Some(2),
    is_shared: false,
    is_fenced: true,
};

/// The TTL less its drift allowance.
const VALID: u64 = 9_898;
/// The start of the stop margin.
const MARGIN: u64 = VALID - 2_500;
const EXPIRED: Cutoff = Cutoff::Fault(LostReason::Expired);

const NO_FACTS: GuardEnd = GuardEnd { hold: 0, has_tokens: false, has_waiter: false, groups: None };
const END_GUARD: Event = Event::EndGuard(NO_FACTS);
const OFFER: Outcome = Outcome::Disposed(Disposal::Offer);
const RELEASE: Outcome = Outcome::Disposed(Disposal::Release);

fn end_beside_waiter(hold: usize) -> Event {
    Event::EndGuard(GuardEnd { hold, has_waiter: true, ..NO_FACTS })
}

fn release_at(time: Instant) -> Outcome {
    Outcome::Disposed(Disposal::ReleaseAt(time))
}

fn at(millis: u64) -> Instant {
    Instant::from_nanos(millis * 1_000_000)
}

/// The last token of each lease's span.
const TOP: u64 = 9;

fn grant_of(round: RoundId, node: usize, key_effect: Option<KeyEffect>) -> VoteEvent {
    let vote = Some(Validated::assumed(Vote::Granted));
    let counter = Some(Validated::assumed(TOP));
    VoteEvent { round, node, vote, counter, is_writers_counter: false, deduction: Duration::ZERO, key_effect }
}

/// A lease that was asked for at 0, and whose caller takes the grant at `millis`.
fn granted(terms: Terms, may_acquire: bool, millis: u64) -> LeaseMachine {
    let quorum = Quorum::majority(1).unwrap();
    let (mut lease, Acquire { round, .. }) =
        LeaseMachine::acquire(quorum, Protections::default(), DriftFactor::DEFAULT, terms, None, at(0));
    let key_effect = Some(KeyEffect::Key(None));
    let vote = grant_of(round, 0, key_effect);
    for event in [Event::Vote(vote), Event::Conclude { round, may_acquire }] {
        let _ = lease.handle(event, at(millis));
    }
    lease
}

/// A lease that its caller has received at 0.
fn delivered(terms: Terms) -> LeaseMachine {
    let mut lease = granted(terms, true, 0);
    let _ = lease.handle(Event::Deliver, at(0));
    lease
}

/// Renews a lease in no time, and returns the request.
fn renew(lease: &mut LeaseMachine, millis: u64) -> Extension {
    let extension = lease.extend(Length::FullTtl, &[None], DriftFactor::DEFAULT, at(millis));
    let round = extension.round;
    for event in [Event::Vote(grant_of(round, 0, None)), Event::Conclude { round, may_acquire: true }] {
        let _ = lease.handle(event, at(millis));
    }
    if let Some(cover) = extension.covers {
        let _ = lease.handle(Event::Renewed(Some(cover)), at(millis));
    }
    extension
}

/// A step of this many milliseconds.
const fn request_for(millis: u64) -> StepRequest {
    StepRequest {
        longest: Duration::from_millis(millis),
        has_token: true,
        is_nested: false,
        is_follow_up: false,
        may_wait: false,
    }
}

/// A delivered lease whose holder has reported this at time 0.
fn with(reports: &[WorkEvent]) -> LeaseMachine {
    let mut lease = delivered(PLAIN);
    for &event in reports {
        let _ = lease.handle(Event::Work { hold: 0, event }, at(0));
    }
    lease
}

fn step(lease: &mut LeaseMachine, from: u64, until: u64) -> Result<(), StepError> {
    lease.admit_step(0, StepKind::Short, request_for(until - from), at(until), at(from))
}

fn supervise(lease: &LeaseMachine, millis: u64) -> Check<Cutoff> {
    let Outcome::Supervised(check) = lease.clone().handle(Event::Supervise, at(millis)).outcome else {
        panic!("the machine has not decided");
    };
    check
}

/// Asserts that the work is cancelled at exactly this time, and that a timer is set for it.
#[track_caller]
fn assert_cancelled_at(lease: &LeaseMachine, millis: u64, cutoff: Cutoff) {
    assert_eq!(supervise(lease, millis - 1), Check::RepeatAt(at(millis)));
    assert_eq!(supervise(lease, millis), Check::Done(cutoff));
}

/// A delivered lease after these events at time 0.
fn after(terms: Terms, events: &[Event]) -> LeaseMachine {
    let mut lease = granted(terms, true, 0);
    for &event in [Event::Deliver].iter().chain(events) {
        let _ = lease.handle(event, at(0));
    }
    lease
}

/// Whether these events at time 0 release the keys.
fn releases(terms: Terms, events: &[Event]) -> bool {
    let mut lease = granted(terms, true, 0);
    events.iter().any(|&event| !lease.handle(event, at(0)).requests.is_empty())
}

#[test]
fn minimum_hold_time_binds_only_a_delivered_lease() {
    let terms = Terms { at_least: Some(SECOND), ..PLAIN };
    for end in [Event::Release, Event::Drop] {
        assert!(releases(terms, &[end]));
        assert!(!releases(terms, &[Event::Deliver, end, end, Event::Drop, Event::Shutdown]));
    }
    assert!(releases(terms, &[Event::Deliver, Event::Abandon]));
}

#[test]
fn lost_keys_stay_until_the_holder_releases_them() {
    let lose = Event::Lose(LostReason::Missing);
    for terms in [PLAIN, Terms { takeover_delay: SECOND, ..PLAIN }] {
        assert!(!releases(terms, &[Event::Deliver, lose, Event::Shutdown]));
        assert!(releases(terms, &[Event::Deliver, lose, Event::Drop]));
        assert!(releases(terms, &[lose]), "no caller is at work");
    }
}

#[test]
fn work_that_is_cut_short_keeps_its_keys_only_for_a_takeover_delay() {
    for end in [Event::Release, Event::Drop] {
        let events = [Event::Deliver, Event::CutShort, end];
        assert!(!releases(Terms { takeover_delay: SECOND, ..PLAIN }, &events));
        assert!(releases(Terms { surplus: SECOND, ..PLAIN }, &events));
    }
}

#[test]
fn keys_stay_for_the_takeover_delay_and_the_surplus() {
    let lease = granted(Terms { takeover_delay: 3 * SECOND, surplus: 2 * SECOND, ..PLAIN }, true, 0);
    assert_eq!(lease.on_nodes(PLAIN.ttl, at(0)).get(), PLAIN.ttl.get() + 5 * SECOND);
}

#[test]
fn ending_of_a_hold_does_not_pass_to_the_next_one() {
    let first = Terms { surplus: SECOND, ..PLAIN };
    let next = Event::Begin(Terms { takeover_delay: SECOND, ..PLAIN });
    let handoff = [Event::Deliver, Event::CutShort, end_beside_waiter(0), next, Event::Deliver];

    assert!(!releases(first, &handoff));
    assert!(releases(first, &[&handoff[..], &[Event::Drop]].concat()));
}

#[test]
#[cfg(feature = "testing")]
fn switch_for_revocations_affects_no_other_loss() {
    for (reason, is_released) in [(LostReason::Revoked, true), (LostReason::Missing, false)] {
        let mut lease = granted(PLAIN, true, 0);
        lease.session.protections = Protections::without("revoke_keeps_out").unwrap();

        for event in [Event::Deliver, Event::Lose(reason)] {
            let _ = lease.handle(event, at(0));
        }
        assert_eq!(lease.session().is_closing(), is_released, "{reason:?}");
    }
}

#[test]
fn no_event_releases_keys_left_to_expire() {
    let lose = Event::Lose(LostReason::Missing);
    for before in [Event::Tick, Event::Lose(LostReason::Revoked)] {
        for later in [
            Event::Release,
            Event::Shutdown,
            end_beside_waiter(0),
            Event::RetryReleases,
            Event::CutShort,
            lose,
        ] {
            assert!(
                !releases(PLAIN, &[Event::Deliver, before, Event::LetExpire, later, Event::Drop]),
                "{before:?} {later:?}"
            );
        }
    }
}

#[test]
fn wrong_clock_voids_a_grant() {
    let lease = granted(PLAIN, false, 0);
    assert!(lease.state() == State::Released && lease.session().is_closing());
}

#[test]
fn stale_grant_needs_an_extension() {
    let mut lease = granted(PLAIN, true, 6_000);
    assert_eq!(lease.handle(Event::Deliver, at(6_000)).outcome, Outcome::Refused);
    assert_eq!(lease.handle(Event::Begin(PLAIN), at(6_000)).outcome, Outcome::NeedsExtension);
}

#[test]
fn handoff_is_refused_when_unsafe_or_unfair() {
    let offer = |terms, before, millis| {
        let mut lease = granted(terms, true, 0);
        let _ = (lease.handle(Event::Deliver, at(0)), lease.handle(before, at(0)));
        lease.handle(end_beside_waiter(0), at(millis)).outcome
    };
    assert_eq!(offer(PLAIN, Event::Tick, 99), OFFER);
    assert_eq!(offer(PLAIN, Event::Tick, 100), Outcome::Disposed(Disposal::Yield));
    assert_eq!(offer(Terms { at_least: Some(SECOND), ..PLAIN }, Event::Tick, 0), RELEASE);
    assert_eq!(offer(PLAIN, Event::RaiseToken(FencingToken::new(20).unwrap()), 0), RELEASE);
}

#[test]
fn only_a_grant_that_has_run_out_is_restored() {
    let (quorum, drift) = (Quorum::majority(3).unwrap(), DriftFactor::DEFAULT);
    let (mut lease, Acquire { round, .. }) =
        LeaseMachine::acquire(quorum, Protections::default(), drift, PLAIN, None, at(0));
    let grant = |lease: &mut LeaseMachine, round, nodes: &[usize], key_effect, now| {
        for &node in nodes {
            let _ = lease.handle(Event::Vote(grant_of(round, node, key_effect)), now);
        }
        let _ = lease.handle(Event::Conclude { round, may_acquire: true }, now);
    };

    grant(&mut lease, round, &[0, 1, 2], Some(KeyEffect::Key(None)), at(0));
    let _ = lease.handle(Event::Deliver, at(0));

    // Node 2 is away from the start, and node 0 after second 12. The last renewal is too late.
    let renewals: [(u64, &[usize], &[usize]); 7] = [
        (4, &[], &[0, 1]),
        (9, &[], &[0, 1]),
        (12, &[2], &[0, 1, 2]),
        (16, &[], &[1, 2]),
        (21, &[], &[1, 2]),
        (22, &[0], &[]),
        (40, &[], &[]),
    ];

    for (second, restored, granting) in renewals {
        let now = at(second * 1_000);
        let Extension { round, restore, .. } = lease.extend(Length::FullTtl, &[None; 3], drift, now);
        assert_eq!(
            (0..3).filter(|&node| restore.contains(node)).collect::<Vec<_>>(),
            restored,
            "second {second}"
        );
        if restore.contains(2) {
            grant(&mut lease, round, &[2], Some(KeyEffect::Key(None)), now);
        }
        grant(&mut lease, round, granting, None, now);
    }
}

#[test]
fn lease_that_was_set_aside_begins_only_on_terms_that_it_meets() {
    let without_handoff = Terms { handoff: None, ..PLAIN };
    for (acquired, wanted, outcome) in [
        (without_handoff, without_handoff, Outcome::Done),
        (PLAIN, Terms { renew_limit: Some(SECOND), ..PLAIN }, Outcome::Done),
        (PLAIN, Terms { ttl: Ttl::from_const(20 * SECOND), ..PLAIN }, Outcome::NeedsExtension),
        (PLAIN, Terms { takeover_delay: SECOND, ..PLAIN }, Outcome::Refused),
        (PLAIN, Terms { at_least: Some(SECOND), ..PLAIN }, Outcome::Refused),
        (Terms { is_shared: true, ..PLAIN }, PLAIN, Outcome::Refused),
        (Terms { is_fenced: false, ..PLAIN }, PLAIN, Outcome::Refused),
    ] {
        let mut lease = granted(acquired, true, 0);
        let _ = lease.handle(Event::SetAside, at(0));
        assert_eq!(lease.handle(Event::Begin(wanted), at(0)).outcome, outcome, "{wanted:?}");
    }
}

#[test]
fn delivered_lease_cannot_be_set_aside() {
    let mut lease = granted(PLAIN, true, 0);
    let _ = lease.handle(Event::Deliver, at(0));
    let _ = lease.handle(Event::SetAside, at(0));
    assert_eq!(lease.state(), State::Held);
}

#[test]
fn lease_that_was_set_aside_is_renewed_for_one_ttl() {
    let mut lease = granted(PLAIN, true, 0);
    let _ = lease.handle(Event::SetAside, at(0));

    assert!(lease.may_renew(at(9_999)));
    assert!(!lease.may_renew(at(10_000)));
}
