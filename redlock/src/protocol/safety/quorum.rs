//! The arithmetic of a quorum: its size, its votes, the validity that it gives, and its fencing token.

mod fencing;
mod node_mask;
mod size;
mod validity;
mod votes;

pub(crate) use fencing::Fencing;
pub(crate) use node_mask::NodeMask;
pub use size::{InvalidQuorum, Quorum};
pub use validity::{DriftFactor, InvalidDriftFactor};
pub(crate) use votes::{ReleaseOutcome, Vote, VoteTally};
