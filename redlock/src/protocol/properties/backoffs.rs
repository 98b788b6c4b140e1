//! The pauses between rounds.

use std::time::Duration;

use proptest::prelude::*;

use crate::id::Instant;
use crate::protocol::{Backoff, RoundFailure};

const MS: Duration = Duration::from_millis(1);

fn duration() -> impl Strategy<Value = Duration> {
    prop_oneof![
        Just(Duration::ZERO),
        Just(Duration::MAX),
        (0..100_000_000_u64).prop_map(Duration::from_nanos),
        (any::<u64>(), 0..1_000_000_000_u32).prop_map(|(seconds, nanos)| Duration::new(seconds, nanos)),
    ]
}

fn why() -> impl Strategy<Value = RoundFailure> {
    prop_oneof![
        prop::option::of(duration()).prop_map(|remaining| RoundFailure::Held { remaining }),
        Just(RoundFailure::Split),
        Just(RoundFailure::Unreachable),
    ]
}

proptest! {
    #![proptest_config(super::cases(2_000))]

    #[test]
    fn a_pause_is_never_zero_and_never_above_its_bound(
        interval in duration(),
        steps in prop::collection::vec((why(), any::<u64>()), 1..50),
    ) {
        let mut backoff = Backoff::new(interval);
        for (why, random) in steps {
            let bound = match why {
                RoundFailure::Held { remaining: Some(left) } => interval.min(left.saturating_add(MS)),
                RoundFailure::Held { remaining: None } | RoundFailure::Queued => interval,
                RoundFailure::Split => interval.max(256 * MS),
                RoundFailure::Unreachable => interval.max(500 * MS),
            };
            let pause = backoff.pause(why, random);
            let bound = bound.max(Duration::from_nanos(1));
            prop_assert!(!pause.is_zero() && pause <= bound, "{:?}: {:?} > {:?}", why, pause, bound);
        }
    }
}

/// Checks that the next pause is drawn from all of (0, longest], and takes it.
fn takes_any_of(backoff: &mut Backoff, why: RoundFailure, longest: Duration) {
    let nanos = u64::try_from(longest.as_nanos()).unwrap();
    let pause = |random| backoff.clone().pause(why, random);
    assert_eq!(pause(0), Duration::from_nanos(1));
    assert_eq!(pause(nanos / 2), Duration::from_nanos(nanos / 2 + 1));
    assert_eq!(pause(nanos - 1), longest);
    assert_eq!(pause(nanos), Duration::from_nanos(1), "nothing lies above {longest:?}");
    backoff.pause(why, 0);
}

#[test]
fn remaining_ttl_or_interval_caps_the_pause() {
    let mut backoff = Backoff::new(20 * MS);
    for (remaining, longest) in
        [(None, 20), (Some(0), 1), (Some(5), 6), (Some(18), 19), (Some(19), 20), (Some(5_000), 20)]
    {
        let remaining = remaining.map(|left| left * MS);
        takes_any_of(&mut backoff, RoundFailure::Held { remaining }, longest * MS);
    }
}

#[test]
fn split_votes_double_the_pause_and_holders_shrink_it() {
    let mut backoff = Backoff::new(20 * MS);
    for longest in [1, 2, 4, 8, 16, 32, 64, 128, 256, 256] {
        takes_any_of(&mut backoff, RoundFailure::Split, longest * MS);
    }
    (0..3).for_each(|_| _ = backoff.pause(RoundFailure::Held { remaining: None }, 0));
    takes_any_of(&mut backoff, RoundFailure::Split, 64 * MS);
}

#[test]
fn outage_pauses_double_up_to_a_limit() {
    let mut backoff = Backoff::new(20 * MS);
    for longest in [20, 40, 80, 160, 320, 500, 500] {
        takes_any_of(&mut backoff, RoundFailure::Unreachable, longest * MS);
    }
    backoff.pause(RoundFailure::Split, 0);
    takes_any_of(&mut backoff, RoundFailure::Unreachable, 20 * MS);
    let mut slow = Backoff::new(800 * MS);
    (0..2).for_each(|_| takes_any_of(&mut slow, RoundFailure::Unreachable, 800 * MS));
}

#[test]
fn retry_pauses_centre_on_the_interval_after_any_failure() {
    let held = RoundFailure::Held { remaining: None };
    for why in [held, RoundFailure::Queued, RoundFailure::Split, RoundFailure::Unreachable] {
        let pause = |random| Backoff::new(500 * MS).pause_before_retry(why, random);

        assert_eq!([pause(999_999), pause(499_999_999)], [251 * MS, 750 * MS], "{why:?}");
    }
}

#[test]
fn backoff_saturates_after_many_failures() {
    for (why, longest) in [(RoundFailure::Split, 256), (RoundFailure::Unreachable, 500)] {
        let mut backoff = Backoff::new(20 * MS);
        (0..100_000).for_each(|_| assert!(backoff.pause(why, u64::MAX) <= longest * MS));
        takes_any_of(&mut backoff, why, longest * MS);
    }
}

const ROUND: Duration = Duration::from_micros(200);

#[test]
fn notifications_are_throttled_to_the_rate_of_polling() {
    let at = |millis: u64| Instant::from_nanos((1 << 40) + millis * 1_000_000);
    for interval in [20 * MS, 3_600_000 * MS] {
        let mut backoff = Backoff::new(interval);
        assert_eq!((0..100).take_while(|_| backoff.throttle(at(0), 0).is_none()).count(), 3);
        assert_eq!(backoff.throttle(at(0), 20 * 1_000_000 - 1), Some(20 * MS));
        let mut backoff = Backoff::new(interval);
        assert!((0..1_000).all(|notification| backoff.throttle(at(notification * 10), 0).is_none()));
    }
}

#[test]
fn pauses_among_rivals_grow_with_the_round() {
    let backoff = Backoff::new(3_600_000 * MS);
    for (round, longest) in [(ROUND, 20), (5 * MS, 40), (Duration::MAX, 256)] {
        let pauses = [longest * 1_000_000 - 1, longest * 1_000_000]
            .map(|random| backoff.pause_among_rivals(round, random));
        assert_eq!(pauses, [Duration::from_millis(longest), Duration::from_nanos(1)]);
    }
}
