//! Keeps a long queue moving when its first callers are too close to their wait limits.
//!
//! A late head is *shed*: it leaves without a round. On a busy runtime, callers can become late faster than they are
//! woken one by one, and nobody would be served. So a shed head chooses its *successor*: the first caller with enough time.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Place;
use crate::env::Env;
use crate::id::Instant;
use crate::protocol::Budget;

/// The state that passes from a shed head to the next ones.
#[derive(Debug, Default)]
pub(super) struct Shedding {
    successor: Option<u64>,
    /// When the head was shed. Cleared once the next head runs.
    shed_at: Option<Instant>,
    /// How long it last took from shedding a head until the next one ran.
    lag: Duration,
}

impl Place<'_> {
    /// Like [`turn`](Self::turn). Later callers may pass this one once little of its `budget` is left.
    pub(crate) fn turn_within<'a>(&'a self, budget: Option<Budget>, env: &'a dyn Env) -> BoxFuture<'a, ()> {
        // Box this wait, so that it does not enlarge the future on the uncontended path.
        Box::pin(self.wait(move |queue| {
            if let Some(waiting) = queue.order.waiting_mut(self.id) {
                waiting.budget = budget;
                return Some(&mut waiting.waker);
            }

            if let Some(shed_at) = queue.shedding.shed_at.take() {
                queue.shedding.lag = env.now().saturating_since(shed_at);
            }
            None
        }))
    }

    /// Chooses the caller that follows this one, which is about to be shed. A round takes `round`.
    pub(crate) fn choose_successor(&self, round: Duration, now: Instant) {
        self.with_queue(|queue| {
            let lag = queue.shedding.lag;
            queue.shedding.successor = queue.order.pass_late(|budget| budget.is_too_late(round, lag, now));

            // Without a successor, the next wake-up may come much later, and would not measure the runtime's delay.
            queue.shedding.shed_at = queue.shedding.successor.is_some().then_some(now);
        });
    }

    /// Whether the latest shed head has chosen this caller.
    pub(crate) fn is_successor(&self) -> bool {
        self.with_queue(|queue| queue.shedding.successor == Some(self.id))
    }
}
