//! Computes the next value of a fencing counter, and how long it must be kept. For stores that do
//! not do this in a script.
//!
//! A repeated acquire starts a new counter if the old one was lost under its lock: no token may
//! be 0.

use std::time::Duration;

use super::Fence;
use crate::id::FencingToken;
use crate::protections::Protections;

/// How far a hint may differ from the node's own time, in microseconds. This prevents a client with
/// a wrong clock from pushing the counter far ahead, or letting it fall behind.
pub(crate) const MAX_LEAD_MICROS: u64 = 1_000_000;

/// The next value of the counter for `fence`. `now` is the node's time in microseconds. `None` if
/// the counter has reached its maximum.
pub(crate) fn next_counter(counter: u64, fence: &Fence, now: u64, protections: &Protections) -> Option<u64> {
    let hint = if protections.fence_clamp() {
        fence.hint.clamp(now.saturating_sub(MAX_LEAD_MICROS), now.saturating_add(MAX_LEAD_MICROS))
    } else {
        fence.hint
    };

    // The reserved tokens begin above the counter, and not below the hint. The counter becomes the
    // last of them.
    let span = fence.span.max(1);
    let first = counter.checked_add(1)?.max(hint);
    let last = first.checked_add(span - 1)?;
    FencingToken::new(last).map(FencingToken::get)
}

/// How long a counter must be kept, so that a new one, which follows the node's time, is greater.
pub(crate) fn keep_for(counter: u64, now: u64, ttl: Duration, retention: Duration) -> Duration {
    ttl.saturating_add(retention).saturating_add(lead(counter, now))
}

/// The time from `now` until even the smallest accepted hint exceeds the counter.
fn lead(counter: u64, now: u64) -> Duration {
    Duration::from_micros(counter.saturating_add(MAX_LEAD_MICROS).saturating_sub(now))
}

#[cfg(all(test, feature = "memory"))]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000_000_000;

    fn next(counter: u64, hint: u64, span: u64) -> Option<u64> {
        next_counter(counter, &Fence::new(hint, span, Duration::ZERO), NOW, &Default::default())
    }

    #[test]
    fn a_counter_follows_the_hint_and_always_grows() {
        assert_eq!(next(0, NOW, 1), Some(NOW));
        assert_eq!(next(NOW, NOW, 1), Some(NOW + 1));
        assert_eq!(next(NOW + 5, NOW, 3), Some(NOW + 8));
        assert_eq!(next(0, NOW, 3), Some(NOW + 2));
    }

    #[test]
    fn wrong_hint_moves_a_counter_one_second_at_most() {
        let hour = 3_600_000_000;
        assert_eq!(next(0, NOW + hour, 1), Some(NOW + MAX_LEAD_MICROS));
        assert_eq!(next(0, NOW - hour, 1), Some(NOW - MAX_LEAD_MICROS));
        assert_eq!(next(0, 0, 1), Some(NOW - MAX_LEAD_MICROS));
        assert_eq!(next(0, u64::MAX, 1), Some(NOW + MAX_LEAD_MICROS));
    }

    #[test]
    fn exhausted_counter_gives_no_token() {
        assert_eq!(next(FencingToken::MAX - 1, NOW, 1), Some(FencingToken::MAX));
        assert_eq!(next(FencingToken::MAX, NOW, 1), None);
        assert_eq!(next(5, NOW, u64::MAX), None);
        assert_eq!(next(u64::MAX, NOW, 1), None);
    }

    #[test]
    fn counter_ahead_of_node_time_is_kept_longer() {
        let (ttl, retention) = (Duration::from_secs(10), Duration::from_secs(600));
        assert_eq!(keep_for(NOW - MAX_LEAD_MICROS, NOW, ttl, retention), ttl + retention);
        assert_eq!(keep_for(NOW + 2_000_000, NOW, ttl, retention), Duration::from_secs(613));
    }

    #[test]
    fn a_counter_that_has_expired_is_followed_by_a_greater_one() {
        for ahead in [0, MAX_LEAD_MICROS, 3_600_000_000] {
            let counter = NOW + ahead;
            let kept = keep_for(counter, NOW, Duration::from_millis(10), Duration::ZERO);
            let expired = NOW + u64::try_from(kept.as_micros()).unwrap();
            let late = Fence::new(0, 1, Duration::ZERO);
            assert!(next_counter(0, &late, expired, &Default::default()) > Some(counter));
        }
    }
}
