//! The pauses between the renewals of a lease.

use std::time::Duration;

use crate::id::nanos;

/// The shortest pause before a failed renewal is repeated.
pub(crate) const MIN_RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How much earlier a renewal may start if it must wait for replicas. This covers the 2 s of a
/// planned failover, plus the pause before a retry.
const MAX_REPLICA_RESERVE: Duration = Duration::from_secs(3);

/// The longest pause before the next renewal, given the validity `left` after a successful round.
pub(crate) fn renewal_pause(left: Duration, ttl: Duration, awaits_replicas: bool) -> Duration {
    // Behind Sentinel, renew earlier to leave time for a slow replica or a planned failover. The
    // renewal must finish while half of the TTL is left, because a leader may stop at that point.
    let reserve = if awaits_replicas { (ttl / 3).min(MAX_REPLICA_RESERVE) } else { Duration::ZERO };
    let until_half_is_left = left.saturating_sub(reserve).saturating_sub(ttl / 2);
    let usual_pause = ttl / 3;

    // Always pause briefly, so that a consistently short validity does not cause a busy loop.
    let min_pause = left / 8;
    until_half_is_left.max(min_pause).min(usual_pause)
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
