//! The arithmetic of a quorum: its size, its votes, the validity that it gives, and its fencing
//! token.

mod fencing;
mod size;
mod validity;
mod votes;

pub(crate) use fencing::Fencing;
pub use size::Quorum;
pub use validity::DriftFactor;
pub(crate) use votes::{ReleaseOutcome, Vote, VoteTally};
