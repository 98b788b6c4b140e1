//! The protocol as pure state machines.
//!
//! There is no I/O, clock, random source or async code here. Time and replies are passed in as
//! arguments, and decisions are returned. That way tests can try every order of replies, and
//! simulations run the same code as production.
//!
//! "Terms" in `docs/internals/protocol.md` defines the words that this module and the engine use.

mod invalid;
mod lost;
mod node_mask;
mod node_set;
pub(crate) mod safety;
mod step_error;
mod stop_reason;
mod waiting;
pub(crate) mod work_record;

pub use invalid::{InvalidDriftFactor, InvalidQuorum};
pub use lost::LostReason;
pub(crate) use node_mask::NodeMask;
pub use node_set::Progress;
pub(crate) use node_set::Refusal;
pub(crate) use safety::clocks::{ClockFault, Clocks, Moved, Trust};
pub use safety::quorum::{DriftFactor, Quorum};
pub(crate) use safety::quorum::{Fencing, ReleaseOutcome, Vote, VoteTally};
pub use step_error::StepError;
pub use stop_reason::StopReason;
pub(crate) use waiting::backoff::Backoff;
pub(crate) use waiting::caller::{Attempts, CallerKind};
pub(crate) use waiting::failure::{AcquireVote, RoundFailure, classify_failure};
pub(crate) use waiting::flow::{
    Budget, Departures, Envelope, Flow, Link, MIN_WAITERS_TO_SHED, RequestEnd, RequestKind, Sent,
};
pub(crate) use waiting::readers::ReaderWindow;
pub(crate) use waiting::waiter::{Action, FailedRound, NodeTurn, SlotState, Turn, WaitPolicy, Waiter};
pub(crate) use waiting::{own_slots, renewal_pace, spare, yielding};

#[cfg(test)]
mod properties;
