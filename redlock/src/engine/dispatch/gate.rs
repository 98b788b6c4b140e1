//! Holds acquisitions and queries back until a quorum of nodes has capacity. This wait does not
//! count towards a request's timeout or a lock's validity.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, poll_immediate, select};
use tokio::sync::oneshot;

use super::{Dispatcher, State};
use crate::id::Instant;
use crate::protocol::{Budget, MIN_WAITERS_TO_SHED};

/// How long capacity stays reserved for a woken caller. It needs a limit because the caller's
/// future may never be polled again.
const RESERVATION_TIME: Duration = Duration::from_millis(20);

/// A caller's priority while it waits for capacity. Calls that are already under way go first, and
/// the other kinds take turns so that none starves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// The call has already sent requests, which would be wasted if it failed.
    #[default]
    Begun,
    /// The call is acquiring its first lock, and has not yet lost a round to another caller.
    New,
    /// A waiter tries again after a refusal.
    Refused,
    /// A call that only reads.
    Query,
}

/// A waiting caller's time budget, and the sender that wakes it. Dropping the sender without
/// sending turns the caller away.
type Caller = (Option<Budget>, oneshot::Sender<()>);

/// The queue of the callers that wait for capacity.
#[derive(Default)]
pub(super) struct Gate {
    /// Callers by rank and order of arrival.
    waiting: BTreeMap<(Rank, u64), Caller>,
    /// The rank that was served last, apart from [`Rank::Begun`].
    last_turn: Rank,
    /// The callers that were woken and have not sent their requests yet, with the time when each
    /// was woken.
    woken: BTreeMap<u64, Instant>,
    /// The number of callers that ever had to wait.
    arrivals: u64,
    /// The latest time at which a caller was waiting.
    crowded_at: Option<Instant>,
}

impl Gate {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.woken.is_empty()
    }

    /// Removes and returns the caller to serve next. [`Rank::Begun`] always goes first. The other
    /// ranks take turns, and callers of the same rank are served in order of arrival.
    fn take_next(&mut self) -> Option<((Rank, u64), Caller)> {
        let (&(first_rank, _), _) = self.waiting.first_key_value()?;
        if first_rank == Rank::Begun {
            return self.waiting.pop_first();
        }

        // `u64::MAX` skips every caller of the rank that was served last. After the last rank, wrap
        // around to the first.
        let mut later_ranks = self.waiting.range((self.last_turn, u64::MAX)..);
        match later_ranks.next() {
            Some((&key, _)) => self.waiting.remove_entry(&key),
            None => self.waiting.pop_first(),
        }
    }

    /// Frees the capacity that woken callers have not used in time.
    fn expire_reservations(&mut self, now: Instant) {
        while let Some(oldest) = self.woken.first_entry()
            && now.saturating_since(*oldest.get()) >= RESERVATION_TIME
        {
            oldest.remove();
        }
    }
}

impl State {
    /// Whether a caller is turned away: many others wait, and it has too little time left to use
    /// the capacity.
    fn must_shed(&self, budget: Option<Budget>, now: Instant) -> bool {
        self.gate.waiting.len() >= MIN_WAITERS_TO_SHED
            && budget.is_some_and(|budget| self.flow.is_too_late(budget, now))
    }
}

/// A caller's place at the gate. Drop it when the requests are dispatched.
pub(crate) struct Reservation<'a> {
    dispatcher: &'a Dispatcher,
    key: (Rank, u64),
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let (_, arrival) = self.key;
        let mut state = self.dispatcher.state();
        let waiter = state.gate.waiting.remove(&self.key);
        state.gate.woken.remove(&arrival);
        self.dispatcher.wake_task(state);

        // Dropping the sender can run a waker, so the mutex is released first.
        drop(waiter);
        self.dispatcher.meters.unthrottled();
    }
}

impl Dispatcher {
    /// Whether a call may start without [`enter`](Self::enter).
    pub(crate) fn is_open(&self) -> bool {
        let now = self.env.now();
        let state = self.state();

        // Each woken caller has reserved capacity for one call, so a new call needs capacity beyond
        // that.
        state.gate.waiting.is_empty() && state.flow.has_capacity_beyond(state.gate.woken.len(), now)
    }

