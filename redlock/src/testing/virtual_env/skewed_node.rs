//! Connects a client to a node with a different clock.

use std::fmt;
use std::sync::{Arc, Mutex};

use futures::channel::oneshot;
use futures::future::{FutureExt, TryFutureExt, select};

use super::executor::Executor;
use crate::env::{MutexGuard, lock};
use crate::id::Instant;
use crate::node::clock::NodeClock;
use crate::node::wrapper::NodeWrapper;
use crate::node::{
    AcquireRequest, ClockReading, ExtendRequest, Identity, MarkRequest, MemoryStatus, Node, NodeError,
    NodeFuture, PeriodRecord, PeriodRequest, PeriodScope, RaiseRequest, ReleaseRequest, Released, Reply,
    RevokeRequest,
};

/// Translates the deadlines of one client into the node's time. It estimates the node's clock from
/// replies, with the same code as the real backends.
pub(super) struct SkewedNode {
    node: Arc<dyn Node>,
    executor: Arc<Executor>,
    client: usize,
    clock: Mutex<NodeClock>,
}

impl SkewedNode {
    pub(super) fn new(node: Arc<dyn Node>, executor: Arc<Executor>, client: usize) -> Self {
        let node = Self { node, executor, client, clock: Mutex::default() };
        if let Some(reading) = node.node.clock() {
            let now = node.now();
            node.times().sample(reading.at(node.executor.now(None)), now, now);
        }
        node
    }

    fn now(&self) -> Instant {
        self.executor.now(Some(self.client))
    }

    fn times(&self) -> MutexGuard<'_, NodeClock> {
        lock(&self.clock)
    }

    /// Takes a sample from the reply to a request that was sent at `sent`.
    fn sample(&self, sent: Instant) {
        if let Some(reading) = self.node.clock() {
            // The node's time when it replied.
            self.times().sample(reading.at(reading.taken), sent, self.now());
        }
    }

    /// Sends a request, and reads the node's clock when the reply arrives.
    async fn send<T: Clone + Send + Sync + 'static>(
        self: &Arc<Self>,
        request: NodeFuture<T>,
    ) -> Result<T, NodeError> {
        // The guards that a crash drops must not release their locks.
        if self.executor.has_crashed(self.client) {
            return std::future::pending().await;
        }

        let node = Arc::clone(self);
        let sent = self.now();
        let mut reply = request.inspect_ok(move |_| node.sample(sent)).shared();
        if let Some(reply) = (&mut reply).now_or_never() {
            return reply;
        }

        // A task stands in for the I/O thread, because the caller may poll late. It ends with this
        // future.
        let (_waiting, dropped) = oneshot::channel::<()>();
        self.executor.spawn(Some(self.client), select(reply.clone(), dropped).map(drop).boxed());
        reply.await
    }

    fn deadline(&self, at: Instant) -> Instant {
        self.times().deadline(at).map_or(at, from_micros)
    }

    fn settled_after(&self, at: Instant) -> Instant {
        self.times().settled_after(at).map_or(at, from_micros)
    }
}

fn from_micros(micros: u64) -> Instant {
    Instant::from_nanos(micros.saturating_mul(1_000))
}

impl NodeWrapper for SkewedNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move { self.send(Arc::clone(&self.node).probe()).await })
    }

    fn acquire(self: Arc<Self>, mut request: AcquireRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            request.deadline = self.deadline(request.deadline);
            self.send(Arc::clone(&self.node).acquire(request)).await
        })
    }

    fn extend(self: Arc<Self>, mut request: ExtendRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            request.deadline = self.deadline(request.deadline);
            self.send(Arc::clone(&self.node).extend(request)).await
        })
    }

    fn raise(self: Arc<Self>, mut request: RaiseRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            request.deadline = self.deadline(request.deadline);
            self.send(Arc::clone(&self.node).raise(request)).await
        })
    }

    fn release(self: Arc<Self>, mut request: ReleaseRequest) -> NodeFuture<Released> {
        Box::pin(async move {
            request.unsettled = request.unsettled.map(|at| self.settled_after(at));
            self.send(Arc::clone(&self.node).release(request)).await
        })
    }

    fn revoke(self: Arc<Self>, mut request: RevokeRequest) -> NodeFuture<Reply> {
        Box::pin(async move {
            request.deadline = self.deadline(request.deadline);
            self.send(Arc::clone(&self.node).revoke(request)).await
        })
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        Box::pin(async move { self.send(Arc::clone(&self.node).period(scope, request)).await })
    }

    fn clock(&self) -> Option<ClockReading> {
        self.times().latest()
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(async move { self.send(Arc::clone(&self.node).mark(request)).await })
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        Box::pin(async move { self.send(Arc::clone(&self.node).swap_roster(expected, new)).await })
    }
}

impl fmt::Debug for SkewedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SkewedNode").field("node", &self.node).finish_non_exhaustive()
    }
}
