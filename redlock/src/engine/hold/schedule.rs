//! The schedule that leases and their [scheduler](super::renewal) share. It knows neither of them.

mod plan;

use std::sync::{Arc, Mutex, Weak};

use tokio::sync::Notify;

use crate::env::{MutexGuard, lock};
use crate::id::Instant;
use plan::Plan;
pub(super) use plan::{Grid, RenewalTicket, Times};

#[derive(Debug)]
pub(crate) struct Schedule<T> {
    state: Mutex<State<T>>,
    pub(super) grid: Grid,
    /// Wakes the scheduler when a renewal is due sooner than it expected, or when it must end.
    pub(super) wake: Notify,
    /// Notifies when the schedule becomes empty.
    emptied: Notify,
}

#[derive(Debug)]
pub(super) struct State<T> {
    pub(super) plan: Plan<T>,
    /// When the scheduler will wake up next.
    pub(super) armed: Option<Instant>,
    /// Whether renewals have stopped, leaving the leases to expire.
    pub(super) frozen: bool,
    /// Whether the scheduler must end.
    pub(super) closed: bool,
    /// The number of leases whose last work token was dropped only after the lease was lost.
    ended_overruns: usize,
}

impl<T> Schedule<T> {
    pub(super) fn new(grid: Grid) -> Self {
        let state =
            State { plan: Plan::default(), armed: None, frozen: false, closed: false, ended_overruns: 0 };
        Self { state: Mutex::new(state), grid, wake: Notify::new(), emptied: Notify::new() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State<T>> {
        lock(&self.state)
    }

    /// Releases the mutex, and then wakes those who wait for an empty schedule.
    pub(super) fn unlock(&self, state: MutexGuard<'_, State<T>>) {
        let is_empty = state.plan.len() == 0;
        drop(state);
        if is_empty {
            self.emptied.notify_waiters();
        }
    }

    pub(super) fn insert(self: &Arc<Self>, value: T, times: Times) -> Entry<T> {
        let mut state = self.state();
        let ticket = state.plan.add(value, times);

        // The scheduler is woken only if it would sleep past this renewal.
        if state.armed.is_none_or(|armed| times.due < armed) {
            state.armed = Some(times.due);
            drop(state);
            self.wake.notify_one();
        }
        Entry { schedule: Arc::downgrade(self), ticket }
    }

    /// Makes every renewal due now, so that a node that lacks the keys gets them back.
    pub(super) fn hasten(&self, now: Instant) {
        self.state().plan.hasten(now);
        self.wake.notify_one();
    }

    /// Whether there is nothing to renew.
    pub(crate) fn is_empty(&self) -> bool {
        self.state().plan.len() == 0
    }

    /// Waits until there is nothing left to renew.
    pub(crate) async fn emptied(&self) {
        loop {
            // Subscribe before checking, so that a removal in between is not missed.
            let emptied = self.emptied.notified();
            if self.is_empty() {
                return;
            }
            emptied.await;
        }
    }

    /// Stops renewing, but keeps watching each lease until it expires. A shutdown does this for
    /// guards that are still alive, because releasing them would let others in while their holders
    /// may still be working. A long step is still renewed until its stated end.
    pub(crate) fn freeze(&self) {
        self.state().frozen = true;
    }

    /// Ends the scheduler.
    pub(crate) fn close(&self) {
        self.state().closed = true;
        self.wake.notify_one();
    }

    /// The number of leases whose last work token was dropped only after the lease was lost.
    pub(crate) fn ended_overruns(&self) -> usize {
        self.state().ended_overruns
    }
}

/// A lease's own entry in the schedule. It does nothing once the schedule is gone.
#[derive(Debug)]
pub(super) struct Entry<T> {
    schedule: Weak<Schedule<T>>,
    ticket: RenewalTicket,
}

impl<T> Entry<T> {
    /// Makes the next renewal due now.
    pub(super) fn hasten(&self, now: Instant) {
        let Some(schedule) = self.schedule.upgrade() else { return };
        schedule.state().plan.hasten_one(self.ticket, now);
        schedule.wake.notify_one();
    }

    pub(super) fn remove(&self) {
        let Some(schedule) = self.schedule.upgrade() else { return };
        let mut state = schedule.state();
        state.plan.remove(self.ticket);
        schedule.unlock(state);
    }

    /// Whether all renewals have stopped because a shutdown has returned.
    pub(super) fn is_frozen(&self) -> bool {
        self.schedule.upgrade().is_some_and(|schedule| schedule.state().frozen)
    }

    pub(super) fn count_ended_overrun(&self) {
        if let Some(schedule) = self.schedule.upgrade() {
            schedule.state().ended_overruns += 1;
        }
    }
}
