//! The background task, which runs while a request or a caller waits for capacity.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};

use super::{Dispatcher, State};
use crate::compact::yield_now;
use crate::env::MutexGuard;
use crate::id::Instant;

/// The longest time that the background task sleeps. It has to poll, because capacity can become
/// free without anything waking the task, for example when a reservation expires.
pub(super) const TICK: Duration = Duration::from_millis(20);

impl Dispatcher {
    /// Releases the mutex, and wakes the background task if it runs.
    pub(super) fn wake_task(&self, state: MutexGuard<'_, State>) {
        let has_task = state.has_task;
        drop(state);
        if has_task {
            self.changed.notify_one();
        }
    }

    /// Releases the mutex, and starts or wakes the background task.
    pub(super) fn start_task(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if state.has_task {
            self.wake_task(state);
            return;
        }

        state.has_task = true;
        drop(state);
        self.env.spawn(Box::pin(Arc::clone(self).run()));
    }

    /// The background task. It runs after each change and at each deadline, until nothing waits.
    async fn run(self: Arc<Self>) {
        let mut timer = None;
        while let Some(due) = self.advance() {
            // Most iterations are triggered by a reply, so reuse the timer unless it would fire too
            // late.
            let kept = timer.take().filter(|&(at, _)| at <= due);
            let (at, sleep) = kept.unwrap_or_else(|| (due, self.env.sleep_until(due)));

            if let Either::Right(((), sleep)) = select(sleep, std::pin::pin!(self.changed.notified())).await {
                timer = Some((at, sleep));
            }

            // Yield, so that busy callers cannot keep this thread from reading replies.
            yield_now().await;
        }
    }

    /// Sends requests and wakes callers as far as capacity allows. Returns when to run again, or
    /// `None` if nothing is waiting.
    fn advance(&self) -> Option<Instant> {
        let now = self.env.now();
        for node in 0..self.addresses.len() {
            self.advance_outbox(node, now);
        }
        self.wake_callers(now);

        let mut state = self.state();
        let expiry = state.flow.next_expiry();
        state.has_task = expiry.is_some() || !state.gate.is_empty();
        if !state.has_task {
            return None;
        }

        let tick = now.saturating_add(TICK);
        Some(expiry.map_or(tick, |expiry| expiry.min(tick)))
    }

    /// Sends the queued requests for which a node has capacity, and fails those that have expired.
    fn advance_outbox(&self, node: usize, now: Instant) {
        let mut state = self.state();
        let departures = state.flow.advance(node, now);
        if departures.is_empty() {
            return;
        }

        // Release the mutex while the jobs run. Setting `sending` keeps new requests from
        // overtaking them.
        state.sending.insert(node);
        drop(state);
        self.run_jobs(node, departures, now);
        self.state().sending.remove(node);
    }
}
