//! Wraps a user-supplied node, so that a panic in it fails only one request.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use futures::TryFutureExt as _;

use crate::env::{Env, catch_panic, lock};
use crate::id::{Instant, LockName};
use crate::node::wrapper::NodeWrapper;
use crate::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, ExtendRequest, Incarnation, MemoryStatus, NamePage,
    Node, NodeError, NodeErrorKind, NodeFuture, NodeRequest, PeriodScope, RaiseRequest, ReplyTo, Watch,
};

pub(super) struct UserNode {
    node: Arc<dyn Node>,
    env: Arc<dyn Env>,
    address: Arc<str>,
    /// The node's initial abilities, which are returned if a later call panics.
    abilities: Abilities,
    /// The last known incarnation, which is returned if a later call panics. Any other value would
    /// look like a restart.
    incarnation: Mutex<Option<Incarnation>>,
    /// Whether the client has set `maxExpiration`. The node was started without its settings.
    is_max_ttl_stated: bool,
}

impl UserNode {
    pub(super) fn wrap(node: &Arc<dyn Node>, env: &Arc<dyn Env>, is_max_ttl_stated: bool) -> Arc<dyn Node> {
        Arc::new(Self {
            node: Arc::clone(node),
            env: Arc::clone(env),
            address: node.address().into(),
            abilities: node.abilities(),
            incarnation: Mutex::new(None),
            is_max_ttl_stated,
        })
    }

    fn guard_callback<T: Send + 'static>(&self, callback: ReplyTo<T>) -> ReplyTo<T> {
        let env = Arc::clone(&self.env);
        let pending = PendingReply { callback: Some(callback), env, address: Arc::clone(&self.address) };
        Box::new(move |reply| pending.send(reply))
    }
}

/// The error for a node that panicked. Its effect is unknown, because the request may have reached
/// the store before the panic.
fn panicked(address: &Arc<str>) -> NodeError {
    let detail = "its implementation of `Node` has panicked; see the program's stderr";
    NodeError::maybe_applied(address, NodeErrorKind::NotReady, detail)
}

/// Turns a panic of the future into an error.
fn guard<T: 'static>(address: Arc<str>, mut reply: NodeFuture<T>) -> NodeFuture<T> {
    Box::pin(std::future::poll_fn(move |context| {
        catch_panic(|| reply.as_mut().poll(context)).unwrap_or_else(|| Poll::Ready(Err(panicked(&address))))
    }))
}

/// Catches panics in the watch future that `reply` returns.
fn guard_watch(address: Arc<str>, reply: NodeFuture<Watch>) -> NodeFuture<Watch> {
    Box::pin(reply.map_ok(|watch| guard(address, watch)))
}

/// Catches panics in the futures that fetch the following pages.
fn guard_pages(address: Arc<str>, reply: NodeFuture<NamePage>) -> NodeFuture<NamePage> {
    Box::pin(reply.map_ok(|page| {
        let next = page.next.map(|next| guard_pages(Arc::clone(&address), guard(address, next)));
        NamePage::new(page.names, next)
    }))
}

/// Wraps the engine's callback for a reply. If the node panics and drops the callback, it is called
/// with an error.
struct PendingReply<T: Send + 'static> {
    callback: Option<ReplyTo<T>>,
    env: Arc<dyn Env>,
    address: Arc<str>,
}

impl<T: Send + 'static> PendingReply<T> {
    fn send(mut self, reply: Result<T, NodeError>) {
        let Some(callback) = self.callback.take() else { return };

        // A panic in the callback is the engine's fault, and must not be blamed on the node. Resume
        // it in a background task, so that the client reports a lost task.
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| callback(reply))) {
            self.env.spawn(Box::pin(async move { resume_unwind(panic) }));
        }
    }
}

impl<T: Send + 'static> Drop for PendingReply<T> {
    fn drop(&mut self) {
        let Some(callback) = self.callback.take() else { return };
        if !std::thread::panicking() {
            return;
        }

        // Call the callback from a new task, because it may send the next request while the
        // panicking node still holds a mutex.
        let error = panicked(&self.address);
        self.env.spawn(Box::pin(async move { callback(Err(error)) }));
    }
}

impl NodeWrapper for UserNode {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.node
    }

    fn forward<T: Send + 'static>(
        self: Arc<Self>,
        request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Clone + Send + 'static,
    ) -> NodeFuture<T> {
        match catch_panic(|| request(Arc::clone(&self.node))) {
            Some(reply) => guard(Arc::clone(&self.address), reply),
            None => Box::pin(std::future::ready(Err(panicked(&self.address)))),
        }
    }

    fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
        // Allow no deduction from the validity, because a wrapper that builds its own grant from the
        // public fields would lose it.
        let leeway = Duration::ZERO;
        let is_max_ttl_stated = self.is_max_ttl_stated;
        let request = match request {
            NodeRequest::Acquire(request, to) => {
                let request = AcquireRequest { leeway, is_max_ttl_stated, ..request };
                NodeRequest::Acquire(request, self.guard_callback(to))
            }
            NodeRequest::Extend(request, to) => {
                let request = ExtendRequest { leeway, is_max_ttl_stated, ..request };
                NodeRequest::Extend(request, self.guard_callback(to))
            }
            NodeRequest::Raise(request, to) => {
                NodeRequest::Raise(RaiseRequest { is_max_ttl_stated, ..request }, self.guard_callback(to))
            }
            NodeRequest::Release(request, to) => NodeRequest::Release(request, self.guard_callback(to)),
        };

        catch_panic(|| Arc::clone(&self.node).submit(request, give_up_at))?
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        guard_watch(Arc::clone(&self.address), self.forward(|node| node.watch(name)))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        guard_watch(Arc::clone(&self.address), self.forward(|node| node.watch_blocker(blocker)))
    }

    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        guard_pages(Arc::clone(&self.address), self.forward(Node::list))
    }

    fn list_periods(self: Arc<Self>, scope: PeriodScope) -> NodeFuture<NamePage> {
        guard_pages(Arc::clone(&self.address), self.forward(move |node| node.list_periods(scope)))
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        let reconnecting = catch_panic(|| self.node.reconnect())??;
        Some(guard(Arc::clone(&self.address), reconnecting))
    }

    fn clock(&self) -> Option<ClockReading> {
        catch_panic(|| self.node.clock())?
    }

    fn memory_status(&self) -> MemoryStatus {
        catch_panic(|| self.node.memory_status()).unwrap_or(MemoryStatus::Unknown)
    }

    fn incarnation(&self) -> Option<Incarnation> {
        let Some(current) = catch_panic(|| self.node.incarnation()) else { return *lock(&self.incarnation) };

        *lock(&self.incarnation) = current;
        current
    }

    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        catch_panic(|| self.node.abilities()).unwrap_or(self.abilities)
    }
}

/// Prints only the address, because the inner node's `Debug` output may list every lock that it
/// stores.
impl fmt::Debug for UserNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("address", &self.address).finish_non_exhaustive()
    }
}
