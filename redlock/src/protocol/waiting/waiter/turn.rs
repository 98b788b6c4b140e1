//! Decides when a queued waiter asks again, from the results of its watches on the nodes.

use crate::protocol::Quorum;

/// The result of the watch on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeTurn {
    /// The node has granted, or the holder has gone.
    Clear,
    /// The waiter ahead has gone.
    MovedUp,
    /// The node's queue has no capacity for this waiter, so nothing is watched.
    Full,
    /// The node cannot notify.
    Silent,
}

/// The end of a wait in the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Turn {
    /// A quorum may grant.
    Ready,
    /// The queue is full, and the waiter has no entry.
    Overflow,
    /// No quorum can notify.
    Unwatchable,
}

impl Turn {
    /// Takes the results that have arrived. Returns `None` while others can change the outcome.
    pub(crate) fn decide(results: &[NodeTurn], quorum: Quorum) -> Option<Self> {
        let count = |wanted| results.iter().filter(|&&result| result == wanted).count();
        let moved_up = count(NodeTurn::MovedUp);
        // A waiter that has moved up on one node probably has room on the others.
        let has_room = if moved_up > 0 { count(NodeTurn::Full) } else { 0 };
        if count(NodeTurn::Clear) + moved_up + has_room >= quorum.size() {
            Some(Self::Ready)
        } else if quorum.blocked_by(count(NodeTurn::Silent)) {
            Some(Self::Unwatchable)
        } else {
            (results.len() == quorum.nodes()).then_some(Self::Overflow)
        }
    }
}
