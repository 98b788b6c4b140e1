//! Counts how each node replies to requests for the lock.

use std::ops::AddAssign;
use std::sync::{Arc, Mutex, PoisonError};

use redlock::node::wrapper::NodeWrapper;
use redlock::node::{AcquireRequest, Node, NodeFuture, Reply};

/// The replies of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Votes {
    pub(super) granted: u64,
    pub(super) refused: u64,
    /// Errors, and requests without a reply in time.
    pub(super) failed: u64,
}

impl AddAssign for Votes {
    fn add_assign(&mut self, other: Self) {
        self.granted += other.granted;
        self.refused += other.refused;
        self.failed += other.failed;
    }
}

/// A node whose votes are counted.
#[derive(Debug)]
pub(super) struct CountedNode {
    node: Arc<dyn Node>,
    votes: Mutex<Votes>,
}

impl CountedNode {
    pub(super) fn new(node: Arc<dyn Node>) -> Arc<Self> {
        Arc::new(Self { node, votes: Mutex::default() })
    }

    pub(super) fn votes(&self) -> Votes {
        *self.votes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NodeWrapper for CountedNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            let mut vote = PendingVote { node: &self, counted: Votes { failed: 1, ..Votes::default() } };
            let reply = Arc::clone(&self.node).acquire(request).await;
            vote.counted = match reply {
                Ok(Reply::Granted(_)) => Votes { granted: 1, ..Votes::default() },
                Ok(Reply::Refused(_)) => Votes { refused: 1, ..Votes::default() },
                Err(_) => vote.counted,
            };
            reply
        })
    }
}

/// Counts its vote when it is dropped. So a request that was cancelled counts too, as failed.
struct PendingVote<'a> {
    node: &'a CountedNode,
    counted: Votes,
}

impl Drop for PendingVote<'_> {
    fn drop(&mut self) {
        *self.node.votes.lock().unwrap_or_else(PoisonError::into_inner) += self.counted;
    }
}
