//! The protocol as pure state machines.
//!
//! There is no I/O, clock, random source or async code here. Time and replies are arguments, and decisions
//! are results. So tests can try every order of replies, and simulations run the same code as production.

pub(crate) mod safety;
mod waiting;

pub(crate) use safety::clocks::{ClockFault, Clocks, Moved, Trust};
pub use safety::lost::LostReason;
pub use safety::membership::change::Progress;
pub use safety::quorum::{DriftFactor, InvalidDriftFactor, InvalidQuorum, Quorum};
pub(crate) use safety::quorum::{Fencing, NodeMask, ReleaseOutcome, Vote, VoteTally};
pub(crate) use safety::session::LockSession;
pub(crate) use waiting::backoff::Backoff;
pub(crate) use waiting::failure::{Ballot, RoundFailure, classify_failure};
pub(crate) use waiting::waiter::{FailedRound, NodeTurn, SlotState, Step, Turn, WaitPolicy, Waiter};

#[cfg(test)]
mod properties;
