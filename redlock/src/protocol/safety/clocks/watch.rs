//! Compares the readings of one node's clock with each other.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use super::Moved;
use crate::id::{Instant, nanos};
use crate::protocol::DriftFactor;

/// Readings that are close in time are merged into one [`Slot`]. A window (the longest TTL plus its
/// drift allowance) is divided into this many slots.
const SLOTS_PER_WINDOW: u32 = 16;

/// The largest setback that is waited out. It covers a leap second, and is shorter than it takes
/// to restore a machine from a snapshot.
const MAX_SLIGHT_SETBACK: Duration = Duration::from_secs(2);

/// A move forward within this many windows of another one is taken for a slew. A clock that barely
/// exceeds the allowed drift needs a little more than one window to show each move.
const SLEW_WINDOWS: u32 = 2;

/// How far a clock may move while staying within the drift allowance of locks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    /// The allowance of a lock with the default TTL, in microseconds.
    pub(super) min_change: i64,
    pub(super) drift: DriftFactor,
    pub(super) window: Duration,
}

impl Budget {
    /// The largest change in offset that normal drift can cause over `time`, in microseconds.
    pub(super) fn honest_change(&self, time: Duration) -> i64 {
        offset_micros(self.drift.share(time)).max(self.min_change)
    }

    /// How far a clock may gain over `time` without endangering the locks granted during that time.
    /// `uncertainty` is the possible error of the measurement. It and the result are in
    /// microseconds.
    pub(super) fn safe_change(&self, time: Duration, uncertainty: i64) -> i64 {
        let budget = self.honest_change(time.min(self.window));

        // Subtract the uncertainty, because it can hide part of the change. Keep at least half of
        // the budget, so that one slow reading cannot use it all up.
        budget.saturating_sub(uncertainty).max(budget / 2)
    }
}

/// Converts a duration to the signed unit of offsets.
pub(super) fn offset_micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX / 4)
}

/// Watches the clock of one node.
#[derive(Debug, Clone, Default)]
pub(super) struct Watch {
    /// Readings since the clock last moved, the oldest first. The first one may be older than the
    /// window.
    pub(super) slots: VecDeque<Slot>,
    pub(super) latest: Option<Slot>,
    /// The reading before the latest one.
    pub(super) previous: Option<Slot>,
    pub(super) moved: Option<Moved>,
    /// An upper bound on all forward jumps that were not handled yet.
    pub(super) gain: Duration,
    /// When the latest move forward was noticed, even if it has been handled.
    pub(super) moved_forward_at: Option<Instant>,
    /// Whether the clock has been trusted, and has since had no jump but slight setbacks.
    pub(super) was_trusted: bool,
    /// The result of [`Watch::may_have_jumped`] for the latest reading.
    pub(super) is_suspect: bool,
    /// Set after this clock or ours has jumped. Until this time, agreeing with the other clocks is
    /// not enough for this clock to be trusted.
    pub(super) agreement_counts_from: Option<Instant>,
}

/// Bounds of the offset `node time - our time` from one or more readings, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Slot {
    /// When the first request was sent.
    pub(super) from: Instant,
    /// When the last reply was received.
    pub(super) to: Instant,
    /// The offset was at least this large at some moment between `from` and `to`.
    pub(super) min_offset: i64,
    /// The offset was at most this large at some moment between `from` and `to`. That need not be
    /// the same moment as for `min_offset`.
    pub(super) max_offset: i64,
}

impl Watch {
    /// Adds a reading, unless a later one is known. Records a move if the reading contradicts an
    /// earlier one.
    pub(super) fn observe(&mut self, new: Slot, budget: &Budget) {
        let is_outdated = self.latest.is_some_and(|latest| new.to < latest.to);
        if is_outdated {
            return;
        }

        self.previous = self.latest;
        self.latest = Some(new);

        if let Some((by, before)) = self.jump(&new, budget) {
            let good_until = self.previous.map_or(new.from, |previous| previous.to);

            // If the previous reading is older than the window, the jump may predate all current
            // locks, so do not record it as a move.
            let is_recent = new.to.saturating_since(good_until) <= budget.window;
            if is_recent {
                let moved = Moved { by, at: new.to, good_until, before, caught_up_at: None };
                self.record_move(moved, &new, budget);
            } else {
                self.was_trusted = false;
            }

            // Discard the earlier readings, or every new reading would report the same jump again.
            self.slots.clear();
            self.previous = None;
        }

        self.store(new, budget.window);
        self.is_suspect = self.may_have_jumped(budget);
    }

