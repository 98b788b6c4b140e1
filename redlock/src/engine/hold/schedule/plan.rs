//! The order of renewals: first by the time when they are due, then by the time when the lock would
//! be lost. Pure code without a clock.
//!
//! With 100,000 locks, each operation here runs about 30,000 times a second, and even a lock that
//! is released immediately must be added and removed. So operations avoid searching: entries are
//! addressed by index, and renewals share points in time (see [`Grid`]).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use slab::Slab;
use smallvec::SmallVec;

use crate::id::{Instant, nanos};

/// Identifies an entry of the plan. Indices are reused and serial numbers are not, so an old ticket
/// does not match a new entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RenewalTicket {
    index: usize,
    serial: u64,
}

/// When a renewal is due, and how long it can wait.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Times {
    pub(crate) due: Instant,
    /// After this time the renewal takes precedence.
    pub(crate) urgent: Instant,
    /// When the lock is lost, unless it is renewed before.
    pub(crate) end: Instant,
}

/// Everything that is renewed.
#[derive(Debug)]
pub(crate) struct Plan<T> {
    slots: Slab<Slot<T>>,
    /// The number of entries that were ever added.
    added: u64,
    /// Indices of the entries, by the time when they are due.
    times: BTreeMap<Instant, SmallVec<usize, 2>>,
    /// Entries that are due and not taken yet, ordered by the end of their validity. Removed
    /// entries are skipped later.
    backlog: BinaryHeap<Reverse<(Instant, RenewalTicket)>>,
}

#[derive(Debug)]
struct Slot<T> {
    serial: u64,
    /// The entry's index in the list that `Plan::times` keeps for its due time. `None` while the
    /// entry is in the backlog or being renewed.
    at: Option<usize>,
    times: Times,
    /// The time of a call to `hasten` that no renewal has served yet. If the entry was being
    /// renewed during that call, its next renewal is due by this time.
    hastened: Option<Instant>,
    early_retry: EarlyRetry,
    value: T,
}

/// Whether a reconnect may trigger an early retry of a failed renewal. A full pause follows each
/// early retry, so a flapping node at most doubles the retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EarlyRetry {
    /// There is no failed renewal to retry.
    Needless,
    Allowed,
    /// The entry is in the backlog because of a reconnect.
    Due,
    /// The latest renewal was an early retry.
    Used,
}

impl<T> Default for Plan<T> {
    fn default() -> Self {
        Self { slots: Slab::new(), added: 0, times: BTreeMap::new(), backlog: BinaryHeap::new() }
    }
}

impl<T> Plan<T> {
    /// Adds an entry, and schedules its first renewal.
    pub(crate) fn add(&mut self, value: T, times: Times) -> RenewalTicket {
        self.added += 1;
        let serial = self.added;
        let index = self.slots.insert(Slot {
            serial,
            at: None,
            times,
            hastened: None,
            early_retry: EarlyRetry::Needless,
            value,
        });

        let ticket = RenewalTicket { index, serial };
        self.schedule(ticket, times);
        ticket
    }

    /// The entry of a ticket. `None` if it was removed, even if another entry has its index now.
    pub(crate) fn get(&self, ticket: RenewalTicket) -> Option<&T> {
        let slot = self.slots.get(ticket.index)?;
        if slot.serial != ticket.serial {
            return None;
        }

        Some(&slot.value)
    }

    /// Removes an entry. `None` if it was removed before.
    pub(crate) fn remove(&mut self, ticket: RenewalTicket) -> Option<T> {
        // Check the ticket first, so that an old one cannot remove a newer entry with the same
        // index.
        self.get(ticket)?;

        self.unschedule(ticket.index);
        self.slots.try_remove(ticket.index).map(|slot| slot.value)
    }

    /// Schedules the entry's next renewal, replacing any that was already scheduled. Returns
    /// `false` if the entry was removed.
    pub(crate) fn schedule(&mut self, ticket: RenewalTicket, mut times: Times) -> bool {
        if self.get(ticket).is_none() {
            return false;
        }
        self.unschedule(ticket.index);

        let slot = &mut self.slots[ticket.index];
        if let Some(latest) = slot.hastened.take() {
            times.due = times.due.min(latest);
        }
        slot.times = times;

        let indices = self.times.entry(times.due).or_default();
        slot.at = Some(indices.len());
        indices.push(ticket.index);
        true
    }

    /// Makes every entry due now. An entry that is currently being renewed is due again as soon as
    /// that renewal ends.
    pub(crate) fn hasten(&mut self, now: Instant) {
        for (_, slot) in &mut self.slots {
            slot.hastened = Some(now);
        }

        let end_of_time = now.saturating_add(Duration::MAX);
        self.fall_due(end_of_time);
    }

