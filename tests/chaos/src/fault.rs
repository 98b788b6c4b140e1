//! The kinds of faults, their schedule and their injection.

mod aim;
mod checklist;
mod classify;
mod coverage;
mod cut_off;
mod draw;
mod effects;
mod executor;
mod grants;
mod injection;
mod limits;
mod play;
mod possible;
mod refusals;
mod schedule;
pub(crate) mod sizing;
mod span;
mod steps;
mod stop;
mod trial;

pub use aim::Holder;
pub(crate) use checklist::{Checklist, Course, Monitor, expected_length};
pub(crate) use coverage::omissions;
pub(crate) use grants::Grants;
pub(crate) use injection::CUT_OFF;
pub use injection::{
    ClientControl, Figures, HoldChange, HoldWatcher, Injection, Injector, LineWatcher, Prolongation,
    ReportLine,
};
pub(crate) use play::Player;
pub use play::{Progress, play};
pub use possible::{check, possible};
pub(crate) use refusals::Refusals;
pub use schedule::{Plan, Scope, Store, left_out, schedule};

use std::fmt;
use std::str::FromStr;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A kind of fault, as `--faults` names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FaultKind {
    /// Node: SIGKILL, and started again a while later with its files.
    Kill,
    /// Node: SIGKILL, and started again without any files.
    Amnesia,
    /// Node: a power loss, and a restart without the latest writes.
    Power,
    /// Node: SIGSTOP for a while.
    Pause,
    /// Node: FLUSHALL.
    Flush,
    /// Node: a lagging replica takes its place.
    Promote,
    /// Node: the sentinels promote a replica, while the old master still accepts writes.
    Switchover,
    /// Nodes: some are down for long, and another one is restarted meanwhile.
    Outage,
    /// Node: a replica follows it for a while.
    Replica,
    /// Nodes: all data of each is fetched, as for a backup.
    Backup,
    /// Node: its memory is full, and it refuses writes for a while.
    Full,
    /// Node: its wall clock jumps forward or back, by milliseconds to minutes, and is corrected
    /// later.
    Clock,
    /// Node: its wall clock slews for a while, as fast as chrony may (8 %).
    Slew,
    /// Network: nothing passes in one direction or both, for a while. Some partitions are splits,
    /// in which one client reaches a minority of the nodes, and the other clients reach the rest.
    Partition,
    /// Network: the request arrives, its reply does not.
    ReplyLost,
    /// Network: messages are late for a while.
    Delay,
    /// Network: the connection is reset.
    Reset,
    /// Client: SIGKILL, and another process in its place.
    ClientKill,
    /// Client: SIGSTOP for a while, often beyond its locks' validity.
    ClientPause,
    /// Client: SIGSTOP between two commands, until the next holder has the lock.
    Stall,
    /// Client: the replies that grant its lock arrive after the TTL.
    LateGrant,
    /// Client: its release arrives when the next holder has the lock.
    LateRelease,
    /// Client: SIGTERM for its main process, SIGKILL after a grace period, and another process in
    /// its place.
    ClientStop,
}

impl FaultKind {
    pub const ALL: [Self; 23] = [
        Self::Kill,
        Self::Amnesia,
        Self::Power,
        Self::Pause,
        Self::Flush,
        Self::Promote,
        Self::Switchover,
        Self::Outage,
        Self::Replica,
        Self::Backup,
        Self::Full,
        Self::Clock,
        Self::Slew,
        Self::Partition,
        Self::ReplyLost,
        Self::Delay,
        Self::Reset,
        Self::ClientKill,
        Self::ClientPause,
        Self::Stall,
        Self::LateGrant,
        Self::LateRelease,
        Self::ClientStop,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Amnesia => "amnesia",
            Self::Power => "power",
            Self::Pause => "pause",
            Self::Flush => "flush",
            Self::Promote => "promote",
            Self::Switchover => "switchover",
            Self::Outage => "outage",
            Self::Replica => "replica",
            Self::Backup => "backup",
            Self::Full => "full",
            Self::Clock => "clock",
            Self::Slew => "slew",
            Self::Partition => "partition",
            Self::ReplyLost => "reply-lost",
            Self::Delay => "delay",
            Self::Reset => "reset",
            Self::ClientKill => "client-kill",
            Self::ClientPause => "client-pause",
            Self::Stall => "stall",
            Self::LateGrant => "late-grant",
            Self::LateRelease => "late-release",
            Self::ClientStop => "client-stop",
        }
    }

    /// Whether the fault lasts until its repair.
    pub const fn lasts(self) -> bool {
        !matches!(
            self,
            Self::Power
                | Self::Flush
                | Self::Promote
                | Self::Switchover
                | Self::Backup
                | Self::Reset
                | Self::ClientKill
        )
    }

    /// Whether a node loses writes that it has acknowledged.
    pub const fn loses_data(self) -> bool {
        matches!(self, Self::Amnesia | Self::Power | Self::Flush | Self::Promote)
    }

    /// Whether clients must assume a loss of data. They cannot tell a clean restart from another
    /// one.
    pub const fn may_lose_data(self) -> bool {
        self.loses_data() || matches!(self, Self::Kill | Self::Outage | Self::Switchover)
    }

    /// Whether it waits for a client to reach a step of its locking. That needs Redis and a
    /// program.
    pub const fn waits_for_step(self) -> bool {
        matches!(self, Self::Stall | Self::LateGrant | Self::LateRelease)
    }

    /// Whether the built-in clients cannot have this fault.
    pub const fn needs_program(self) -> bool {
        self.waits_for_step() || matches!(self, Self::ClientStop)
    }

    /// Whether the processes of a client do not run.
    pub const fn pauses_client(self) -> bool {
        matches!(self, Self::ClientPause | Self::Stall)
    }

    /// Whether it pauses, stops or kills the processes of a client.
    pub const fn signals_client(self) -> bool {
        self.pauses_client() || matches!(self, Self::ClientKill | Self::ClientStop)
    }

    pub const fn moves_clock(self) -> bool {
        matches!(self, Self::Clock | Self::Slew)
    }

    /// Whether the node keeps its data, replies and accepts writes.
    pub const fn is_harmless(self) -> bool {
        matches!(self, Self::Replica | Self::Backup)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            format!("there is no fault `{text}`; expected one of {names}")
        })
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
