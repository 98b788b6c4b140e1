//! The events of a run, as invariants and situations see them.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use redlock::node::{Inspection, LockMode, Mark, NodeError, NodeSetConfig, Reply};
use redlock::testing::faulty::Op;
use redlock::{Instant, LockName, LostReason, NodeSetError, OwnerToken, Ttl};

use super::call::CallResult;
use super::operators::{Advice, Step};
use super::sets::{Change, List};
use super::spy::Group;

/// Something that happened now.
#[derive(Debug)]
pub(crate) enum Event<'a> {
    Began {
        call: usize,
    },
    /// The caller stops polling the call for this time.
    Stalled {
        call: usize,
        time: Duration,
    },
    Ended {
        call: usize,
        result: &'a CallResult,
    },
    /// A process sends an acquire, an extend, a raise or a revocation (`Op::Mark`).
    Asked(&'a Asked),
    /// A process asks a node to change its marker.
    Marking {
        process: usize,
        node: usize,
    },
    /// A client has a reply to a request that is still awaited.
    Heard(&'a Asked, &'a Result<Reply, NodeError>),
    /// A node has run an acquire, an extend or a raise.
    Ran(&'a Ran),
    Released {
        node: usize,
        name: &'a LockName,
        owner: OwnerToken,
        was_held: bool,
    },
    /// A node has changed its marker, or refused to.
    Marked {
        node: usize,
        mark: Mark,
        config: NodeSetConfig,
        was_admitted: bool,
        is_admitted: bool,
    },
    /// A node was asked to change its roster, and now has this one.
    RosterWritten {
        node: usize,
        roster: &'a [u8],
    },
    Forgot {
        node: usize,
    },
    /// An operator has deleted a name on a node.
    Deleted {
        node: usize,
        name: &'a LockName,
    },
    /// A lock was handed to its caller: the number of the hold.
    Acquired {
        hold: usize,
    },
    /// A holder has begun its release. It holds nothing from now on, even if the release fails.
    LetGo {
        hold: usize,
    },
    /// A holder is about to call `let_expire`.
    LeftToExpire {
        hold: usize,
    },
    /// A holder has passed a token to work that nobody can cancel. It lets go when that work ends.
    TookToken {
        hold: usize,
    },
    /// A holder begins a step of this length, which its remaining validity covers.
    Step {
        hold: usize,
        length: Duration,
    },
    /// A holder is about to call `long_step`. Even a refused one can prolong keys and validity.
    LongStepAsked {
        hold: usize,
    },
    /// `step` or `long_step` has let a holder begin work with this stated time.
    StepBegan {
        hold: usize,
        longest: Duration,
        is_long: bool,
    },
    StepDone {
        hold: usize,
    },
    /// A step is about to be dropped. Its last request can land within `longest`.
    StepAbandoned {
        hold: usize,
        longest: Duration,
    },
    /// The work is about to ask whether it must stop, and wants this much time for its clean-up.
    Watches {
        hold: usize,
        clean_up: Duration,
    },
    /// The library is about to poll the work of a `run`.
    Polled {
        hold: usize,
    },
    /// The library drops unfinished work, for whatever reason.
    Cancelled {
        hold: usize,
    },
    /// The library is about to drop the future of the work, which has returned or not.
    WorkEnds {
        hold: usize,
    },
    /// The library drops unfinished work because of a loss, a lack of validity or a stall.
    CutShort {
        hold: usize,
    },
    /// The release of a lock that seemed valid has reported a loss.
    FoundLost {
        hold: usize,
    },
    /// The library refuses a step.
    StepRefused {
        hold: usize,
    },
    /// The work returns an error to `keep_running`.
    WorkFailed {
        hold: usize,
    },
    /// A leader begins its term, or sends a heartbeat. The next one is due within the timeout.
    Heartbeat {
        hold: usize,
        timeout: Duration,
    },
    /// A client has learnt that its list of nodes is outdated.
    ShutOut,
    /// A holder that waited for a loss was notified of it.
    Told {
        hold: usize,
        reason: LostReason,
    },
    /// This client's clock was stopped until `until`. The client must have noticed by now.
    Stood {
        client: usize,
        until: Instant,
    },
    /// A call says that a quorum will grant within this time.
    Promised {
        call: usize,
        time: Duration,
    },
    ClockSet {
        node: usize,
        micros: i64,
    },
    /// An operator starts a command.
    Commanded {
        change: &'a Change,
        step: Step,
    },
    /// A command has ended. It has no result if it was interrupted.
    Operated {
        change: &'a Change,
        step: Step,
        result: Option<&'a Result<(), NodeSetError>>,
    },
    /// A command has deleted a stored plan.
    Abandoned,
    /// A copy has reached every node. The old set had these versions of period records when it
    /// began.
    Copied {
        change: &'a Change,
        since: Instant,
        records: &'a [(LockName, u64)],
    },
    /// The list of a client was edited by hand.
    Edited {
        client: usize,
        list: &'a List,
    },
    /// An address leads to another server.
    Moved {
        address: usize,
        from: usize,
        to: usize,
        /// The server has its old data, and another one has granted locks in its place.
        is_outdated: bool,
    },
    /// All addresses are about to move to the other fleet.
    Switched,
    /// `redlock init` has looked for locks, and goes on. The keys of these owners were there all
    /// the time.
    Initialising {
        visible: &'a [OwnerToken],
    },
    /// A server has restarted from an AOF.
    Replayed {
        node: usize,
        is_trusted: bool,
    },
    EvictionSet {
        node: usize,
        evicts: bool,
    },
    Evicted {
        node: usize,
        name: &'a LockName,
    },
    /// After the faults, an operator follows a message of this client.
    Advised {
        client: usize,
        advice: Advice,
    },
    /// A fault, described for the journal.
    Fault(fmt::Arguments<'a>),
    Crashed {
        client: usize,
    },
    /// Some time has passed.
    Tick,
}

/// A request as its client sends it.
#[derive(Debug, Clone)]
pub(crate) struct Asked {
    pub(crate) process: usize,
    pub(crate) client: usize,
    pub(crate) node: usize,
    pub(crate) group: Group,
    pub(crate) op: Op,
    pub(crate) name: LockName,
    pub(crate) owner: OwnerToken,
    pub(crate) sent: Instant,
}

/// A request as its node runs it.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) node: usize,
    pub(crate) op: Op,
    pub(crate) name: LockName,
    pub(crate) owner: OwnerToken,
    pub(crate) mode: LockMode,
    pub(crate) ttl: Ttl,
    /// In the node's time.
    pub(crate) deadline: Instant,
    pub(crate) node_time: Instant,
    /// The floor for an acquire's counter, or 0 if there is none.
    pub(crate) floor: u64,
    /// The number of tokens that an acquire takes, or 0 for other requests.
    pub(crate) span: u64,
    pub(crate) before: Inspection,
    pub(crate) after: Inspection,
    pub(crate) reply: Reply,
}

impl Ran {
    pub(crate) fn granted(&self) -> bool {
        matches!(self.reply, Reply::Granted(_))
    }
}

impl Event<'_> {
    /// Adds the event to the trace of the run.
    pub(crate) fn trace(&self, trace: &mut impl Hasher) {
        match self {
            Self::Asked(_)
            | Self::Heard(..)
            | Self::Marking { .. }
            | Self::Fault(_)
            | Self::Tick
            | Self::Heartbeat { .. }
            | Self::LeftToExpire { .. }
            | Self::TookToken { .. }
            | Self::Step { .. }
            | Self::StepBegan { .. }
            | Self::StepDone { .. }
            | Self::StepAbandoned { .. }
            | Self::LongStepAsked { .. }
            | Self::Polled { .. }
            | Self::Cancelled { .. }
            | Self::Watches { .. }
            | Self::WorkEnds { .. }
            | Self::CutShort { .. }
            | Self::FoundLost { .. }
            | Self::StepRefused { .. }
            | Self::WorkFailed { .. }
            | Self::Promised { .. }
            | Self::ClockSet { .. }
            | Self::Commanded { .. }
            | Self::Copied { .. }
            | Self::Abandoned
            | Self::Switched
            | Self::Initialising { .. }
            | Self::Replayed { .. }
            | Self::EvictionSet { .. }
            | Self::RosterWritten { .. }
            | Self::Advised { .. }
            | Self::ShutOut => {}
            Self::Operated { change, result, .. } => {
                (16, change.address, result.map(Result::is_ok)).hash(trace)
            }
            Self::Edited { client, list } => (17, client, &list.addresses).hash(trace),
            Self::Moved { address, to, .. } => (18, address, to).hash(trace),
            Self::Ran(ran) => {
                let name = ran.name.as_bytes();
                (1, ran.node, ran.op as u8, name, ran.granted(), ran.after.counter, ran.after.remaining)
                    .hash(trace);
            }
            Self::Released { node, name, was_held, .. } => (2, node, name, was_held).hash(trace),
            Self::Marked { node, was_admitted, is_admitted, .. } => {
                (3, node, was_admitted, is_admitted).hash(trace);
            }
            Self::Forgot { node } => (4, node).hash(trace),
            Self::Deleted { node, name } | Self::Evicted { node, name } => (5, node, name).hash(trace),
            Self::Acquired { hold } => (6, hold).hash(trace),
            Self::LetGo { hold } => (9, hold).hash(trace),
            Self::Began { call } => (10, call).hash(trace),
            Self::Told { hold, reason } => (7, hold, format!("{reason:?}")).hash(trace),
            Self::Stood { client, until } => (8, client, until).hash(trace),
            Self::Stalled { call, time } => (11, call, time).hash(trace),
            Self::Ended { call, result } => (12, call, std::mem::discriminant(*result)).hash(trace),
            Self::Crashed { client } => (15, client).hash(trace),
        }
    }
}
