//! Chooses the slot of a semaphore that a round asks for.
//!
//! Each round asks for one free slot. Asking for all of them would split the votes.

/// The result of inspecting one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotState {
    /// A quorum would grant it.
    Free,
    /// One owner has it on a quorum.
    Held,
    /// Contenders have a part of the nodes, or replies are missing.
    Unknown,
}

// Each slot needs a bit in `Slots::taken`.
const _: () = assert!(crate::id::slot::MAX_PERMITS <= u64::BITS);

#[derive(Debug)]
pub(super) struct Slots {
    count: usize,
    chosen: usize,
    /// One bit for each slot on which the current attempt has met a holder.
    taken: u64,
}

impl Slots {
    pub(super) fn new(count: usize) -> Self {
        Self { count, chosen: 0, taken: 0 }
    }

    pub(super) fn chosen(&self) -> usize {
        self.chosen
    }

    pub(super) fn begin_attempt(&mut self) {
        self.taken = 0;
    }

    pub(super) fn mark_taken(&mut self) {
        self.taken |= 1 << self.chosen;
    }

    pub(super) fn mark_all_taken(&mut self) {
        self.taken = u64::MAX;
    }

    pub(super) fn is_taken(&self, slot: usize) -> bool {
        self.taken & (1 << slot) != 0
    }

    pub(super) fn has_untried(&self) -> bool {
        self.untried().next().is_some()
    }

    fn untried(&self) -> impl Iterator<Item = usize> {
        (0..self.count).filter(|&slot| !self.is_taken(slot))
    }

    pub(super) fn choose(&mut self, slot: usize) {
        self.chosen = slot;
    }

    /// Chooses a random untried slot that is in the `wanted` state. Returns whether there is one.
    pub(super) fn choose_in(&mut self, states: &[SlotState], wanted: SlotState, random: u64) -> bool {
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
