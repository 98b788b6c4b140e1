//! Keeps a long queue moving when its first callers are too close to their wait limits.
//!
//! A caller at the front that has too little time left is *shed*: it leaves without sending a
//! round. It passes its turn straight to its *successor*, the first caller with enough time. If a
//! busy runtime woke the callers one by one instead, each could run out of time before its turn.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Place;
use crate::env::Env;
use crate::id::Instant;
use crate::protocol::Budget;

/// Records which caller was picked to follow the latest shed one, and how long such a caller takes
/// to wake up.
#[derive(Debug, Default)]
pub(super) struct Shedding {
    successor: Option<u64>,
    /// When the head was shed. Cleared once the next head runs.
    shed_at: Option<Instant>,
    /// How long it last took from shedding a head until the next one ran.
    lag: Duration,
}

impl Place<'_> {
    /// Like [`turn`](Self::turn), but later callers may overtake this one once little of its
    /// `budget` is left.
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

    /// Picks the next caller to serve before this one is shed. `round` is how long a round
    /// typically takes.
    pub(crate) fn choose_successor(&self, round: Duration, now: Instant) {
        self.with_queue(|queue| {
            let lag = queue.shedding.lag;
            queue.shedding.successor = queue.order.pass_late(|budget| budget.is_too_late(round, lag, now));

            // Start measuring how long the runtime takes to wake the successor. Skip this if there
            // is none, because the next caller may arrive much later.
            queue.shedding.shed_at = queue.shedding.successor.is_some().then_some(now);
        });
    }

    /// Whether the most recently shed caller passed its turn to this one.
    pub(crate) fn is_successor(&self) -> bool {
        self.with_queue(|queue| queue.shedding.successor == Some(self.id))
    }
}
