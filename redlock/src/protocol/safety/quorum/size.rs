//! How many nodes there are, and how many must grant.

use crate::protocol::InvalidQuorum;

/// The number of nodes, and how many of them must agree: at least a majority.
///
/// Any two quorums of a node set share a node. The safety of the lock depends on that, so a smaller
/// quorum cannot be created. An even number of nodes works, but tolerates no more failures than the
/// next smaller odd number: with 4 nodes, 3 must grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Quorum {
    nodes: usize,
    size: usize,
}

impl Quorum {
    /// The largest number of nodes.
    pub const MAX_NODES: usize = 63;

    /// A majority of `nodes`: N/2 + 1.
    ///
    /// # Errors
    /// [`InvalidQuorum::NoNodes`] for none, [`InvalidQuorum::TooManyNodes`] above
    /// [`Quorum::MAX_NODES`].
    pub fn majority(nodes: usize) -> Result<Self, InvalidQuorum> {
        Self::new(nodes, nodes / 2 + 1)
    }

    /// A quorum of `size` out of `nodes`. It must be at least a majority.
    ///
    /// # Errors
    /// As [`Quorum::majority`]; [`InvalidQuorum::BelowMajority`] or [`InvalidQuorum::AboveNodes`]
    /// for a size out of range.
    pub fn new(nodes: usize, size: usize) -> Result<Self, InvalidQuorum> {
        if nodes == 0 {
            return Err(InvalidQuorum::NoNodes);
        }
        if nodes > Self::MAX_NODES {
            return Err(InvalidQuorum::TooManyNodes { nodes });
        }

        if size <= nodes / 2 {
            return Err(InvalidQuorum::BelowMajority { nodes, size });
        }
        if size > nodes {
            return Err(InvalidQuorum::AboveNodes { nodes, size });
        }

        Ok(Self { nodes, size })
    }

    /// The number of nodes.
    pub const fn nodes(self) -> usize {
        self.nodes
    }

    /// How many of them must grant.
    pub const fn size(self) -> usize {
        self.size
    }

    /// Whether no quorum is possible if this many nodes do not grant.
    pub(crate) const fn blocked_by(self, nodes: usize) -> bool {
        nodes >= self.blocking()
    }

    /// The smallest number of nodes that prevent a quorum by not granting.
    pub(crate) const fn blocking(self) -> usize {
        self.nodes - self.size + 1
    }

    /// The number of nodes and the size, as a marker stores them. Both are at most
    /// [`Self::MAX_NODES`].
    pub(crate) const fn as_stored(self) -> (u32, u32) {
        (self.nodes as u32, self.size as u32)
    }
}
