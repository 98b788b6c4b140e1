//! A node that reports the requests that it runs, and its replies.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use redlock::backend::memory::MemoryNode;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{
    AcquireRequest, Blocker, Examination, ExtendRequest, Finding, Identity, Inspection, LockMode,
    MarkRequest, MemoryStatus, Node, NodeError, NodeErrorKind, NodeFuture, RaiseRequest, ReleaseRequest,
    Released, Reply, RevokeRequest, Severity, Watch,
};
use redlock::testing::faulty::Op;
use redlock::{Instant, LockName, OwnerToken, Ttl};

use super::event::{Event, Ran};
use super::ledger::Ledger;
use super::scene::time_of;
use super::workload::is_traffic;

const SIGN_INTERVAL_MICROS: u64 = 250_000;

/// A node that reports each request to the ledger.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) node: Arc<MemoryNode>,
    /// The same node.
    inner: Arc<dyn Node>,
    pub(crate) index: usize,
    ledger: Arc<Ledger>,
    /// Whether it notifies when a lock becomes free; otherwise waiters poll.
    notifies: bool,
    restarts: AtomicU64,
    /// The time of the last signature in the AOF of this process, in microseconds; 0 if there is
    /// none.
    signed_at: AtomicU64,
}

struct About {
    op: Op,
    name: LockName,
    owner: OwnerToken,
    mode: LockMode,
    ttl: Ttl,
    deadline: Instant,
    span: u64,
}

impl Watched {
    pub(crate) fn new(
        node: Arc<MemoryNode>,
        index: usize,
        ledger: &Arc<Ledger>,
        notifies: bool,
    ) -> Arc<Self> {
        let (inner, ledger) = (Arc::clone(&node) as Arc<dyn Node>, Arc::clone(ledger));
        Arc::new(Self {
            node,
            inner,
            index,
            ledger,
            notifies,
            restarts: AtomicU64::new(0),
            signed_at: AtomicU64::new(0),
        })
    }

    /// Gives the server a new process.
    pub(crate) fn restart(&self) {
        self.restarts.fetch_add(1, Ordering::Relaxed);
        self.signed_at.store(0, Ordering::Relaxed);
    }

    pub(crate) fn signed_at(&self) -> Option<u64> {
        Some(self.signed_at.load(Ordering::Relaxed)).filter(|&time| time > 0)
    }

    /// Signs the AOF as often as connected clients do.
    fn sign(&self) {
        let now = time_of(&self.node).as_nanos() / 1_000;
        if self.signed_at().is_none_or(|last| now >= last + SIGN_INTERVAL_MICROS) {
            self.signed_at.store(now, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.floor().is_some()
    }

    fn floor(&self) -> Option<u64> {
        match self.node.memory_status() {
            MemoryStatus::Marked(marker) => marker.floor,
            _ => None,
        }
    }

    async fn look(&self, name: &LockName) -> Result<Inspection, NodeError> {
        Arc::clone(&self.node).inspect(name.clone()).await
    }

    /// Runs a request on the node, and reports the result.
    fn run(self: Arc<Self>, about: About, call: NodeFuture<Reply>) -> NodeFuture<Reply> {
        if is_traffic(&about.name) {
            return call;
        }
        Box::pin(async move {
            self.sign();
            let (node_time, floor) = (time_of(&self.node), self.floor().unwrap_or(0));
            let before = self.look(&about.name).await?;
            let reply = call.await?;
            let after = self.look(&about.name).await?;
            let About { op, name, owner, mode, ttl, deadline, span } = about;
            let node = self.index;
            let ran = Ran {
                node,
                op,
                name,
                owner,
                mode,
                ttl,
                deadline,
                node_time,
                floor,
                span,
                before,
                after,
                reply,
            };
            self.ledger.tell(&Event::Ran(&ran));
            Ok(ran.reply)
        })
    }
}

impl NodeWrapper for Watched {
    fn inner(&self) -> &Arc<dyn Node> {
        &self.inner
    }

    /// Hides that the table is in this process: it stands for a server.
    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let evicts = || {
                Finding::new("eviction", Severity::Error, "evicts locks when its memory is full")
                    .with_advice("set maxmemory-policy to noeviction there")
            };
            let mut examination = if self.ledger.now().scene.evicts(self.index) {
                Examination::new(vec![evicts()])
            } else {
                Examination::default()
            };
            examination.clock = self.inner.clock();
            Ok(examination)
        })
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            self.sign();
            let mut identity = Arc::clone(&self.node).probe().await?;
            identity.instance = Some(format!("{}.{}", self.index, self.restarts.load(Ordering::Relaxed)));
            Ok(identity)
        })
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        let AcquireRequest { owner, mode, ttl, deadline, .. } = request;
        let span = request.fence.as_ref().map_or(0, |fence| fence.span);
        let about = About { op: Op::Acquire, name: request.name.clone(), owner, mode, ttl, deadline, span };
        let call = Arc::clone(&self.node).acquire(request);
        self.run(about, call)
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        let ExtendRequest { owner, mode, ttl, deadline, .. } = request;
        let about = About { op: Op::Extend, name: request.name.clone(), owner, mode, ttl, deadline, span: 0 };
        let call = Arc::clone(&self.node).extend(request);
        self.run(about, call)
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        let RaiseRequest { owner, mode, ttl, deadline, .. } = request;
        let about = About { op: Op::Raise, name: request.name.clone(), owner, mode, ttl, deadline, span: 0 };
        let call = Arc::clone(&self.node).raise(request);
        self.run(about, call)
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        let RevokeRequest { mode, ttl, deadline, .. } = request;
        let (owner, name) = (request.owner.tombstone(), request.name.clone());
        let about = About { op: Op::Mark, name, owner, mode, ttl, deadline, span: 0 };
        let call = Arc::clone(&self.node).revoke(request);
        self.run(about, call)
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        if is_traffic(&request.name) {
            return Arc::clone(&self.node).release(request);
        }
        Box::pin(async move {
            let (name, owner) = (request.name.clone(), request.owner);
            let released = Arc::clone(&self.node).release(request).await?;
            let was_held = released.was_held;
            self.ledger.tell(&Event::Released { node: self.index, name: &name, owner, was_held });
            Ok(released)
        })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        if self.notifies {
            return Arc::clone(&self.node).watch(name);
        }
        let detail = "this node does not notify";
        let error =
            NodeError::without_effect(&self.node.address().into(), NodeErrorKind::Unsupported, detail);
        Box::pin(std::future::ready(Err(error)))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        if self.notifies {
            Arc::clone(&self.node).watch_blocker(blocker)
        } else {
            Node::watch(self, blocker.name().clone())
        }
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        Box::pin(async move {
            let roster = Arc::clone(&self.node).swap_roster(expected, new).await?;
            self.ledger.tell(&Event::RosterWritten { node: self.index, roster: &roster });
            Ok(roster)
        })
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(async move {
            let (node, mark, was_admitted) = (self.index, request.mark, self.is_admitted());
            let config = request.node_set;
            let status = Arc::clone(&self.node).mark(request).await?;
            let is_admitted = self.is_admitted();
            self.ledger.tell(&Event::Marked { node, mark, config, was_admitted, is_admitted });
            Ok(status)
        })
    }
}
