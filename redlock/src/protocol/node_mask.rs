//! A set of node indices in one machine word, so that counting votes does not need an allocation.

use crate::protocol::Quorum;

/// A set of nodes, by their indices.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct NodeMask(u64);

impl NodeMask {
    #[cfg(test)]
    pub(crate) const EMPTY: Self = Self(0);

    /// Adds a node. `false` if it is in the set already, or if its index is too large.
    pub(crate) fn insert(&mut self, node: usize) -> bool {
        if node >= Quorum::MAX_NODES || self.contains(node) {
            return false;
        }

        self.0 |= 1 << node;
        true
    }

    /// Removes a node. `false` if it was not in the set.
    pub(crate) fn remove(&mut self, node: usize) -> bool {
        if !self.contains(node) {
            return false;
        }

        self.0 &= !(1 << node);
        true
    }

    pub(crate) fn contains(self, node: usize) -> bool {
        node < Quorum::MAX_NODES && self.0 & (1 << node) != 0
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mask_holds_each_possible_node_once() {
        let mut set = NodeMask::default();
        for node in 0..Quorum::MAX_NODES {
            assert!(!set.contains(node));
            assert!(set.insert(node) && set.contains(node));
            assert!(!set.insert(node), "it is in already");
        }
        for node in [Quorum::MAX_NODES, 64, 64 + 3, usize::MAX] {
            assert!(!set.insert(node) && !set.contains(node));
        }
        assert_eq!(set.len(), Quorum::MAX_NODES);
    }
}