    /// Waits for capacity. Returns `None` if the caller is turned away, which happens if many
    /// others are waiting and too little of its time `budget` is left when its turn comes.
    ///
    /// Cancel safe: a dropped future passes its capacity on.
    pub(crate) fn enter(
        self: &Arc<Self>,
        rank: Rank,
        budget: Option<Budget>,
    ) -> BoxFuture<'_, Option<Reservation<'_>>> {
        Box::pin(async move {
            self.meters.throttled();
            let arrival = self.count_arrival();
            let reservation = Reservation { dispatcher: self, key: (rank, arrival) };

            loop {
                let (sender, woken) = oneshot::channel();
                self.add_caller(reservation.key, (budget, sender));
                // An error means that the background task has shed this caller.
                woken.await.ok()?;

                let now = self.env.now();
                let state = self.state();
                if state.must_shed(budget, now) {
                    return None;
                }

                // If this task was slow to run, its reservation may have expired and later callers
                // may have taken the capacity. In that case, queue again at the original position.
                let is_reserved = state.gate.woken.contains_key(&arrival);
                if is_reserved || state.flow.capacity_for_calls(now) > 0 {
                    return Some(reservation);
                }
            }
        })
    }

    /// Returns a new caller's number in the order of arrival.
    fn count_arrival(&self) -> u64 {
        let mut state = self.state();
        state.gate.arrivals += 1;
        state.gate.arrivals
    }

    /// Queues a caller for the background task.
    fn add_caller(self: &Arc<Self>, key: (Rank, u64), caller: Caller) {
        let mut state = self.state();
        state.gate.waiting.insert(key, caller);
        self.start_task(state);
    }

    /// Waits until there is capacity or an outage is detected, and then runs `query`. The query
    /// must dispatch its requests when it is first polled, because the capacity is only reserved
    /// until then.
    pub(crate) async fn when_open<T>(self: &Arc<Self>, rank: Rank, query: impl Future<Output = T>) -> T {
        let mut reservation = None;
        if !self.is_open()
            && let Either::Left((entered, _)) =
                select(pin!(self.enter(rank, None)), pin!(self.outage.notified())).await
        {
            reservation = entered;
        }

        let mut query = pin!(query);
        if let Some(output) = poll_immediate(&mut query).await {
            return output;
        }

        // The requests now count as in flight, so the reservation is no longer needed.
        drop(reservation);
        query.await
    }

    /// Wakes as many callers as the nodes have capacity for, and sheds those whose turn comes too
    /// late.
    pub(super) fn wake_callers(&self, now: Instant) {
        // Collect the senders, and only use or drop them after releasing the mutex, because either
        // runs a waker.
        let mut admitted = Vec::new();
        let mut shed = Vec::new();

        let mut state = self.state();
        state.gate.expire_reservations(now);
        if !state.gate.waiting.is_empty() {
            state.gate.crowded_at = Some(now);
        }

        let capacity = state.flow.capacity_for_calls(now);
        while state.gate.woken.len() < capacity {
            let Some(((rank, arrival), (budget, sender))) = state.gate.take_next() else { break };
            if state.must_shed(budget, now) {
                shed.push(sender);
                continue;
            }

            if rank != Rank::Begun {
                state.gate.last_turn = rank;
            }
            state.gate.woken.insert(arrival, now);
            admitted.push(sender);
        }
        drop(state);

        for sender in admitted {
            // The send fails if the caller was cancelled.
            let _ = sender.send(());
        }
    }

    /// The time in which the fastest quorum typically replies. Zero in an outage.
    pub(crate) fn typical_round(&self) -> Duration {
        self.state().flow.typical_round()
    }

    /// Whether any caller was waiting for capacity at or after `since`.
    pub(crate) fn was_crowded_since(&self, since: Instant) -> bool {
        self.state().gate.crowded_at >= Some(since)
    }

    /// Limits the concurrent calls, whatever capacity the nodes have.
    pub(crate) fn limit_calls(&self, max: usize) {
        self.state().flow.max_calls = max;
    }

    #[cfg(feature = "testing")]
    pub(crate) fn arrivals(&self) -> u64 {
        self.state().gate.arrivals
    }
}
