//! Counts the round trips that follow each other, without a clock.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::{Message, Network, Stage};

/// The longest chain of RESP commands in a network, each of which was sent after the reply to the
/// one before. It spans all clients and nodes.
///
/// The proxies need a delay in which a client can send a whole pipeline. A longer stall splits the
/// pipeline, which raises the count. Other time that a client or a server takes does not count.
#[derive(Debug)]
pub struct RoundTrips(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// The latest round trip whose reply has reached a client.
    completed: u32,
    /// For each connection, the round trip of each command that lacks its reply.
    open: HashMap<u64, VecDeque<u32>>,
    last_message: Instant,
}

impl State {
    fn record(&mut self, message: &Message) {
        self.last_message = Instant::now();

        let open = self.open.entry(message.connection).or_default();
        match (&message.reply, message.stage) {
            (None, Stage::Received) => open.push_back(self.completed + 1),
            (Some(_), Stage::Forwarded) => self.completed = self.completed.max(open.pop_front().unwrap_or(0)),
            _ => {}
        }
    }
}

impl RoundTrips {
    /// Begins to count. Call it before any client connects.
    pub fn of(network: &Network) -> Self {
        let state = State { completed: 0, open: HashMap::new(), last_message: Instant::now() };
        let state = Arc::new(Mutex::new(state));

        let observed = Self(Arc::clone(&state));
        network.observe(move |message| {
            observed.state().record(message);
            None
        });
        Self(state)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts from zero again. Commands that were sent earlier do not count.
    pub fn reset(&self) {
        let mut state = self.state();
        state.completed = 0;
        state.open.values_mut().flatten().for_each(|round_trip| *round_trip = 0);
    }

    /// The number of round trips that have been completed.
    pub fn count(&self) -> u32 {
        self.state().completed
    }

    /// The time since a proxy last received or forwarded a command or a reply.
    pub fn quiet_for(&self) -> Duration {
        self.state().last_message.elapsed()
    }
}