    /// Records the jump that the reading `new` has shown. The earlier readings must still be stored.
    fn record_move(&mut self, moved: Moved, new: &Slot, budget: &Budget) {
        let size = self.largest_change(moved.by, new, budget);
        if moved.by > 0 {
            self.record_gain(size, moved.at, budget);
        }

        // Setbacks add up until the clock has caught up with them.
        let pending = self.moved.and_then(|earlier| earlier.caught_up_at).or(self.agreement_counts_from);
        let caught_up_at = pending.unwrap_or_default().max(new.to).saturating_add(size);
        let limit = MAX_SLIGHT_SETBACK.min(budget.window / 2);
        let is_slight_setback = moved.by < 0 && caught_up_at.saturating_since(new.to) <= limit;
        self.was_trusted &= is_slight_setback;

        // Keep the first move, unless that would hide one that has expired keys.
        let kept = self.moved.filter(|earlier| earlier.by > 0 || moved.by < 0).unwrap_or(moved);
        self.moved = Some(Moved { caught_up_at: self.was_trusted.then_some(caught_up_at), ..kept });
    }

    /// Records a move forward. A clock that keeps gaining would shorten every renewal too, by an
    /// amount that a holder cannot see once it is cut off.
    fn record_gain(&mut self, size: Duration, at: Instant, budget: &Budget) {
        let recently = budget.window.saturating_mul(SLEW_WINDOWS);
        let is_slew = self.moved_forward_at.is_some_and(|earlier| at.saturating_since(earlier) <= recently);

        self.gain = if is_slew { Duration::MAX } else { self.gain.saturating_add(size) };
        self.moved_forward_at = Some(at);
    }

    /// An upper bound on how far the offset has changed in the direction of `by`, since any time
    /// within the window.
    fn largest_change(&self, by: i64, new: &Slot, budget: &Budget) -> Duration {
        // Take the far bounds of both readings, which is the opposite of a certain lead.
        let shortfall = |old: &Slot| if by > 0 { old.lead_over(new) } else { new.lead_over(old) };
        let change = self.earlier().map(shortfall).min().unwrap_or_default().unsigned_abs();

        // A slot hides the changes between its readings that were too small to count as moves.
        Duration::from_micros(change.saturating_add(budget.min_change.unsigned_abs()))
    }

    /// Merges a reading into the newest slot or begins another one, and drops the slots that are
    /// too old.
    fn store(&mut self, new: Slot, window: Duration) {
        let slot_length = window / SLOTS_PER_WINDOW;
        match self.slots.back_mut() {
            Some(last) if new.to.saturating_since(last.from) < slot_length => last.narrow(&new),
            _ => self.slots.push_back(new),
        }

        // Keep one reading that is older than the window, to compare new ones with.
        while self.slots.get(1).is_some_and(|second| new.to.saturating_since(second.to) >= window) {
            self.slots.pop_front();
        }
    }

    /// Whether the clock has not moved, and has readings on both sides of the interval from
    /// `before` to `after`.
    pub(super) fn was_steady_between(&self, before: Instant, after: Instant) -> bool {
        let was_read_before = self.slots.front().is_some_and(|slot| slot.from <= before);
        let was_read_after = self.latest.is_some_and(|latest| latest.from > after);
        self.moved.is_none() && was_read_before && was_read_after
    }

    /// The earlier readings that a new one is compared with.
    fn earlier(&self) -> impl Iterator<Item = &Slot> {
        // Include `previous` as well as the slots. A slot merges readings over some time, so a
        // single recent reading can reveal a smaller jump.
        self.slots.iter().chain(&self.previous)
    }

