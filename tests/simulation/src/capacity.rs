//! A server that can be saturated.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use redlock::Instant;
use redlock::env::Env;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{
    AcquireRequest, ExtendRequest, MarkRequest, MemoryStatus, Node, NodeError, NodeErrorKind, NodeFuture,
    RaiseRequest, Reply, RevokeRequest,
};

/// Runs the requests of all clients one at a time, in the order of their arrival. An expired
/// request takes as long as any other, as on a narrow link. Put it behind a `FaultyNode`, which
/// never drops a request's future.
#[derive(Debug)]
pub struct LimitedNode {
    node: Arc<dyn Node>,
    env: Arc<dyn Env>,
    capacity: AtomicU32,
    idle_at: Mutex<Instant>,
}

impl LimitedNode {
    /// Limits `node` to `capacity` requests a second.
    pub fn new(node: Arc<dyn Node>, env: Arc<dyn Env>, capacity: u32) -> Arc<Self> {
        Arc::new(Self { node, capacity: capacity.into(), idle_at: Mutex::new(env.now()), env })
    }

    /// Changes the capacity for the requests that arrive from now on.
    pub fn set_capacity(&self, capacity: u32) {
        self.capacity.store(capacity, Ordering::Relaxed);
    }

    /// The time that the requests in its queue will take.
    pub fn backlog(&self) -> Duration {
        self.idle_at.lock().unwrap().saturating_since(self.env.now())
    }

    async fn wait_in_queue(&self) {
        let done =
            self.env.now() + self.backlog() + Duration::from_secs(1) / self.capacity.load(Ordering::Relaxed);
        *self.idle_at.lock().unwrap() = done;
        self.env.sleep_until(done).await;
    }
}

/// Implements the requests that name a marker. The link has compared it on arrival, but it may
/// change in the queue.
macro_rules! with_marker {
    ($($method:ident($request:ty) -> $reply:ty;)+) => {
        $(fn $method(self: Arc<Self>, request: $request) -> NodeFuture<$reply> {
            Box::pin(async move {
                let judged = self.node.memory_status();
                self.wait_in_queue().await;
                if matches!(self.node.memory_status(), now @ MemoryStatus::Marked(_) if now != judged) {
                    let (address, detail) = (self.node.address().into(), "the node has another marker");
                    return Err(NodeError::without_effect(&address, NodeErrorKind::NotReady, detail));
                }
                Arc::clone(&self.node).$method(request).await
            })
        })+
    };
}

impl NodeWrapper for LimitedNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn forward<T: Send + 'static>(
        self: Arc<Self>,
        request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Send + 'static,
    ) -> NodeFuture<T> {
        Box::pin(async move {
            self.wait_in_queue().await;
            request(Arc::clone(&self.node)).await
        })
    }

    with_marker! {
        acquire(AcquireRequest) -> Reply;
        extend(ExtendRequest) -> Reply;
        raise(RaiseRequest) -> Reply;
        revoke(RevokeRequest) -> Reply;
        mark(MarkRequest) -> MemoryStatus;
    }
}
