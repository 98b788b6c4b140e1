//! The slots of a semaphore, and which one an acquisition asks for.
//!
//! Each round asks for a single slot, drawn at random of those that are free. Asking for all of them would split the votes.

use crate::id::{InvalidName, LockName, slot};

pub(super) struct Slots {
    /// The name of each permit, in the order of the slots.
    names: Vec<LockName>,
    chosen: usize,
    /// The chosen slot is probably taken.
    is_unknown: bool,
}

impl Slots {
    pub(super) fn new(semaphore: &LockName, permits: u32) -> Result<Self, InvalidName> {
        let names = (0..permits).map(|slot| slot::name(semaphore, slot)).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { names, chosen: 0, is_unknown: false })
    }

    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &LockName> {
        self.names.iter()
    }

    /// The name that is asked for now.
    pub(super) fn chosen(&self) -> &LockName {
        &self.names[self.chosen]
    }

    pub(super) fn choose_at(&mut self, at: usize) {
        (self.chosen, self.is_unknown) = (at, false);
    }

    /// Some time has passed since the chosen slot was taken.
    pub(super) fn forget(&mut self) {
        self.is_unknown = true;
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.is_unknown
    }

    /// Chooses any of the slots that are free. `false`: there is none.
    pub(super) fn choose(&mut self, is_free: impl Iterator<Item = bool>, random: u64) -> bool {
        let free: Vec<usize> =
            is_free.enumerate().filter_map(|(at, is_free)| is_free.then_some(at)).collect();
        let any = usize::try_from(random).unwrap_or(0).checked_rem(free.len());
        if let Some(any) = any {
            self.choose_at(free[any]);
        }
        any.is_some()
    }
}
