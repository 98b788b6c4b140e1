//! Callers in order of arrival, of which the first few may start a round.

use std::collections::BTreeMap;
use std::task::Waker;

use smallvec::SmallVec;

/// Callers are identified by rising numbers.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The callers that may start a round, in order.
    active: SmallVec<[u64; 2]>,
    /// All later callers. One that is busy with a round has no waker.
    waiting: BTreeMap<u64, Option<Waker>>,
    /// The callers to wake after the mutex is released.
    pub(super) woken: SmallVec<[Waker; 1]>,
}

impl Order {
    pub(super) fn len(&self) -> usize {
        self.active.len() + self.waiting.len()
    }

    pub(super) fn is_first(&self, id: u64) -> bool {
        self.active.first() == Some(&id)
    }

    /// Adds a caller at the end. Returns whether it is active.
    pub(super) fn join(&mut self, id: u64, width: usize) -> bool {
        let is_active = self.waiting.is_empty() && self.active.len() < width;
        if is_active {
            self.active.push(id);
        } else {
            self.waiting.insert(id, None);
        }
        is_active
    }

    /// Removes a caller. Drop the result after the mutex is released.
    pub(super) fn leave(&mut self, id: u64) -> Option<Waker> {
        self.active.retain(|other| *other != id);
        self.waiting.remove(&id).flatten()
    }

    /// Makes the first `width` callers the active ones.
    pub(super) fn resize(&mut self, width: usize) {
        if self.active.len() > width {
            self.waiting.extend(self.active.drain(width..).map(|id| (id, None)));
        }

        while self.active.len() < width
            && let Some((id, waker)) = self.waiting.pop_first()
        {
            self.active.push(id);
            self.woken.extend(waker);
        }
    }

    /// The place for a caller's waker, or `None` if it need not wait.
    pub(super) fn waker_of(&mut self, id: u64) -> Option<&mut Option<Waker>> {
        self.waiting.get_mut(&id)
    }

    /// Removes and wakes the waiters before `id`.
    pub(super) fn dismiss_before(&mut self, id: u64) {
        let later = self.waiting.split_off(&id);
        let earlier = std::mem::replace(&mut self.waiting, later);
        self.woken.extend(earlier.into_values().flatten());
    }

    /// Removes the active callers, so that the next [`resize`](Self::resize) gives their places to others.
    pub(super) fn dismiss_active(&mut self) {
        self.active.clear();
    }
}
