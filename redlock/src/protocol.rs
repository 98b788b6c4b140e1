//! The protocol as pure state machines.
//!
//! There is no I/O, clock, random source or async code here. Time and replies are passed in as
//! arguments, and decisions are returned. That way tests can try every order of replies, and
//! simulations run the same code as production.
//!
//! # Terms
//! `docs/glossary.md` and the last section of `docs/protocol.md` define the main terms, such as
//! *fleet*, *marker*, *roster*, *incarnation* and *floor*. This module and the engine also use the
//! following ones:
//!
//! | term | meaning |
//! |---|---|
//! | standing | The last known state of a node's marker, as a `MemoryStatus` |
//! | charter | The configuration stored in a marker, as a `NodeSetConfig` |
//! | counter bound | An upper bound on all fencing counters of a node. Probes report it as `ceiling` |
//! | span | The range of fencing tokens that one acquisition reserves for its handoffs |
//! | to found a fleet | To create a fleet by writing its first markers |
//! | home | The fleet that a running client currently uses |
//! | divided fleet | Nodes from one list that have ended up in different fleets |
//! | mixed list | A client's list of nodes that wrongly contains members of two unrelated fleets |
//! | rival | Another client that competes for the same lock |
//! | crowd | Enough waiters polling one lock that they keep splitting the votes |
//! | streak | A series of back-to-back holds of one lock by one process, as in a worker's loop |
//! | gap | In waiting, a short time in which a process leaves a lock free so that others can take it |
//! | head, followers | The first caller in a local queue, and the callers behind it |
//! | to shed | To turn a caller away under overload, because it has too little time left for a round |

mod invalid;
mod lost;
mod node_mask;
pub(crate) mod safety;
mod waiting;

pub use invalid::{InvalidDriftFactor, InvalidQuorum};
pub use lost::LostReason;
pub(crate) use node_mask::NodeMask;
pub(crate) use safety::clocks::{ClockFault, Clocks, Moved, Trust};
pub use safety::membership::change::Progress;
pub use safety::quorum::{DriftFactor, Quorum};
pub(crate) use safety::quorum::{Fencing, ReleaseOutcome, Vote, VoteTally};
pub(crate) use waiting::backoff::Backoff;
pub(crate) use waiting::caller::{Attempts, CallerKind};
pub(crate) use waiting::failure::{AcquireVote, RoundFailure, classify_failure};
pub(crate) use waiting::flow::{
    Budget, Departures, Envelope, Flow, Link, MIN_WAITERS_TO_SHED, RequestEnd, RequestKind, Sent,
};
pub(crate) use waiting::readers::ReaderWindow;
pub(crate) use waiting::waiter::{FailedRound, NodeTurn, SlotState, Step, Turn, WaitPolicy, Waiter};
pub(crate) use waiting::{own_slots, spare, yielding};

#[cfg(test)]
mod properties;
