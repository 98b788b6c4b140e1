//! The protocol as pure state machines.
//!
//! There is no I/O, clock, random source or async code here. Time and answers are arguments, and decisions
//! are results. So tests can try every order of answers, and simulations run the same code as production.

pub(crate) mod admit;
mod backoff;
mod clocks;
mod failure;
mod fencing;
mod lost;
pub(crate) mod membership;
mod node_set;
pub(crate) mod period;
pub(crate) mod restart;
pub(crate) mod session;
mod size;
mod validity;
mod votes;
mod waiter;

pub(crate) use backoff::Backoff;
pub(crate) use clocks::{ClockFault, Clocks, Moved, Trust};
pub(crate) use failure::{Ballot, RoundFailure, classify_failure};
pub(crate) use fencing::Fencing;
pub use lost::LostReason;
pub(crate) use node_set::NodeSet;
pub(crate) use session::LockSession;
pub use size::{InvalidQuorum, Quorum};
pub use validity::{DriftFactor, InvalidDriftFactor};
pub(crate) use votes::{ReleaseOutcome, Vote, VoteTally};
pub(crate) use waiter::{FailedRound, NodeTurn, SlotState, Step, Turn, WaitPolicy, Waiter};

#[cfg(test)]
mod properties;
