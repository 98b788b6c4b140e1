//! The events of a history.

use serde::{Deserialize, Serialize};

/// An event of a client or of the tool, with its time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    Client {
        /// Nanoseconds of the machine's suspend-aware clock.
        at: u64,
        /// The number of the client, from 0.
        client: usize,
        what: ClientEvent,
    },
    Run {
        at: u64,
        what: RunEvent,
    },
}

impl Event {
    /// The time, in nanoseconds of the machine's suspend-aware clock.
    pub const fn at(&self) -> u64 {
        match self {
            Self::Client { at, .. } | Self::Run { at, .. } => *at,
        }
    }
}

/// Identifies an acquisition. Each process counts from 0.
pub type HoldId = u64;

pub type FaultId = u64;

/// An event of a client. A client that was killed and started again is the same client with another
/// process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientEvent {
    Started {
        pid: u32,
    },
    Wants {
        hold: HoldId,
        name: String,
        /// Whether it wants the lock as a reader.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        shared: bool,
    },
    /// The acquire failed.
    GaveUp {
        hold: HoldId,
        /// The error, or `dropped` after a timeout.
        why: String,
    },
    /// The client certainly holds the lock at the event's time.
    Acquired {
        hold: HoldId,
        token: Option<u64>,
        /// The end of the validity, on the clock of `at`.
        valid_until: u64,
    },
    /// The client certainly still holds the lock at the event's time.
    Holds {
        hold: HoldId,
        /// The current end of the validity.
        valid_until: u64,
    },
    /// `lost()` resolved.
    Lost {
        hold: HoldId,
        why: String,
        /// The last end of the validity that the library reported.
        valid_until: u64,
    },
    /// A leader still works at the event's time, although it can see that its term is over.
    Works {
        hold: HoldId,
    },
    /// A program worked from then until the event's time, after its validity or after a pause.
    LateWork {
        hold: HoldId,
        from: u64,
    },
    /// A program reported its hold from then until the event's time, too long after a pause or an
    /// expiry to be excused.
    StillHolds {
        hold: HoldId,
        from: u64,
        /// Whether the validity that the program had reported was over.
        is_expired: bool,
    },
    /// The tool withheld an `ok` from then until the event's time, which extended the hold.
    Delayed {
        hold: HoldId,
        from: u64,
    },
    /// The release begins, which ends the hold.
    Releases {
        hold: HoldId,
    },
    Released {
        hold: HoldId,
        outcome: String,
    },
    /// The client added an element to the shared sets: read, sleep, write.
    Added {
        hold: HoldId,
        /// The element, unique in the run.
        element: String,
        /// The result of the write to the fenced set.
        fenced: Write,
        /// The result of the write to the unfenced set.
        unfenced: Write,
    },
    /// The client got no CPU time from then to the event's time.
    Starved {
        from: u64,
    },
    /// The process exits normally, and holds nothing.
    Ended,
    /// A program extended or overwrote the key of another client during its hold.
    ForeignRenewal {
        hold: HoldId,
    },
    /// The renewals of a program kept raising the TTL of its key, up to this many nanoseconds.
    TtlGrew {
        hold: HoldId,
        ttl: u64,
    },
    /// A program reported its hold for so long that waits for a CPU excuse nothing up to the
    /// event's time.
    KeptReporting {
        hold: HoldId,
    },
}

impl ClientEvent {
    /// The hold that the event belongs to. `None` for an event of the whole process.
    pub const fn hold(&self) -> Option<HoldId> {
        match self {
            Self::Started { .. } | Self::Starved { .. } | Self::Ended => None,
            Self::Wants { hold, .. }
            | Self::GaveUp { hold, .. }
            | Self::Acquired { hold, .. }
            | Self::Holds { hold, .. }
            | Self::Lost { hold, .. }
            | Self::Works { hold }
            | Self::LateWork { hold, .. }
            | Self::StillHolds { hold, .. }
            | Self::Delayed { hold, .. }
            | Self::ForeignRenewal { hold }
            | Self::TtlGrew { hold, .. }
            | Self::KeptReporting { hold }
            | Self::Releases { hold }
            | Self::Released { hold, .. }
            | Self::Added { hold, .. } => Some(*hold),
        }
    }
}

/// The outcome of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Write {
    Done,
    /// Refused for its fencing token.
    Refused,
    NotTried,
}

/// The target of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// A node, by its number from 0.
    Node(usize),
    /// A client, by its number from 0.
    Client(usize),
    /// The proxy between a client and a node.
    Way { client: usize, node: usize },
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Node(node) => write!(f, "node {node}"),
            Self::Client(client) => write!(f, "client {client}"),
            Self::Way { client, node } => write!(f, "client {client} to node {node}"),
        }
    }
}

/// An event of the tool itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunEvent {
    Fault {
        id: FaultId,
        /// The kind, as `--faults` names it.
        kind: String,
        target: Target,
        /// A description, such as `clock 3 s forward`.
        detail: String,
    },
    /// The fault was repaired. An instant fault has no such event.
    Healed { id: FaultId },
    /// The fault was seen to reach a program.
    TookEffect { id: FaultId },
    /// The client kept working although this fault had paused or killed its processes.
    Evaded { id: FaultId, client: usize },
    /// A fault could not be injected or repaired.
    Failed { id: FaultId, why: String },
    /// The proxies of the built-in clients got no CPU time from then to the event's time.
    ProxiesStarved { from: u64 },
    /// All faults have ended. Each client must now acquire every lock.
    #[serde(rename = "calm")]
    FaultsRepaired,
    /// The wait for a lock has timed out. It began at `since`, when the faults ended.
    LockIdle { lock: IdleLock, since: u64 },
    /// The elements that the shared sets have in the end.
    Sets {
        /// The elements of the sets that check fencing tokens.
        fenced: Vec<String>,
        unfenced: Vec<String>,
    },
    /// The command of `--check` has exited. `output` has its last lines.
    Checked { code: i32, output: String },
    /// A key of a lock that was still on a node when all clients had ended.
    LeftKey { node: usize, key: String },
}

/// A lock that a program acquired repeatedly, but never after the faults.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleLock {
    pub name: String,
    pub holds: usize,
    pub state: IdleState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IdleState {
    /// Clients keep requesting the lock, and its key prevents a majority.
    Blocked,
    /// The lock is blocked by a key that outlasts the longest TTL. An overloaded machine cannot
    /// explain that.
    Stuck,
    /// The program may no longer need the lock.
    Unexplained,
}
