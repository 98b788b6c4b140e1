//! Determines the fencing token of a lock.
//!
//! The token is the largest counter among the granted votes. It counts only when a quorum of the
//! nodes that granted stores at least that value. Every later quorum shares a node with them, and
//! that node continues from there.
//!
//! For example, if three of five nodes grant with the counters 7, 7 and 9, the token is 9. The
//! first two nodes must raise their counters to 9 before the caller gets the lock.

use std::iter::repeat_n;

use smallvec::SmallVec;

use crate::protocol::Quorum;

/// The counters that the nodes have stored.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Fencing {
    quorum: Quorum,
    stored: SmallVec<Option<u64>, 5>,
    /// The token. It is fixed by the first quorum of grants, and later grants do not change it.
    top: Option<u64>,
}

impl Fencing {
    pub(crate) fn new(quorum: Quorum) -> Self {
        Self { quorum, stored: repeat_n(None, quorum.nodes()).collect(), top: None }
    }

    /// Records that a node has granted or raised its counter, and now stores this value.
    pub(crate) fn record(&mut self, node: usize, counter: u64) {
        if let Some(stored) = self.stored.get_mut(node) {
            *stored = (*stored).max(Some(counter));
        }

        // The first quorum fixes the token, so a later grant with a higher counter cannot change
        // it.
        if self.top.is_none() && self.stored.iter().flatten().count() >= self.quorum.size() {
            self.top = self.stored.iter().flatten().max().copied();
        }
    }

    /// Returns the token once a quorum stores it. `must_be_stored` is only false if the safeguard
    /// `fence_quorum` is off.
    pub(crate) fn token(&self, must_be_stored: bool) -> Option<u64> {
        let top = self.top?;

        // Withhold the token until a quorum stores it. Otherwise the next holder's quorum could
        // miss it.
        let storing = self.stored.iter().flatten().filter(|&&stored| stored >= top).count();
        if must_be_stored && storing < self.quorum.size() {
            return None;
        }

        Some(top)
    }

    #[cfg(feature = "testing")]
    pub(crate) fn stored(&self, node: usize) -> Option<u64> {
        self.stored.get(node).copied().flatten()
    }

    /// The nodes that have granted, but whose counter is still below the token. Each item is a
    /// node's index and the token to raise its counter to.
    pub(crate) fn behind(&self) -> impl Iterator<Item = (usize, u64)> {
        // No node is behind until the token is fixed.
        let top = self.top.unwrap_or(0);

        let counters = self.stored.iter().enumerate().filter_map(|(node, &stored)| Some((node, stored?)));
        let behind = counters.filter(move |&(_, counter)| counter < top);
        behind.map(move |(node, _)| (node, top))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fencing(stored: &[(usize, u64)]) -> Fencing {
        let mut fencing = Fencing::new(Quorum::majority(5).unwrap());
        stored.iter().for_each(|&(node, counter)| fencing.record(node, counter));
        fencing
    }

    #[test]
    fn one_round_is_enough_when_all_count_alike() {
        assert_eq!(fencing(&[(0, 7), (2, 7), (4, 7)]).token(true), Some(7));
    }

    #[test]
    fn the_largest_counter_must_be_stored_by_a_quorum() {
        let mut fencing = fencing(&[(0, 7), (1, 9), (2, 8)]);
        assert_eq!(fencing.token(true), None);
        assert_eq!(fencing.behind().collect::<Vec<_>>(), [(0, 9), (2, 9)]);
        fencing.record(0, 9);
        assert_eq!(fencing.token(true), None);
        fencing.record(2, 9);
        assert_eq!(fencing.token(true), Some(9));
    }

    #[test]
    fn late_grant_can_confirm_but_not_change_the_token() {
        let mut fencing = fencing(&[(0, 7), (1, 9), (2, 9)]);
        assert_eq!(fencing.token(true), None);
        fencing.record(3, 100);
        assert_eq!(fencing.token(true), Some(9));
    }

    #[test]
    fn without_a_quorum_there_is_no_token() {
        assert_eq!(fencing(&[(0, 7), (1, 7)]).token(true), None);
        assert_eq!(fencing(&[(0, 7), (0, 8), (0, 9)]).token(true), None);
    }

    #[test]
    fn late_reply_lowers_no_counter() {
        assert_eq!(fencing(&[(0, 9), (1, 9), (2, 9), (0, 7)]).token(true), Some(9));
    }

    #[test]
    fn half_of_the_nodes_neither_fix_nor_confirm_a_token() {
        let mut fencing = Fencing::new(Quorum::majority(2).unwrap());
        fencing.record(0, 7);
        fencing.record(1, 9);
        assert_eq!(fencing.token(true), None);

        fencing.record(0, 9);
        assert_eq!(fencing.token(true), Some(9));
    }
}
