//! Bounds the rounds of acquire that a `Locks` has in flight. Excess callers wait here, in order. Renewals and
//! releases do not, so they find a short queue on the nodes.
//!
//! A round counts until a quorum has voted, or no longer can. So a hung minority uses up nothing. The reply ends it,
//! not the caller, which may be blocked or gone.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::engine::report::NodeReport;
use crate::env::{Env, lock};
use crate::id::Instant;
use crate::protocol::{CROWD, Quorum, RoundLimit, RoundSample, Vote};
use crate::telemetry::Meters;

/// Room is kept for a woken caller for one to two of these. Its future may never be polled again.
const RESERVATION: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Throttle {
    env: Arc<dyn Env>,
    meters: Meters,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    limit: RoundLimit,
    in_flight: usize,
    /// Callers by their order of arrival.
    waiting: BTreeMap<u64, Waiter>,
    /// The callers that were woken and have not run yet, with the time of that.
    woken: BTreeMap<u64, Instant>,
    /// The number of callers that ever had to wait.
    arrivals: u64,
    /// Whether the task runs that ends reservations.
    has_timer: bool,
    /// The latest time at which a quorum has voted.
    voted_at: Instant,
    /// The replies of a round since then that found too few nodes.
    outage: Option<Vec<NodeReport>>,
}

#[derive(Debug)]
struct Waiter {
    /// The start and the deadline of the acquisition.
    times: Option<(Instant, Instant)>,
    sender: oneshot::Sender<Wakeup>,
}

#[derive(Debug, PartialEq, Eq)]
enum Wakeup {
    Room,
    TooLate,
}

impl State {
    fn has_room(&self) -> bool {
        self.in_flight + self.woken.len() < self.limit.get()
    }

    fn is_too_late(&self, times: Option<(Instant, Instant)>, now: Instant) -> bool {
        self.waiting.len() >= CROWD
            && times.is_some_and(|(started, deadline)| self.limit.is_too_late(started, deadline, now))
    }
}

