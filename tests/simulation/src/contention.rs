//! Measures contended locks beside an ideal FIFO server. No fault is injected.

mod ideal;
mod measure;
mod memcached;
mod simulated;
pub mod workloads;

use std::time::Duration;

pub use measure::Clock;

/// Groups of callers that compete on three nodes.
#[derive(Debug, Clone)]
pub struct Workload {
    pub store: Store,
    pub round_trip: Duration,
    pub groups: Vec<Group>,
}

/// The store that the memory nodes imitate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Store {
    /// A wait queue and notifications.
    Redis,
    /// Notifications, and no wait queue.
    NoQueue,
    /// Neither of them. A grant and a release take two round trips each.
    Memcached,
}

/// Callers that behave alike.
#[derive(Debug, Clone, Copy)]
pub struct Group {
    pub kind: Kind,
    pub clients: u32,
    /// The tasks of each client.
    pub tasks: u32,
    pub hold: Duration,
    pub wait: Wait,
    /// Each task calls once in this period, at a random moment. With zero, it calls in a loop.
    pub period: Duration,
    /// Whether a task waits for its release, or only drops its guard.
    pub awaits_release: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Lock,
    Reader,
    Permits(u32),
    /// So many locks in one call of `acquire_all`.
    Names(u32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    Unlimited,
    AtMost(Duration),
    Retries(u32),
}

/// The results of one group.
#[derive(Debug, Clone, Copy, Default)]
pub struct Figures {
    pub turns: u32,
    pub failed: u32,
    /// Includes the calls that have failed, and those that still wait at the end.
    pub longest_wait: Duration,
    /// The requests to one node, with watches. Only a run on virtual time counts them.
    pub requests: u32,
}

impl Group {
    /// Tasks that call in a loop, and wait without a limit.
    pub fn new(kind: Kind, clients: u32, tasks: u32, hold: Duration) -> Self {
        Self {
            kind,
            clients,
            tasks,
            hold,
            wait: Wait::Unlimited,
            period: Duration::ZERO,
            awaits_release: true,
        }
    }

    /// The earliest start of a task's call, counted from the start of the run.
    fn start_of(&self, call: u32, random: u64) -> Duration {
        self.period * call + self.period * (random % 1_000) as u32 / 1_000
    }
}
