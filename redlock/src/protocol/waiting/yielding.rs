//! Decides when a process leaves a released lock to other processes.
//!
//! The process learns of its own release first, and would always win. Tickets give queued waiters their turn. Callers
//! that do not queue need a pause.

use std::time::Duration;

use crate::id::Instant;

/// Beside a wait queue, the pauses of a semaphore take at most this part of the time.
const PART_OF_TIME: u32 = 10;
/// The shortest [`Streak`] that ends with a gap.
const MIN_STREAK: Duration = Duration::from_secs(1);
/// Beside a wait queue, the tasks of a process keep a lock for about this long without a gap.
const MAX_BUSY_TIME: Duration = Duration::from_millis(1_750);
/// Distant nodes lengthen the gap. The time without one is then this multiple of the added length.
const BUSY_TIME_PER_DELAY: u32 = 32;
/// A streak lasts at least this many times as long as its gap.
const STREAK_PER_GAP: u32 = 25;
/// The longest gap, however long the poll interval is.
pub(crate) const MAX_GAP: Duration = Duration::from_millis(250);
/// The shortest pause after a release.
const MIN_PAUSE: Duration = Duration::from_millis(1);
/// A longer round trip does not lengthen that pause.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(25);

/// The time that others need to hear of a release, to inspect the lock, and to request it.
/// It begins when the release is confirmed.
pub(crate) fn pause(round_trip: Duration, random: u64) -> Duration {
    let jitter = Duration::from_nanos(random % 1_000_000);
    MIN_PAUSE + jitter + 2 * round_trip.min(MAX_ROUND_TRIP)
}

/// Whether the release of a permit on nodes with a wait queue is followed by a pause. The previous one has ended at `last`.
///
/// These pauses are frequent, because no waiter of a semaphore can queue on a Cluster.
pub(crate) fn is_due(last: Option<Instant>, round_trip: Duration, now: Instant) -> bool {
    let cost = round_trip.saturating_add(pause(round_trip, 0));
    last.is_none_or(|last| cost <= now.saturating_since(last) / PART_OF_TIME)
}

/// A lock that passes from task to task of one process, through nodes with a wait queue.
///
/// Only other libraries and single attempts depend on its gaps. So a gap is rare, and long enough for a whole poll.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BusyLock {
    /// The end of the latest gap, or the grant to the first of the tasks.
    pub(crate) since: Instant,
    /// The grant of the lease that ends now.
    pub(crate) granted_at: Instant,
    pub(crate) round_trip: Duration,
}

impl BusyLock {
    /// The end of the gap after a release that is sent now, if one is due.
    pub(crate) fn gap_end(self, poll_interval: Duration, now: Instant) -> Option<Instant> {
        // A rival ends its round, undoes it, and sleeps.
        let delay = self.round_trip.saturating_mul(2).min(MAX_GAP);
        let gap = poll_interval.saturating_add(delay).min(MAX_GAP);

        // The next lease will probably last as long as this one.
        let next_release = now.saturating_add(now.saturating_since(self.granted_at));
        if next_release.saturating_since(self.since) < MAX_BUSY_TIME.max(delay * BUSY_TIME_PER_DELAY) {
            return None;
        }

        Some(now.saturating_add(gap))
    }
}

/// Holds of one name that follow each other too closely for a rival without a wait queue, as in a worker's loop.
///
/// Such rivals leave no trace on the nodes, so a long streak ends with a gap whether or not there are any.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Streak {
    pub(crate) began: Instant,
    pub(crate) released: Instant,
    pub(crate) round_trip: Duration,
}

/// The relation of a new call to the [`Streak`] before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextHold {
    /// Rivals have had their time.
    BeginsStreak,
    /// The call goes ahead at once, because the streak is short or the call has no time for a gap.
    ContinuesStreak,
    /// The call leaves the lock to rivals until this time.
    WaitsUntil(Instant),
}

impl Streak {
    /// Decides whether a new call for the name must first leave a gap for rivals.
    pub(crate) fn next_hold(
        self,
        poll_interval: Duration,
        deadline: Option<Instant>,
        now: Instant,
    ) -> NextHold {
        // A rival ends its round, sleeps, inspects the lock, and asks.
        let gap = poll_interval.saturating_add(self.round_trip.saturating_mul(3)).min(MAX_GAP);
        let until = self.released.saturating_add(gap);
        if now >= until {
            return NextHold::BeginsStreak;
        }

        if self.released.saturating_since(self.began) < MIN_STREAK.max(gap * STREAK_PER_GAP) {
            return NextHold::ContinuesStreak;
        }

        // The gap must not make a call for a free lock fail.
        let needed = gap.max(self.round_trip).saturating_mul(4);
        if deadline.is_some_and(|deadline| deadline.saturating_since(now) < needed) {
            return NextHold::ContinuesStreak;
        }
        NextHold::WaitsUntil(until)
    }
}