    /// As [`hasten`](Self::hasten), for one entry.
    pub(crate) fn hasten_one(&mut self, ticket: RenewalTicket, now: Instant) {
        if self.get(ticket).is_none() {
            return;
        }

        let slot = &mut self.slots[ticket.index];
        slot.hastened = Some(now);
        if slot.at.is_some() {
            let times = slot.times;
            self.schedule(ticket, times);
        }
    }

    /// Allows [`hasten_retries`](Self::hasten_retries) to retry this entry's failed renewal early.
    /// Does nothing if that renewal was itself an early retry.
    pub(crate) fn allow_early_retry(&mut self, ticket: RenewalTicket) {
        if self.get(ticket).is_none() {
            return;
        }

        let slot = &mut self.slots[ticket.index];
        if slot.early_retry != EarlyRetry::Used {
            slot.early_retry = EarlyRetry::Allowed;
        }
    }

    /// Ends the pause of each entry that may retry early.
    pub(crate) fn hasten_retries(&mut self) {
        let mut indices = Vec::new();
        for (index, slot) in &mut self.slots {
            if slot.early_retry == EarlyRetry::Allowed && slot.at.is_some() {
                slot.early_retry = EarlyRetry::Due;
                self.backlog.push(Reverse((slot.times.end, RenewalTicket { index, serial: slot.serial })));
                indices.push(index);
            }
        }

        for index in indices {
            self.unschedule(index);
        }
    }

    /// Cancels the planned renewal of an entry. Does nothing if it is in the backlog or being
    /// renewed.
    fn unschedule(&mut self, index: usize) {
        let Some(slot) = self.slots.get_mut(index) else { return };
        let Some(position) = slot.at.take() else { return };
        let due = slot.times.due;
        let Some(indices) = self.times.get_mut(&due) else { return };

        // The last entry of the list fills the gap, so its position changes.
        indices.swap_remove(position);
        if let Some(&moved_index) = indices.get(position)
            && let Some(moved) = self.slots.get_mut(moved_index)
        {
            moved.at = Some(position);
        }

        if indices.is_empty() {
            self.times.remove(&due);
        }
    }

    /// Moves all entries that are due to the backlog.
    pub(crate) fn fall_due(&mut self, now: Instant) {
        while let Some(first) = self.times.first_entry() {
            if *first.key() > now {
                return;
            }

            for index in first.remove() {
                let Some(slot) = self.slots.get_mut(index) else { continue };
                slot.at = None;
                let ticket = RenewalTicket { index, serial: slot.serial };
                self.backlog.push(Reverse((slot.times.end, ticket)));
            }
        }
    }

    /// Takes the entry that expires first from the backlog. `must_wait` is told whether that entry
    /// is urgent, and can return `true` to leave it there.
    pub(crate) fn take_due(
        &mut self,
        now: Instant,
        must_wait: impl FnOnce(bool) -> bool,
    ) -> Option<(RenewalTicket, &T)> {
        let ticket = self.first_in_backlog()?;
        let slot = self.slots.get_mut(ticket.index)?;
        let is_urgent = now > slot.times.urgent;
        if must_wait(is_urgent) {
            return None;
        }

        self.backlog.pop();

        // This renewal satisfies all earlier calls of `hasten`.
        slot.hastened = None;
        slot.early_retry = match slot.early_retry {
            EarlyRetry::Due => EarlyRetry::Used,
            _ => EarlyRetry::Needless,
        };
        Some((ticket, &slot.value))
    }

    /// Discards the tickets of removed entries from the front of the backlog, and returns the first
    /// live one.
    fn first_in_backlog(&mut self) -> Option<RenewalTicket> {
        loop {
            let &Reverse((_, ticket)) = self.backlog.peek()?;
            if self.get(ticket).is_some() {
                return Some(ticket);
            }
            self.backlog.pop();
        }
    }

    pub(crate) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// When the next entry is due, not counting the backlog.
    pub(crate) fn next_time(&self) -> Option<Instant> {
        self.times.first_key_value().map(|(&due, _)| due)
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().map(|(_, slot)| &slot.value)
    }
}

/// Rounds points in time down to a grid. Renewals that are due at about the same time then share
/// one wake-up, and a node can process their requests together.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Grid {
    /// The offset of the grid. It is random, so that the clients of a machine do not renew in step.
    phase: u64,
}

impl Grid {
    /// The largest distance between two points: about 8 ms, a power of two.
    const MAX_SPACING_NANOS: u64 = 1 << 23;
    /// A TTL spans at least this many points, so that no renewal comes much too early.
    const MIN_POINTS_PER_TTL: u64 = 64;

