//! Chooses the slot of a semaphore that a round asks for.
//!
//! Each round asks for one free slot. Asking for all of them would split the votes.
//!
//! If the first slot is taken, the client reads all slots, and asks for a free one. A waiter
//! watches all slots, so a semaphore has at most 64.

use super::{Action, Prospect, Waiter};
use crate::id::Instant;
use crate::protocol::RoundFailure;

/// After this many consecutive split votes on spare slots, each attempt tries for a spare slot only
/// once. Contention rarely causes that many split votes. More likely, a node reports a slot as free
/// but cannot grant it. Without this limit, every inspection would then trigger another useless
/// round.
const MAX_SPARE_SPLITS: u8 = 3;

/// The result of inspecting one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotState {
    /// A quorum would grant it.
    Free,
    /// One owner has it on a quorum.
    Held,
    /// Contenders hold it on some of the nodes, or replies are missing.
    Unknown,
}

// Checks that the bit mask `Slots::taken` has room for every slot.
const _: () = assert!(crate::id::slot::MAX_PERMITS <= u64::BITS);

#[derive(Debug)]
pub(super) struct Slots {
    count: usize,
    chosen: usize,
    /// One bit for each slot on which the current attempt found a holder.
    taken: u64,
    /// The number of consecutive rounds for spare slots that ended in a split vote.
    spare_splits: u8,
    /// Whether a round for a spare slot has failed in the current attempt.
    has_lost_spare: bool,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        Self { count, chosen: 0, taken: 0, spare_splits: 0, has_lost_spare: false }
    }

    pub(super) fn chosen(&self) -> usize {
        self.chosen
    }

    pub(super) fn begin_attempt(&mut self) {
        self.taken = 0;
        self.has_lost_spare = false;
        self.spare_splits = self.spare_splits.min(MAX_SPARE_SPLITS - 1);
    }

    fn mark_taken(&mut self) {
        self.taken |= 1 << self.chosen;
    }

    fn mark_all_taken(&mut self) {
        self.taken = u64::MAX;
    }

    fn is_taken(&self, slot: usize) -> bool {
        self.taken & (1 << slot) != 0
    }

    fn has_untried(&self) -> bool {
        self.untried().next().is_some()
    }

    fn untried(&self) -> impl Iterator<Item = usize> {
        (0..self.count).filter(|&slot| !self.is_taken(slot))
    }

    pub(super) fn choose(&mut self, slot: usize) {
        self.chosen = slot;
    }

    /// Chooses a random untried slot that is in the `wanted` state. Returns whether there is one.
    fn choose_in(&mut self, states: &[SlotState], wanted: SlotState, random: u64) -> bool {
        self.choose_any(|slot| states.get(slot) == Some(&wanted), random)
    }

    /// Chooses a random untried candidate. Returns whether there is one.
    pub(super) fn choose_any(&mut self, is_candidate: impl Fn(usize) -> bool, random: u64) -> bool {
        let candidates: Vec<usize> = self.untried().filter(|&slot| is_candidate(slot)).collect();
        if candidates.is_empty() {
            return false;
        }

        let index = random % candidates.len() as u64;
        self.chosen = candidates[index as usize];
        true
    }
}

impl<O: Copy + Eq> Waiter<O> {
    /// Makes the next round ask for this slot.
    pub(crate) fn choose(&mut self, slot: usize) {
        self.slots.choose(slot);
    }

    /// Whether the current attempt found a holder on this slot.
    pub(crate) fn has_met_holder_on(&self, slot: usize) -> bool {
        self.slots.is_taken(slot)
    }

    /// Handles a slot that turned out to be held. Inspects the slots if this attempt has any left
    /// to try, and otherwise ends the attempt.
    pub(super) fn on_holder(&mut self, now: Instant, random: u64) -> Action {
        self.slots.mark_taken();
        if self.slots.has_untried() { Action::InspectSlots } else { self.end_attempt(now, random) }
    }

    /// Chooses the slot for the next round from an inspection of all slots, or ends the attempt.
    pub(crate) fn on_inspection(&mut self, states: &[SlotState], now: Instant, random: u64) -> Action {
        let has_free_slot = self.slots.choose_in(states, SlotState::Free, random);
        if has_free_slot {
            return Action::Round;
        }

        // The last attempt must not report "busy" while a slot may be free.
        if self.is_last_attempt() {
            let has_unknown_slot = self.slots.choose_in(states, SlotState::Unknown, random);
            if has_unknown_slot {
                return Action::Round;
            }
        }

        if matches!(self.prospect, Prospect::Blocked(_)) {
            return self.end_attempt(now, random);
        }

        // Send at least one round in every attempt, because its replies distinguish an outage from
        // a held lock.
        self.slots.mark_all_taken();
        Action::Round
    }

    /// Records a failed round of [`Action::TakeSpare`].
    pub(crate) fn on_spare_failure(&mut self, failure: RoundFailure) {
        self.slots.has_lost_spare = true;

        let splits = &mut self.slots.spare_splits;
        *splits = if failure == RoundFailure::Split { splits.saturating_add(1) } else { 0 };
    }

    /// Whether the current attempt may make another round for a spare slot.
    pub(crate) fn may_take_spare(&self) -> bool {
        self.slots.spare_splits < MAX_SPARE_SPLITS
    }

    /// Whether the caller may try a slot that the inspection showed as taken. This is only for
    /// callers with a retry limit, because others can wait for their turn.
    pub(crate) fn may_guess_spare(&self) -> bool {
        self.policy.attempts.has_limit() && !self.slots.has_lost_spare
    }

    /// Picks the lowest free slot, which is reserved for queued waiters. Callers with a retry limit
    /// keep their random slots, because they share a ticket and would all pick the same one.
    pub(crate) fn choose_reserved_slot(&mut self, states: &[SlotState]) {
        if self.waits_in_queue() {
            self.slots.choose_in(states, SlotState::Free, 0);
        }
    }
}
