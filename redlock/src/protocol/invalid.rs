//! The errors for a quorum or a drift factor that would be unsafe.

use super::{DriftFactor, Quorum};
use crate::id::debug_as_message;

/// These numbers are not a valid quorum.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidQuorum {
    /// There are no nodes.
    #[error("no nodes are given; a lock needs at least one, and five tolerate two failures")]
    NoNodes,
    /// More nodes than [`Quorum::MAX_NODES`].
    #[error(
        "{nodes} nodes are given; at most {} are allowed (to scale further, split them into several \
         groups)",
        Quorum::MAX_NODES
    )]
    TooManyNodes {
        /// The number of nodes.
        nodes: usize,
    },
    /// The quorum is less than a majority. Two clients could then reach a quorum on separate nodes,
    /// and both hold the lock.
    #[error("a quorum of {size} of {nodes} nodes is below a majority; at least {} must grant", nodes / 2 + 1)]
    BelowMajority {
        /// How many nodes there are.
        nodes: usize,
        /// The requested quorum.
        size: usize,
    },
    /// The quorum is larger than the number of nodes.
    #[error("a quorum of {size} exceeds the number of nodes ({nodes}); lower it, or add nodes")]
    AboveNodes {
        /// How many nodes there are.
        nodes: usize,
        /// The requested quorum.
        size: usize,
    },
}

debug_as_message!(InvalidQuorum);

/// A drift factor out of range.
#[derive(Clone, Copy, PartialEq, thiserror::Error)]
#[error("a drift factor of {factor} is out of range; it must be between 0 and {}", DriftFactor::MAX)]
pub struct InvalidDriftFactor {
    /// The factor that was given.
    pub factor: f64,
}

debug_as_message!(InvalidDriftFactor);
