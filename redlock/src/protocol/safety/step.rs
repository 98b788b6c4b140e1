//! Decides whether a step of a holder's work may start, and how long an abandoned step delays the
//! release.
//!
//! A *step* is a piece of work whose caller has stated the longest time until its last effect. It
//! starts only within a validity that outlasts this time, so no outage lets a rival in before then.
//! While it runs it is a work token, so its holder does not let a rival in either.

use std::time::Duration;

use crate::id::{Instant, debug_as_message};
use crate::protections::Protections;
use crate::protocol::LostReason;

/// Why a [step](crate::Held::step) must not start.
///
/// Only [`Expiring`](StepError::Expiring) can clear. A loop that retries it always ends, because
/// the lock is either renewed or lost. The exception is a step of nearly half the TTL with a
/// [drift factor](crate::LocksBuilder::drift_factor) near its maximum, which no renewal covers.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// The step is longer than half of the TTL, so even a healthy lock could not always cover it.
    #[error(
        "a step of {longest:?} needs a TTL of at least twice that, but the TTL is {ttl:?}; divide the work or \
         raise the TTL, or run a longer job under `working()` with a takeover delay"
    )]
    TooLong {
        /// The time that was stated for the step.
        longest: Duration,
        /// The TTL of the lock.
        ttl: Duration,
    },
    /// The lock or leadership is lost.
    #[error("the lock is lost: {0}")]
    Lost(LostReason),
    /// The guard is gone, or the leader must step down.
    #[error("the work was asked to stop")]
    StopRequested,
    /// The lock is held, but has not been renewed in time and may expire during the step. A leader
    /// also gets this within its [stop margin](crate::Election::stop_margin).
    #[error("the lock has not been renewed in time, and may expire during the step")]
    Expiring,
}

debug_as_message!(StepError);

/// The state of a hold when its holder asks for a step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Conditions {
    pub(crate) ttl: Duration,
    pub(crate) loss: Option<LostReason>,
    /// Whether the work must stop permanently.
    pub(crate) is_stop_requested: bool,
    /// The validity that is left.
    pub(crate) remaining: Duration,
    /// The part of the validity that a leader keeps for its clean-up. Zero for other holders.
    pub(crate) stop_margin: Duration,
}

/// Decides whether a step may start. Permanent refusals come first, so that nobody retries in vain.
pub(crate) fn may_start(
    longest: Duration,
    conditions: Conditions,
    protections: &Protections,
) -> Result<(), StepError> {
    let Conditions { ttl, loss, is_stop_requested, remaining, stop_margin } = conditions;

    // A healthy lock is renewed while at least half of its TTL is left.
    if longest > ttl / 2 {
        return Err(StepError::TooLong { longest, ttl });
    }
    if let Some(reason) = loss {
        return Err(StepError::Lost(reason));
    }
    if is_stop_requested {
        return Err(StepError::StopRequested);
    }

    let may_expire = remaining <= longest && protections.step_validity();
    if may_expire || remaining <= stop_margin {
        return Err(StepError::Expiring);
    }

    Ok(())
}

/// The time before which a lock is neither released nor handed off, after a step was abandoned.
/// `earlier` is that time for the hold's earlier steps.
///
/// The step's time counts again from `abandoned_at`, because its last request may have been sent
/// just then.
pub(crate) fn release_time(earlier: Option<Instant>, longest: Duration, abandoned_at: Instant) -> Instant {
    let end = abandoned_at.saturating_add(longest);
    earlier.map_or(end, |earlier| earlier.max(end))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NANO: Duration = Duration::from_nanos(1);
    const HEALTHY: Conditions = Conditions {
        ttl: Duration::from_secs(10),
        loss: None,
        is_stop_requested: false,
        remaining: Duration::from_secs(9),
        stop_margin: Duration::ZERO,
    };

    fn decide(longest: Duration, conditions: Conditions) -> Result<(), StepError> {
        may_start(longest, conditions, &Protections::default())
    }

    #[test]
    fn step_starts_only_if_the_validity_outlasts_it() {
        let with = |remaining| Conditions { remaining, ..HEALTHY };

        assert_eq!(decide(SECOND, with(SECOND + NANO)), Ok(()));
        assert_eq!(decide(SECOND, with(SECOND)), Err(StepError::Expiring));
    }

    #[test]
    fn leader_starts_no_step_within_its_stop_margin() {
        let with = |remaining| Conditions { remaining, stop_margin: 2 * SECOND, ..HEALTHY };

        assert_eq!(decide(SECOND, with(2 * SECOND + NANO)), Ok(()));
        assert_eq!(decide(SECOND, with(2 * SECOND)), Err(StepError::Expiring));
    }

    #[test]
    fn step_may_take_half_of_the_ttl() {
        assert_eq!(decide(5 * SECOND, HEALTHY), Ok(()));
        for longest in [5 * SECOND + NANO, Duration::MAX] {
            assert_eq!(decide(longest, HEALTHY), Err(StepError::TooLong { longest, ttl: HEALTHY.ttl }));
        }
    }

    #[test]
    fn permanent_refusals_come_first() {
        let stopped = Conditions { is_stop_requested: true, remaining: Duration::ZERO, ..HEALTHY };
        let lost = Conditions { loss: Some(LostReason::Revoked), ..stopped };

        assert_eq!(decide(SECOND, stopped), Err(StepError::StopRequested));
        assert_eq!(decide(SECOND, lost), Err(StepError::Lost(LostReason::Revoked)));
        assert!(matches!(decide(6 * SECOND, lost), Err(StepError::TooLong { .. })));
    }

    #[test]
    fn latest_abandoned_step_decides_the_release() {
        let at = |seconds: u32| Instant::from_nanos(0) + seconds * SECOND;

        assert_eq!(release_time(None, 2 * SECOND, at(1)), at(3));
        assert_eq!(release_time(Some(at(2)), 2 * SECOND, at(1)), at(3));
        assert_eq!(release_time(Some(at(4)), 2 * SECOND, at(1)), at(4));
    }
}
