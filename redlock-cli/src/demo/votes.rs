//! Counts how each node answers requests for the lock.

use std::ops::AddAssign;
use std::sync::{Arc, Mutex, PoisonError};

use redlock::LockName;
use redlock::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Incarnation,
    Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeFuture, PeriodRecord, PeriodRequest,
    QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest, Watch,
};

/// The answers of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Votes {
    pub(super) granted: u64,
    pub(super) refused: u64,
    /// Errors, and requests without an answer in time.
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

    fn inner(&self) -> Arc<dyn Node> {
        Arc::clone(&self.node)
    }
}

impl Node for CountedNode {
    fn address(&self) -> &str {
        self.node.address()
    }

    fn abilities(&self) -> Abilities {
        self.node.abilities()
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        self.inner().probe()
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            let mut vote = PendingVote { node: &self, counted: Votes { failed: 1, ..Votes::default() } };
            let answer = self.inner().acquire(request).await;
            vote.counted = match answer {
                Ok(Reply::Granted(_)) => Votes { granted: 1, ..Votes::default() },
                Ok(Reply::Refused(_)) => Votes { refused: 1, ..Votes::default() },
                Err(_) => vote.counted,
            };
            answer
        })
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.inner().extend(request)
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        self.inner().raise(request)
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.inner().release(request)
    }

    fn can_revoke(&self) -> bool {
        self.node.can_revoke()
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        self.inner().revoke(request)
    }

    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        self.inner().list()
    }

    fn has_periods(&self) -> bool {
        self.node.has_periods()
    }

    fn period(self: Arc<Self>, request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        self.inner().period(request)
    }

    fn list_periods(self: Arc<Self>) -> NodeFuture<NamePage> {
        self.inner().list_periods()
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        self.inner().inspect(name)
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        self.inner().watch(name)
    }

    fn can_share(&self) -> bool {
        self.node.can_share()
    }

    fn has_queue(&self) -> bool {
        self.node.has_queue()
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        self.inner().leave_queue(place)
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        self.inner().watch_blocker(blocker)
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        self.inner().examine()
    }

    fn clock(&self) -> Option<ClockReading> {
        self.node.clock()
    }

    fn standing(&self) -> MemoryStatus {
        self.node.standing()
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.node.incarnation()
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        self.inner().mark(request)
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        self.inner().swap_roster(expected, new)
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
