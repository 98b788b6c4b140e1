//! Decides which free slots of a semaphore a caller may take out of turn.
//!
//! The wait queue serves one waiter at a time, so alone it would leave many permits idle. A free slot is *spare* if the
//! queue will not get to it before the caller has given it back. The queue uses the lowest free slots, and at least one
//! is always left to it. So none of its waiters starves.

use std::time::Duration;

use super::waiter::SlotState;

/// A waiter learns that it is first, inspects the slots, and asks for one.
const ROUND_TRIPS_PER_WAITER: u32 = 3;
/// Longer holds leave time for too few hand-overs of one lease.
const MAX_BRIEF_HOLD: Duration = Duration::from_millis(50);
/// Inspecting more slots can cost a busy client far more time than a round trip.
const MAX_CHEAP_SLOTS: usize = 16;

/// A client's latest use of a permit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PermitUse {
    /// The time since the grant, with all hand-overs.
    pub(crate) tenure: Duration,
    pub(crate) hold: Duration,
    pub(crate) round_trip: Duration,
}

impl PermitUse {
    /// Whether a hand-over would serve the next local waiter sooner than another of so many `permits`.
    pub(crate) fn is_brief(self, permits: usize) -> bool {
        self.hold < MAX_BRIEF_HOLD && (self.hold < self.round_trip || permits > MAX_CHEAP_SLOTS)
    }
}

/// The number of free slots that are left to so many other `waiters`. `tenure` is the time for which the caller expects to
/// occupy a slot, if it knows.
pub(crate) fn reserved(waiters: usize, tenure: Option<Duration>, round_trip: Duration) -> usize {
    let Some(tenure) = tenure else { return waiters };

    let per_waiter = round_trip.saturating_mul(ROUND_TRIPS_PER_WAITER);
    let served_meanwhile = tenure.as_nanos() / per_waiter.as_nanos().max(1);
    waiters.min(usize::try_from(served_meanwhile).unwrap_or(usize::MAX).max(1))
}

/// The free slots above the `reserved` ones.
pub(crate) fn slots(states: &[SlotState], reserved: usize) -> Vec<usize> {
    (0..states.len()).filter(|&slot| states[slot] == SlotState::Free).skip(reserved).collect()
}

/// Chooses up to `count` slots from a random position on, so that callers seldom ask for the same.
pub(crate) fn choose(mut slots: Vec<usize>, count: usize, random: u64) -> Vec<usize> {
    let first = random.checked_rem(slots.len() as u64).unwrap_or(0);
    slots.rotate_left(first as usize);
    slots.truncate(count);
    slots
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(10);

    #[test]
    fn long_or_unknown_tenure_leaves_a_slot_for_each_waiter() {
        assert_eq!(reserved(5, None, ROUND_TRIP), 5);
        assert_eq!(reserved(5, Some(Duration::MAX), ROUND_TRIP), 5);
    }

    #[test]
    fn short_tenure_leaves_at_least_one_slot() {
        assert_eq!(reserved(5, Some(6 * ROUND_TRIP), ROUND_TRIP), 2);
        assert_eq!(reserved(5, Some(Duration::ZERO), Duration::ZERO), 1);
    }

    #[test]
    fn lowest_free_slots_are_reserved() {
        use SlotState::{Free, Held, Unknown};
        assert_eq!(slots(&[Held, Unknown, Free, Free, Held, Free], 1), [3, 5]);
    }
}