    /// Checks the new reading for a jump that normal drift cannot explain. Returns the minimum size
    /// of the jump, and the offset before it.
    fn jump(&self, new: &Slot, budget: &Budget) -> Option<(i64, i64)> {
        self.earlier().find_map(|old| new.jump_since(old, budget))
    }

    /// Whether the clock may be so far ahead that locks which are held now are in danger.
    ///
    /// This compares the latest reading with each earlier one, and allows only for the earlier
    /// reading's uncertainty. The latest reading needs no such margin. If it underestimates the
    /// clock by 5 ms, for example, the node also replied 5 ms earlier than we assume, and the two
    /// errors cancel out.
    pub(super) fn may_have_jumped(&self, budget: &Budget) -> bool {
        let Some(new) = self.latest else { return true };

        self.earlier().any(|old| new.is_unsafely_ahead_of(old, budget))
    }

    /// Whether the clock has been watched for long enough to reveal any jump that could shorten a
    /// current lock. The first reading must be at least a window old, and the latest must lie
    /// within the window.
    pub(super) fn is_mature(&self, now: Instant, window: Duration) -> bool {
        let window = nanos(window);
        let covers_window = self.slots.front().is_some_and(|first| now.nanos_since(first.from) >= window);
        covers_window && self.latest.is_some_and(|latest| now.nanos_since(latest.to) <= window)
    }
}

impl Slot {
    pub(super) fn is_reading(&self, min_offset: i64, max_offset: i64, taken: Instant) -> bool {
        self.to == taken && self.min_offset == min_offset && self.max_offset == max_offset
    }

    /// The amount by which this offset certainly exceeds the other one. Not positive if their
    /// bounds overlap.
    pub(super) fn lead_over(&self, other: &Self) -> i64 {
        self.min_offset.saturating_sub(other.max_offset)
    }

    /// The minimum distance from `offset`, negative if this reading is lower. Zero if the bounds
    /// include the offset.
    pub(super) fn distance_from(&self, offset: i64) -> i64 {
        let nearest = offset.max(self.min_offset).min(self.max_offset);
        nearest.saturating_sub(offset)
    }

    /// If drift cannot explain the change since `old`, returns the minimum size of the jump and the
    /// offset before it.
    fn jump_since(&self, old: &Self, budget: &Budget) -> Option<(i64, i64)> {
        let ahead = self.lead_over(old);
        let behind = old.lead_over(self);

        // Return early in the usual case of a small change. The limit computed below is never less
        // than `min_change`.
        if ahead.max(behind) <= budget.min_change {
            return None;
        }

        let limit = budget.honest_change(self.to.saturating_since(old.from));
        if ahead > limit {
            return Some((ahead, old.max_offset));
        }
        if behind > limit {
            return Some((-behind, old.min_offset));
        }

        None
    }

    /// Whether the clock has gained enough since the reading `old` to endanger a lock. The less
    /// precise `old` is, the smaller the gain that is tolerated.
    pub(super) fn is_unsafely_ahead_of(&self, old: &Self, budget: &Budget) -> bool {
        let ahead = self.lead_over(old);

        // Return early in the usual case of a small change. The limit computed below is at least
        // half of `min_change`.
        if ahead <= budget.min_change / 2 {
            return false;
        }

        let uncertainty = old.max_offset.saturating_sub(old.min_offset).max(0);
        ahead > budget.safe_change(self.to.saturating_since(old.from), uncertainty)
    }

    /// The best estimate of the offset.
    pub(super) fn middle(&self) -> i64 {
        self.min_offset.saturating_add(self.max_offset.saturating_sub(self.min_offset) / 2)
    }

    /// Merges a later reading. With drift, the lower bound can end up above the upper one, because
    /// they come from different moments.
    pub(super) fn narrow(&mut self, other: &Self) {
        self.min_offset = self.min_offset.max(other.min_offset);
        self.max_offset = self.max_offset.min(other.max_offset);
        self.to = other.to;
    }
}
