//! Ends the operations that time out. They stay in the queue, so that a late reply still finds its
//! place.

use std::pin::pin;
use std::time::Duration;

use futures::future::select;

use super::queue::{SendQueue, Waiting};
use super::{Callback, Connection, Outcome};
use crate::env::lock;
use crate::id::Instant;

impl Connection {
    /// Runs the callbacks of operations that time out.
    pub(super) async fn expire_operations(&self) -> ! {
        loop {
            let timer = lock(&self.output).queue.reset_timer();
            let Some(at) = timer else {
                self.timer_needed.notified().await;
                continue;
            };

            // A new request may have a shorter timeout.
            select(self.env.sleep_until(at), pin!(self.timer_needed.notified())).await;

            let now = self.env.now();
            let late = lock(&self.output).queue.take_late(now);
            for (callback, waited) in late {
                callback.call(Outcome::GivenUp(waited));
            }
        }
    }
}

impl SendQueue {
    /// Takes the callbacks of the operations that have timed out.
    fn take_late(&mut self, now: Instant) -> Vec<(Callback, Duration)> {
        self.operations.iter_mut().filter_map(|waiting| waiting.take_late(now)).collect()
    }

    /// Moves the timer to `give_up_at` if that is earlier. Returns whether the timer changed.
    pub(super) fn advance_timer(&mut self, give_up_at: Option<Instant>) -> bool {
        let Some(give_up_at) = give_up_at else { return false };
        if self.timer_at.is_some_and(|timer| timer <= give_up_at) {
            return false;
        }

        self.timer_at = Some(give_up_at);
        true
    }

    /// Sets the timer to the earliest timeout, and returns that.
    fn reset_timer(&mut self) -> Option<Instant> {
        let pending = self.operations.iter().filter(|waiting| waiting.callback.is_some());
        self.timer_at = pending.filter_map(|waiting| waiting.give_up_at).min();
        self.timer_at
    }
}

impl Waiting {
    /// Takes the callback if the request has timed out, with the time that it waited.
    fn take_late(&mut self, now: Instant) -> Option<(Callback, Duration)> {
        let give_up_at = self.give_up_at?;
        if now < give_up_at {
            return None;
        }

        let callback = self.callback.take()?;
        Some((callback, give_up_at.saturating_since(self.since)))
    }
}
