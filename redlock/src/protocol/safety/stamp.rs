//! The facts that a holder stores beside a key that may outlast it.
//!
//! The remaining time of such a key says nothing about its holder's validity. But a node stores the
//! holder's description with each grant, and a *stamp* in it says how much time the request asked
//! for. The difference is the key's *age*, by the node's own clock. No request shortens a key, so the
//! true time since that grant is at least as long. A step of the node's clock would inflate the age,
//! so it counts only as far as the wall clocks of the holder and the reader confirm it.

use std::time::Duration;

use crate::id::Ttl;
use crate::protocol::DriftFactor;

/// The error in a key's remaining time. One request reaches the nodes at different times, and so
/// does a read. Stores that count whole seconds add up to three.
pub(crate) const MAX_SKEW: Duration = Duration::from_secs(4);

/// The validity on a tombstone if nothing shows its owner's. No validity is longer.
pub(crate) const UNKNOWN_VALIDITY: Duration = Ttl::MAX;

/// The reason why a key may outlast its holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StampKind {
    /// A long TTL or a minimum hold time.
    Ttl,
    TakeoverDelay,
    LongStep,
    AbandonedStep,
    /// The key is a tombstone. Its age counts from the revoker's first read.
    Revoked,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) kind: StampKind,
    /// The time for which the request asked the node to keep the key.
    pub(crate) key_time: Duration,
    /// A live holder renews well within this time, and no acquire round lasts longer.
    pub(crate) ttl: Duration,
    /// No validity of the owner is longer. Zero on a tombstone if the last one had already ended.
    pub(crate) max_validity: Duration,
    /// How many fencing tokens belong to the holder, up to the counter beside the key.
    pub(crate) tokens: u64,
    /// The time since the stamp was written, by the wall clocks of its writer and its reader.
    pub(crate) wall_age: Duration,
}

impl Stamp {
    /// The time since the node's latest grant, if the key has this much left.
    pub(crate) fn age(&self, remaining: Duration) -> Duration {
        self.key_time.saturating_sub(remaining).min(self.wall_age)
    }

    /// The part of the age that neither rounding nor a fast clock can explain.
    pub(crate) fn certain_age(&self, remaining: Duration, drift: DriftFactor) -> Duration {
        // etcd shows next to no time for a lease that a renewal has just replaced.
        if remaining <= MAX_SKEW {
            return Duration::ZERO;
        }

        let age = self.age(remaining).saturating_sub(MAX_SKEW);
        age.saturating_sub(drift.share(age))
    }

    /// Whether the owner's acquire round had ended when the stamp was written.
    pub(crate) fn follows_acquire(&self) -> bool {
        matches!(self.kind, StampKind::LongStep | StampKind::AbandonedStep) || self.proves_end()
    }

    /// Whether a revoker has found that the owner's validity was over.
    pub(crate) fn proves_end(&self) -> bool {
        self.kind == StampKind::Revoked && self.max_validity.is_zero()
    }

    /// Whether a revoker has found that the markers say nothing about the owner's validity.
    pub(crate) fn has_unknown_validity(&self) -> bool {
        self.kind == StampKind::Revoked && self.max_validity == UNKNOWN_VALIDITY
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

    /// The stamp of a key for an hour, with the default settings.
    pub(crate) fn stamp(kind: StampKind) -> Stamp {
        let [ttl, max_validity] = [10, 30].map(Duration::from_secs);
        Stamp { kind, key_time: HOUR, ttl, max_validity, tokens: 1, wall_age: HOUR }
    }

    #[test]
    fn certain_age_allows_for_rounding_and_drift() {
        let stamp = stamp(StampKind::LongStep);
        let certain =
            |seconds| stamp.certain_age(Duration::from_secs(seconds), DriftFactor::DEFAULT).as_millis();

        assert_eq!(stamp.age(Duration::from_secs(3_496)).as_secs(), 104);
        assert_eq!([3_700, 3_596, 3_496].map(certain), [0, 0, 98_998]);
        assert!(certain(5) > 0 && certain(4) == 0);
    }

    #[test]
    fn step_of_the_nodes_clock_does_not_age_a_key() {
        let stamp = Stamp { wall_age: Duration::from_secs(2), ..stamp(StampKind::LongStep) };
        assert_eq!(stamp.age(HOUR / 2), stamp.wall_age);
    }

    #[test]
    fn only_extensions_and_a_proven_end_follow_the_acquire_round() {
        use StampKind::*;
        let follows =
            [Ttl, TakeoverDelay, LongStep, AbandonedStep, Revoked].map(|kind| stamp(kind).follows_acquire());
        assert_eq!(follows, [false, false, true, true, false]);

        let without_validity = |kind| Stamp { max_validity: Duration::ZERO, ..stamp(kind) }.follows_acquire();
        assert_eq!([Revoked, Ttl].map(without_validity), [true, false]);
    }
}
