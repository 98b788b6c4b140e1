//! Measures contended locks beside an ideal FIFO server. No fault is injected.

mod ideal;
mod label;
mod lag;
mod measure;
mod memcached;
mod testbed;
mod unwatchable;
pub mod workloads;

use std::time::Duration;

/// Groups of callers that compete on three nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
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
    /// A wait queue, and no notifications.
    NoNotifications,
    /// Neither of them. A grant and a release take two round trips each.
    Memcached,
}

/// Callers that behave alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Group {
    pub kind: Kind,
    pub clients: u32,
    /// The tasks of each client.
    pub tasks: u32,
    pub hold: Duration,
    pub wait: Wait,
    /// Each task calls once in this period, at a random moment. With zero, it calls in a loop.
    pub period: Duration,
    /// The most calls of each task.
    pub calls: u32,
    /// Whether a task waits for its release, or only drops its guard.
    pub awaits_release: bool,
    /// Whether each call has a new client, as each `redlock run` does.
    pub has_new_clients: bool,
    /// The time from the wake-up of a task to its next poll.
    pub lag: Duration,
    /// The clients' `acquireInterval`, unless it is the default.
    pub acquire_interval: Option<Duration>,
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
    /// Single attempts until one succeeds, with random pauses of at most this time. Other libraries
    /// wait like that.
    Polls(Duration),
}

/// The results of one group.
#[derive(Debug, Clone, Copy, Default)]
pub struct Figures {
    pub turns: u32,
    pub failed: u32,
    /// Includes the calls that have failed, and those that still wait at the end.
    pub longest_wait: Duration,
    /// The requests to one node, and its notifications.
    pub messages: u32,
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
            calls: u32::MAX,
            awaits_release: true,
            has_new_clients: false,
            lag: Duration::ZERO,
            acquire_interval: None,
        }
    }

    /// Makes so many calls a second in all, at random moments.
    pub fn rate(self, calls: u32) -> Self {
        Self { period: Duration::from_secs(1) * self.clients * self.tasks / calls, ..self }
    }

    pub fn wait_at_most(self, limit: Duration) -> Self {
        Self { wait: Wait::AtMost(limit), ..self }
    }

    pub fn retries(self, retries: u32) -> Self {
        Self { wait: Wait::Retries(retries), ..self }
    }

    pub fn new_clients(self) -> Self {
        Self { has_new_clients: true, ..self }
    }

    pub fn lag(self, lag: Duration) -> Self {
        Self { lag, ..self }
    }

    /// The earliest start of a task's call, counted from the start of the run.
    fn start_of(&self, call: u32, random: u64) -> Duration {
        self.period * call + part_of(self.period, random)
    }
}

/// A random time below `whole`.
fn part_of(whole: Duration, random: u64) -> Duration {
    whole * (random % 1_000) as u32 / 1_000
}
