//! Holds acquisitions and queries back until a quorum of nodes has capacity. Their timeouts and validities begin after that.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, Either, poll_immediate, select};
use tokio::sync::oneshot;

use super::{Dispatcher, State};
use crate::id::Instant;
use crate::protocol::{Budget, CROWD};

/// Capacity is kept this long for a woken caller. Its future may never be polled again.
const RESERVATION_TIME: Duration = Duration::from_millis(20);

/// Calls that have begun go first. The other kinds take turns, so that none starves another.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    /// The call has cost requests already, which its failure would waste.
    #[default]
    Begun,
    New,
    /// A waiter asks again.
    Refused,
    Query,
}

/// Dropping the sender sheds the caller.
type Caller = (Option<Budget>, oneshot::Sender<()>);

#[derive(Default)]
pub(super) struct Gate {
    /// Callers by rank and order of arrival.
    waiting: BTreeMap<(Rank, u64), Caller>,
    last_turn: Rank,
    /// The callers that were woken and have not sent their requests yet, with the time of that.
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

    fn take_next(&mut self) -> Option<((Rank, u64), Caller)> {
        let first = *self.waiting.first_key_value()?.0;
        let next_in_turn = self.waiting.range((self.last_turn, u64::MAX)..).next().map(|(key, _)| *key);
        let key = next_in_turn.filter(|_| first.0 != Rank::Begun).unwrap_or(first);
        self.waiting.remove_entry(&key)
    }
}

impl State {
    fn must_shed(&self, budget: Option<Budget>, now: Instant) -> bool {
        self.gate.waiting.len() >= CROWD && budget.is_some_and(|budget| self.flow.is_too_late(budget, now))
    }
}

/// A caller's place at the gate. Drop it when the requests are dispatched.
pub(crate) struct Reservation<'a> {
    dispatcher: &'a Dispatcher,
    key: (Rank, u64),
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut state = self.dispatcher.state();
        let waiter = state.gate.waiting.remove(&self.key);
        state.gate.woken.remove(&self.key.1);
        self.dispatcher.wake_task(state);
        drop(waiter);
        self.dispatcher.meters.unthrottled();
    }
}

impl Dispatcher {
    /// Whether a call may start without [`enter`](Self::enter).
    pub(crate) fn is_open(&self) -> bool {
        let (now, state) = (self.env.now(), self.state());
        state.gate.waiting.is_empty() && state.flow.room_for_calls(now) > state.gate.woken.len()
    }

    /// Waits for capacity. Returns `None` if too little of the budget is left by then, and many others wait.
    ///
    /// Cancel safe: a dropped future passes its capacity on.
    pub(crate) fn enter(
        self: &Arc<Self>,
        rank: Rank,
        budget: Option<Budget>,
    ) -> BoxFuture<'_, Option<Reservation<'_>>> {
        Box::pin(async move {
            self.meters.throttled();
            let reservation = {
                let gate = &mut self.state().gate;
                gate.arrivals += 1;
                Reservation { dispatcher: self, key: (rank, gate.arrivals) }
            };
            loop {
                let (sender, woken) = oneshot::channel();
                {
                    let mut state = self.state();
                    state.gate.waiting.insert(reservation.key, (budget, sender));
                    self.start_task(state);
                }
                woken.await.ok()?;
                let (now, state) = (self.env.now(), self.state());
                if state.must_shed(budget, now) {
                    return None;
                }
                // After a long delay, later callers may have taken the capacity. This one is the first again then.
                if state.gate.woken.contains_key(&reservation.key.1) || state.flow.room_for_calls(now) > 0 {
                    return Some(reservation);
                }
            }
        })
    }

    /// Runs a query when there is capacity, or in an outage. Its first poll must dispatch its requests.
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
        drop(reservation);
        query.await
    }

    pub(super) fn wake_callers(&self, now: Instant) {
        let (mut admitted, mut shed) = (Vec::new(), Vec::new());
        let mut state = self.state();
        while let Some(oldest) = state.gate.woken.first_entry()
            && now.saturating_since(*oldest.get()) >= RESERVATION_TIME
        {
            oldest.remove();
        }
        if !state.gate.waiting.is_empty() {
            state.gate.crowded_at = Some(now);
        }
        let capacity = state.flow.room_for_calls(now);
        while state.gate.woken.len() < capacity
            && let Some(((rank, id), (budget, sender))) = state.gate.take_next()
        {
            if state.must_shed(budget, now) {
                shed.push(sender);
            } else {
                if rank != Rank::Begun {
                    state.gate.last_turn = rank;
                }
                state.gate.woken.insert(id, now);
                admitted.push(sender);
            }
        }
        drop(state);
        for sender in admitted {
            // The send fails if the caller has gone.
            let _ = sender.send(());
        }
    }

    /// As [`Flow::is_too_late`](crate::protocol::Flow::is_too_late).
    pub(crate) fn is_too_late(&self, budget: Budget) -> bool {
        self.state().flow.is_too_late(budget, self.env.now())
    }

    /// Whether any caller has had to wait since then.
    pub(crate) fn was_crowded_since(&self, since: Instant) -> bool {
        self.state().gate.crowded_at >= Some(since)
    }

    pub(crate) fn limit_calls(&self, max: usize) {
        self.state().flow.max_calls = max;
    }

    #[cfg(feature = "testing")]
    pub(crate) fn arrivals(&self) -> u64 {
        self.state().gate.arrivals
    }
}
