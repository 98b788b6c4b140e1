//! The events of a run: the acquires, holds and losses of locks, and the faults of the nodes, the
//! network and the clients.
//!
//! All times are of the machine's suspend-aware clock ([`redlock::Instant`]), which all processes
//! of one machine share.

mod event;
mod format;
mod journal;
mod omission;

use std::time::Duration;

pub use event::{ClientEvent, Event, FaultId, HoldId, IdleLock, IdleState, RunEvent, Target, Write};
pub use journal::{HistoryFile, Journal, Recorder, Sink};
pub use omission::{Omission, OmissionReason};

/// The name of the built-in clients' election. A term is recorded as a hold of this name.
pub const ELECTION: &str = "chaos-leader";

/// The prefix of the uncontested locks.
const OWN_LOCK_PREFIX: &str = "chaos-own-";

/// The name of a client's uncontested lock.
pub fn own_lock(client: usize) -> String {
    format!("{OWN_LOCK_PREFIX}{client}")
}

/// Whether a lock is uncontested.
pub fn is_own_lock(name: &str) -> bool {
    name.starts_with(OWN_LOCK_PREFIX)
}

/// A duration in the unit of the events' times.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Converts milliseconds to the unit of the events' times.
pub(crate) const fn from_millis(millis: u64) -> u64 {
    millis.saturating_mul(1_000_000)
}

/// The configuration and the events of one run.
#[derive(Debug, Clone, PartialEq)]
pub struct History {
    pub run: Run,
    /// The events, in the order of their times.
    pub events: Vec<Event>,
}

impl History {
    /// The times of the first event and of the end of the run.
    pub fn span(&self) -> (u64, u64) {
        let first = self.events.first().map_or(0, Event::at);
        let last = self.events.last().map_or(0, Event::at);
        let end = last.max(self.run.ended_at.unwrap_or(0));

        (first, end)
    }
}

/// The configuration of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct Run {
    pub command: String,
    /// The seed of all random choices.
    pub seed: u64,
    pub fleet: String,
    /// The server's program and version, as far as known.
    pub server: String,
    /// The names of the nodes, in their order.
    pub nodes: Vec<String>,
    /// Whether a restarted node is assumed to have lost its locks, and so is quarantined.
    pub restarts_forget: bool,
    pub clients: usize,
    /// The kinds of faults that could occur.
    pub faults: Vec<String>,
    /// The TTL of the locks, in milliseconds.
    pub ttl_millis: u64,
    /// The longest TTL in milliseconds, which is also the length of a quarantine.
    pub max_ttl_millis: u64,
    /// The resolution of the nodes' TTLs, in milliseconds.
    pub granularity_millis: u64,
    pub without: Vec<String>,
    pub workload: Workload,
    /// A run with fewer handovers under faults is inconclusive.
    pub min_handovers: usize,
    /// The time from the start to the signal that ended the run early, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interrupted_after_millis: Option<u64>,
    /// The end of the run, on the clock of the events. A wait for a hold that never comes leaves no
    /// event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<u64>,
    /// Whether SIGTERM or SIGHUP ended the run.
    pub is_terminated: bool,
    pub omissions: Vec<Omission>,
    /// The expected length of a run that leaves no fault out, in milliseconds.
    pub complete_length_millis: u64,
}

impl Run {
    /// The longest TTL that a correct key can have, in milliseconds.
    pub(crate) fn longest_key_ttl_millis(&self) -> u64 {
        let Workload::Program(program) = self.workload else { return self.max_ttl_millis };

        // A validity is a little below its TTL.
        let validity = program.max_validity_millis;
        self.max_ttl_millis.max(validity.saturating_add(validity / 10))
    }
}

/// The kind of clients in a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Workload {
    /// The tool's own workers, which use this library.
    #[default]
    BuiltIn,
    /// Copies of the user's program.
    Program(ProgramRun),
}

/// The observations of a program that are no events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct ProgramRun {
    /// The number of clients that connected to a node.
    pub connected: usize,
    /// The number of times that a copy exited with an error, apart from injected kills.
    pub failed_exits: usize,
    /// The code of one of those exits.
    pub failed_exit_code: Option<u8>,
    pub successful_exits: usize,
    /// Whether the run must show a majority that loses its data during a hold.
    pub wipes_majority: bool,
    /// The number of Redis commands since the first fault that may concern a lock, if they were
    /// counted.
    pub commands: Option<usize>,
    /// Whether a signal ended `--check`.
    pub is_check_interrupted: bool,
    /// Whether the program has sent `valid`.
    pub reports_validity: bool,
    /// The greatest value of `valid`.
    pub max_validity_millis: u64,
    /// Whether the run's TTL comes from `valid`, and not from the options.
    pub is_ttl_fitted: bool,
    /// The value of `--until-handovers`.
    pub until_handovers: Option<usize>,
    /// The longest wait for a hold after the faults, in milliseconds.
    pub recovery_timeout_millis: u64,
    /// Whether the nodes refused the lock throughout that wait.
    pub is_lock_stuck: bool,
    /// The period of `--once-per`, in milliseconds.
    pub once_per_millis: Option<u64>,
}
