//! Decides when a process with local waiters leaves a released lock to other processes.
//!
//! The process learns of its own release first, and would always win. Tickets give queued waiters their turn. Callers
//! that do not queue need a pause.

use std::time::Duration;

use crate::id::Instant;

/// Beside a wait queue, pauses take at most this part of the time.
const PART_OF_TIME: u32 = 10;

/// The time that others need to hear of a release, to look, and to ask. It begins when the release is confirmed.
pub(crate) fn pause(round_trip: Duration, random: u64) -> Duration {
    const SHORTEST: Duration = Duration::from_millis(1);
    const LONGEST_TRIP: Duration = Duration::from_millis(25);
    SHORTEST + Duration::from_nanos(random % 1_000_000) + 2 * round_trip.min(LONGEST_TRIP)
}

/// Whether a release on nodes with a wait queue is followed by a pause. The previous one has ended at `last`.
pub(crate) fn is_due(last: Option<Instant>, round_trip: Duration, now: Instant) -> bool {
    let cost = round_trip.saturating_add(pause(round_trip, 0));
    last.is_none_or(|last| cost <= now.saturating_since(last) / PART_OF_TIME)
}