impl Throttle {
    pub(crate) fn new(env: Arc<dyn Env>, meters: Meters, limit: RoundLimit) -> Arc<Self> {
        let state = Mutex::new(State {
            limit,
            in_flight: 0,
            waiting: BTreeMap::new(),
            woken: BTreeMap::new(),
            arrivals: 0,
            has_timer: false,
            voted_at: Instant::default(),
            outage: None,
        });
        Arc::new(Self { env, meters, state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Takes room for a round if there is some, and nobody waits.
    pub(crate) fn try_enter(self: &Arc<Self>) -> Option<RoundPermit> {
        let mut state = self.state();
        (state.waiting.is_empty() && state.has_room()).then(|| self.permit(&mut state))
    }

    fn permit(self: &Arc<Self>, state: &mut State) -> RoundPermit {
        state.in_flight += 1;
        RoundPermit { throttle: Some(Arc::clone(self)), votes: 0, failures: 0 }
    }

    /// Waits for room. Returns `None` if the deadline in `times` is too close by then, and many others wait.
    ///
    /// Cancel safe: a dropped future leaves the line, and passes its room on.
    pub(crate) async fn enter(self: &Arc<Self>, times: Option<(Instant, Instant)>) -> Option<RoundPermit> {
        let place = Place::new(self);
        loop {
            let (sender, receiver) = oneshot::channel();
            {
                let mut state = self.state();
                state.woken.remove(&place.id);
                state.waiting.insert(place.id, Waiter { times, sender });
                let starts_timer = !std::mem::replace(&mut state.has_timer, true);
                self.wake(state);
                if starts_timer {
                    self.env.spawn(Box::pin(Arc::clone(self).end_reservations()));
                }
            }
            if receiver.await != Ok(Wakeup::Room) {
                return None;
            }
            let mut state = self.state();
            if state.is_too_late(times, self.env.now()) {
                return None;
            }
            // After a long delay, later callers may have taken the room. This one is the first again then.
            if state.in_flight < state.limit.get() {
                state.woken.remove(&place.id);
                return Some(self.permit(&mut state));
            }
        }
    }

    /// Releases the mutex, and wakes the callers for which there is room.
    fn wake(&self, mut state: MutexGuard<'_, State>) {
        if state.waiting.is_empty() {
            return;
        }
        let now = self.env.now();
        let mut wakeups = Vec::new();
        while state.has_room()
            && let Some((id, Waiter { times, sender })) = state.waiting.pop_first()
        {
            if state.is_too_late(times, now) {
                wakeups.push((sender, Wakeup::TooLate));
            } else {
                state.woken.insert(id, now);
                wakeups.push((sender, Wakeup::Room));
            }
        }
        drop(state);
        // The send fails if the caller has gone.
        wakeups.into_iter().for_each(|(sender, wakeup)| drop(sender.send(wakeup)));
    }

    /// Passes on the room of callers that do not run, for as long as anybody waits.
    async fn end_reservations(self: Arc<Self>) {
        loop {
            let since = self.env.now();
            self.env.sleep_until(since.saturating_add(RESERVATION)).await;
            let mut state = self.state();
            state.woken.retain(|_, woken_at| *woken_at > since);
            if state.waiting.is_empty() {
                state.has_timer = false;
                return;
            }
            self.wake(state);
        }
    }

    /// As [`RoundLimit::is_too_late`].
    pub(crate) fn is_too_late(&self, started: Instant, deadline: Instant, now: Instant) -> bool {
        self.state().limit.is_too_late(started, deadline, now)
    }

    /// Records a round that found too few nodes. Callers that get no room report it.
    pub(crate) fn note_outage(&self, sent: Instant, nodes: &[NodeReport]) {
        let mut state = self.state();
        if state.voted_at <= sent && !state.waiting.is_empty() {
            state.outage = Some(nodes.to_vec());
        }
    }

    pub(crate) fn outage(&self) -> Option<Vec<NodeReport>> {
        self.state().outage.clone()
    }

    /// Whether a quorum has voted since then, and no later round has found an outage.
    pub(crate) fn has_quorum_since(&self, since: Instant) -> bool {
        let state = self.state();
        state.voted_at > since && state.outage.is_none()
    }

    #[cfg(feature = "testing")]
    pub(crate) fn arrivals(&self) -> u64 {
        self.state().arrivals
    }
}

/// Drop guard: leaves the line.
struct Place<'a> {
    throttle: &'a Throttle,
    id: u64,
}

impl<'a> Place<'a> {
    fn new(throttle: &'a Throttle) -> Self {
        throttle.meters.throttled();
        let mut state = throttle.state();
        state.arrivals += 1;
        Self { throttle, id: state.arrivals }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut state = self.throttle.state();
        let waiter = state.waiting.remove(&self.id);
        state.woken.remove(&self.id);
        self.throttle.wake(state);
        drop(waiter);
        self.throttle.meters.unthrottled();
    }
}

/// The room of one round. Dropping it frees the room.
#[derive(Debug)]
pub(crate) struct RoundPermit {
    /// `None` once the room is free.
    throttle: Option<Arc<Throttle>>,
    votes: u8,
    failures: u8,
}

impl RoundPermit {
    /// Counts the reply of a node. Returns whether the round is no longer in flight.
    pub(crate) fn count(&mut self, vote: Vote, quorum: Quorum) -> bool {
        let count = if vote == Vote::Unknown { &mut self.failures } else { &mut self.votes };
        *count = count.saturating_add(1);
        usize::from(self.votes) >= quorum.size() || quorum.blocked_by(self.failures.into())
    }

    /// Frees the room, and adapts the limit to the duration of the round.
    pub(crate) fn end(mut self, sent: Instant, node_timeout: Duration, quorum: Quorum) {
        let Some(throttle) = self.throttle.take() else { return };
        let (ended, has_quorum) = (throttle.env.now(), usize::from(self.votes) >= quorum.size());
        let mut state = throttle.state();
        let (in_flight, is_full) = (state.in_flight, !state.waiting.is_empty());
        state.limit.on_round(&RoundSample { sent, ended, node_timeout, has_quorum, in_flight, is_full });
        state.in_flight -= 1;
        if has_quorum {
            (state.voted_at, state.outage) = (ended, None);
        }
        throttle.wake(state);
    }
}

impl Drop for RoundPermit {
    fn drop(&mut self) {
        if let Some(throttle) = self.throttle.take() {
            let mut state = throttle.state();
            state.in_flight -= 1;
            throttle.wake(state);
        }
    }
}
