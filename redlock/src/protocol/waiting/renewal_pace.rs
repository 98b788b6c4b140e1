//! The pauses between the renewals of a lease.

use std::time::Duration;

use crate::id::{Ttl, nanos};
use crate::protocol::DriftFactor;

/// The shortest pause before a failed renewal is repeated.
pub(crate) const MIN_RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How much earlier a renewal may start if it must wait for replicas. This covers the 2 s of a
/// planned failover, plus the pause before a retry.
const MAX_REPLICA_RESERVE: Duration = Duration::from_secs(3);
/// The pause before a renewal is at least the remaining validity divided by this.
const MIN_PAUSE_PART: u32 = 8;

/// The longest pause before the next renewal, given the validity `left` after a successful round.
pub(crate) fn renewal_pause(left: Duration, ttl: Duration, awaits_replicas: bool) -> Duration {
    // Behind Sentinel, renew earlier to leave time for a slow replica or a planned failover. The
    // renewal must finish while half of the TTL is left, because a leader may stop at that point.
    let reserve = if awaits_replicas { replica_reserve(ttl) } else { Duration::ZERO };
    let until_half_is_left = left.saturating_sub(reserve).saturating_sub(ttl / 2);
    let usual_pause = ttl / 3;

    // Always pause briefly, so that a consistently short validity does not cause a busy loop.
    let min_pause = left / MIN_PAUSE_PART;
    until_half_is_left.max(min_pause).min(usual_pause)
}

fn replica_reserve(ttl: Duration) -> Duration {
    (ttl / 3).min(MAX_REPLICA_RESERVE)
}

/// How much of a full validity a lock behind Sentinel can do without. Its next renewal then still
/// starts while half of the TTL and the reserve are left, so steps and stop margins are unaffected.
pub(crate) fn spare_validity(ttl: Ttl, drift: DriftFactor) -> Duration {
    let left_at_renewal = ttl.get() / 2 + replica_reserve(ttl.get());
    let shortest = left_at_renewal / (MIN_PAUSE_PART - 1) * MIN_PAUSE_PART;
    ttl.get().saturating_sub(drift.allowance(ttl)).saturating_sub(shortest)
}

/// The time between a failed renewal and the next one.
/// About eight such pauses fit into the two thirds of the TTL that are left at the first failure.
pub(crate) fn retry_pause(ttl: Duration) -> Duration {
    (ttl / 12).max(MIN_RETRY_PAUSE)
}

/// `pause`, minus up to a sixth of it.
pub(crate) fn jittered(pause: Duration, random: u64) -> Duration {
    let sixth = nanos(pause / 6);
    pause.saturating_sub(Duration::from_nanos(random % sixth.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_validity_is_renewed_with_as_much_left_as_the_reserve_needs() {
        for (seconds, spare_millis, left_millis) in
            [(6, 223, 5_000), (30, 9_126, 18_000), (300, 122_140, 153_000)]
        {
            let ttl = Ttl::from_const(Duration::from_secs(seconds));
            let spare = spare_validity(ttl, DriftFactor::DEFAULT);
            let validity = ttl.get() - DriftFactor::DEFAULT.allowance(ttl) - spare;
            let left = validity - renewal_pause(validity, ttl.get(), true);

            assert_eq!(spare.as_millis(), spare_millis);
            assert!(left.abs_diff(Duration::from_millis(left_millis)) < Duration::from_micros(1), "{left:?}");
        }
    }
}
