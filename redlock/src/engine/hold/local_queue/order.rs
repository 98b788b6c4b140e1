//! Callers in order of arrival, of which the first few may start a round.

use std::collections::BTreeMap;
use std::task::Waker;

use smallvec::SmallVec;

use crate::protocol::Budget;

/// A caller that is not active.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// `None` while the caller is busy with a round.
    pub(super) waker: Option<Waker>,
    /// The caller's wait limit. Later callers may [overtake](Order::pass_late) it when little of
    /// that time is left.
    pub(super) budget: Option<Budget>,
}

/// The callers of one local queue. Each has an id, and ids increase in order of arrival.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The callers that may start a round, in order.
    active: SmallVec<u64, 2>,
    /// The callers behind the active ones, in order of arrival.
    waiting: BTreeMap<u64, Waiting>,
    /// The callers that were overtaken because they were about to time out. They become active only
    /// if nobody else is waiting.
    passed: BTreeMap<u64, Waiting>,
    /// The callers to wake after the mutex is released.
    pub(super) woken: SmallVec<Waker, 1>,
}

impl Order {
    pub(super) fn len(&self) -> usize {
        self.active.len() + self.waiting.len() + self.passed.len()
    }

    pub(super) fn is_first(&self, id: u64) -> bool {
        self.active.first() == Some(&id)
    }

    /// The wait limits of the callers behind the active ones, in order.
    pub(super) fn budgets(&self) -> impl Iterator<Item = Option<Budget>> {
        self.waiting.values().map(|caller| caller.budget)
    }

    /// Adds a caller at the end. Returns whether it is active.
    pub(super) fn join(&mut self, id: u64, width: usize) -> bool {
        let is_active = self.waiting.is_empty() && self.active.len() < width;
        if is_active {
            self.active.push(id);
        } else {
            self.waiting.insert(id, Waiting::default());
        }
        is_active
    }

    /// Removes a caller. Drop the result after the mutex is released.
    pub(super) fn leave(&mut self, id: u64) -> Option<Waker> {
        self.active.retain(|other| *other != id);
        self.waiting.remove(&id).or_else(|| self.passed.remove(&id))?.waker
    }

    /// Makes the first `width` callers the active ones.
    pub(super) fn resize(&mut self, width: usize) {
        if self.active.len() > width {
            self.waiting.extend(self.active.drain(width..).map(|id| (id, Waiting::default())));
        }

        while self.active.len() < width
            && let Some((id, next)) = self.waiting.pop_first().or_else(|| self.passed.pop_first())
        {
            self.active.push(id);
            self.woken.extend(next.waker);
        }
    }

    /// The record of a caller, or `None` if it need not wait.
    pub(super) fn waiting_mut(&mut self, id: u64) -> Option<&mut Waiting> {
        self.waiting.get_mut(&id).or_else(|| self.passed.get_mut(&id))
    }

    /// The place for a caller's waker, or `None` if it need not wait.
    pub(super) fn waker_of(&mut self, id: u64) -> Option<&mut Option<Waker>> {
        Some(&mut self.waiting_mut(id)?.waker)
    }

    /// Moves waiters that are short of time aside, and returns the first one with enough time. Each
    /// waiter is moved at most once.
    pub(super) fn pass_late(&mut self, is_late: impl Fn(Budget) -> bool) -> Option<u64> {
        loop {
            let first = self.waiting.first_entry()?;
            if !first.get().budget.is_some_and(&is_late) {
                return Some(*first.key());
            }

            let (id, late) = first.remove_entry();
            self.passed.insert(id, late);
        }
    }

    /// Removes and wakes the waiters before `id`.
    pub(super) fn dismiss_before(&mut self, id: u64) {
        let later = self.waiting.split_off(&id);
        let earlier = std::mem::replace(&mut self.waiting, later);
        self.woken.extend(earlier.into_values().filter_map(|caller| caller.waker));
    }

    /// Removes the active callers, so that the next [`resize`](Self::resize) gives their places to
    /// others.
    pub(super) fn dismiss_active(&mut self) {
        self.active.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::id::Instant;

    /// One active caller with the id 0, and waiters of which some have a wait limit.
    fn order_of(waiters: u64, has_limit: impl Fn(u64) -> bool) -> Order {
        let budget = Budget { started: Instant::default(), deadline: Instant::default(), locks: 1 };
        let mut order = Order::default();
        order.join(0, 1);
        for id in 1..=waiters {
            order.join(id, 1);
            order.waiting_mut(id).unwrap().budget = has_limit(id).then_some(budget);
        }
        order
    }

    /// Sheds one head after the other, and returns them.
    fn shed_all(mut order: Order, is_late: impl Fn(Budget) -> bool) -> Vec<u64> {
        let mut heads = Vec::new();
        while let Some(&head) = order.active.first() {
            heads.push(head);
            order.pass_late(&is_late);
            order.leave(head);
            order.resize(1);
        }
        heads
    }

    #[test]
    fn late_callers_follow_those_without_a_limit() {
        let order = order_of(6, |id| id % 3 != 0);
        assert_eq!(shed_all(order, |_| true), [0, 3, 6, 1, 2, 4, 5]);
    }

    #[test]
    fn each_caller_of_a_late_burst_is_examined_once() {
        let examined = Cell::new(0);
        let heads = shed_all(order_of(10_000, |_| true), |_| {
            examined.set(examined.get() + 1);
            true
        });
        assert_eq!((heads.len(), examined.get()), (10_001, 10_000));
    }
}