    pub(crate) fn new(random: u64) -> Self {
        Self { phase: random % Self::MAX_SPACING_NANOS }
    }

    /// The last point of the grid at or before `at`. The spacing depends on the TTL, and the points
    /// of a coarser grid are a subset of those of a finer one.
    pub(crate) fn before(self, at: Instant, ttl: Duration) -> Instant {
        // Round the spacing down to a power of two, so that the grids for different TTLs share
        // their points.
        let max_spacing = (nanos(ttl) / Self::MIN_POINTS_PER_TTL).clamp(1, Self::MAX_SPACING_NANOS);
        let spacing = 1 << max_spacing.ilog2();

        // Saturate, so that a time before the first grid point is left unchanged.
        let since_last_point = at.as_nanos().saturating_sub(self.phase) % spacing;
        Instant::from_nanos(at.as_nanos() - since_last_point)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant::from_nanos(ms * 1_000_000)
    }

    fn times(due: u64, end: u64) -> Times {
        Times { due: at(due), urgent: at(end), end: at(end) }
    }

    fn taken(plan: &mut Plan<u64>, limit: usize) -> Vec<u64> {
        (0..limit).map_while(|_| plan.take_due(at(0), |_| false).map(|(_, &end)| end)).collect()
    }

    #[test]
    fn due_entries_are_ordered_by_expiry() {
        let mut plan = Plan::default();
        for (due, end) in [(10, 90), (20, 50), (30, 70), (40, 60)] {
            plan.add(end, times(due, end));
        }
        plan.fall_due(at(30));
        assert_eq!(taken(&mut plan, 2), [50, 70]);
        plan.fall_due(at(40));
        assert_eq!(taken(&mut plan, 9), [60, 90]);
        assert_eq!((plan.next_time(), plan.len()), (None, 4));
    }

    #[test]
    fn old_ticket_matches_no_new_entry() {
        let mut plan = Plan::default();
        let tickets: Vec<_> = (0..5).map(|end| plan.add(end, times(1, end))).collect();
        assert_eq!(plan.remove(tickets[1]), Some(1));
        assert_eq!(plan.remove(tickets[1]), None);
        plan.fall_due(at(1));
        assert_eq!(plan.remove(tickets[2]), Some(2));
        let new = plan.add(7, times(1, 7));
        assert!(!plan.schedule(tickets[2], times(3, 3)));
        assert_eq!((plan.remove(tickets[2]), plan.get(new)), (None, Some(&7)));
        assert_eq!(taken(&mut plan, 9), [0, 3, 4]);
        plan.fall_due(at(1));
        assert_eq!(taken(&mut plan, 9), [7]);
    }

    #[test]
    fn hastened_entry_is_due_whether_it_was_scheduled_or_taken() {
        let mut plan = Plan::default();
        let [being_renewed, scheduled, _] =
            [(1, 70), (50, 80), (50, 90)].map(|(due, end)| plan.add(end, times(due, end)));
        plan.fall_due(at(1));
        assert_eq!(taken(&mut plan, 9), [70]);

        plan.hasten_one(being_renewed, at(2));
        plan.hasten_one(scheduled, at(2));
        plan.schedule(being_renewed, times(70, 70));
        plan.fall_due(at(2));

        assert_eq!(taken(&mut plan, 9), [70, 80]);
    }

    #[test]
    fn removed_entries_free_their_memory() {
        let mut plan = Plan::default();
        for round in 0..1_000 {
            let tickets: Vec<_> = (0..3).map(|end| plan.add(end, times(round % 7, end))).collect();
            for ticket in [tickets[1], tickets[0], tickets[2]] {
                assert!(plan.remove(ticket).is_some());
            }
        }
        assert_eq!((plan.len(), plan.times.len()), (0, 0));
        assert!(plan.slots.capacity() <= 4);
    }

    #[test]
    fn grid_is_never_late_and_only_slightly_early() {
        for phase in [0, 1, 5_000_000, u64::MAX] {
            let grid = Grid::new(phase);
            for ttl in [10, 100, 3_000, 86_400_000].map(Duration::from_millis) {
                for nanos in [0, 7, 8_388_608, 1_000_000_123, u64::MAX] {
                    let at = Instant::from_nanos(nanos);
                    let before = grid.before(at, ttl);
                    assert!(before <= at, "{before:?} {at:?}");
                    let early = at.saturating_since(before);
                    assert!(
                        early <= (ttl / 64).min(Duration::from_nanos(Grid::MAX_SPACING_NANOS)),
                        "{early:?}"
                    );
                    assert_eq!(grid.before(before, ttl), before);
                }
            }
        }
    }
}
