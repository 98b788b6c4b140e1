//! A process's end of its connection to a node. Reports the requests that write, and their replies.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use redlock::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Incarnation,
    Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeFuture, PeriodRecord, PeriodRequest,
    QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest, Watch,
};
use redlock::testing::faulty::Op;
use redlock::{LockName, OwnerToken};

use super::event::{Asked, Event};
use super::ledger::Ledger;

/// A group of `LockGroups`. Both use the same servers, with different key prefixes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Group {
    /// Every lock is taken here.
    Main,
    /// The group that names leave during a change.
    Old,
}

const OLD_PREFIX: &[u8] = b"old/";

#[derive(Debug)]
pub(crate) struct Spy {
    pub(crate) inner: Arc<dyn Node>,
    pub(crate) process: usize,
    pub(crate) client: usize,
    pub(crate) node: usize,
    pub(crate) group: Group,
    pub(crate) ledger: Arc<Ledger>,
    /// A new process knows nothing about the node before its first reply.
    pub(crate) is_connected: AtomicBool,
}

impl Spy {
    fn key(&self, name: &LockName) -> LockName {
        match self.group {
            Group::Main => name.clone(),
            Group::Old => LockName::new([OLD_PREFIX, name.as_bytes()].concat()).expect("a short name"),
        }
    }

    fn place(&self, place: &QueuePlace) -> QueuePlace {
        QueuePlace::new(self.key(&place.queue), place.ticket)
    }

    fn connected(&self) -> Option<&dyn Node> {
        self.is_connected.load(Ordering::Relaxed).then_some(&*self.inner)
    }

    fn inner(&self) -> Arc<dyn Node> {
        Arc::clone(&self.inner)
    }

    fn connect<T: 'static>(self: Arc<Self>, request: NodeFuture<T>) -> NodeFuture<T> {
        if self.connected().is_some() {
            return request;
        }
        Box::pin(async move { request.await.inspect(|_| self.is_connected.store(true, Ordering::Relaxed)) })
    }

    fn report(
        self: Arc<Self>,
        op: Op,
        name: LockName,
        owner: OwnerToken,
        request: NodeFuture<Reply>,
    ) -> NodeFuture<Reply> {
        Box::pin(async move {
            // The first poll sends the request.
            let Self { process, client, node, group, .. } = *self;
            let sent = self.ledger.now().scene.now;
            let asked = Asked { process, client, node, group, op, name, owner, sent };
            self.ledger.tell(&Event::Asked(&asked));
            let reply = Arc::clone(&self).connect(request).await;
            self.ledger.tell(&Event::Heard(&asked, &reply));
            reply
        })
    }
}

/// Implements a method of [`Node`] that is reported to the ledger as this operation.
macro_rules! reported {
    ($method:ident, $request:ty, $op:expr) => {
        fn $method(self: Arc<Self>, mut request: $request) -> NodeFuture<Reply> {
            let (name, owner) = (request.name.clone(), request.owner);
            request.name = self.key(&name);
            let request = self.inner().$method(request);
            self.report($op, name, owner, request)
        }
    };
}

impl Node for Spy {
    fn acquire(self: Arc<Self>, mut request: AcquireRequest) -> NodeFuture<Reply> {
        let (name, owner) = (request.name.clone(), request.owner);
        request.name = self.key(&name);
        request.place = request.place.map(|place| self.place(&place));
        let request = self.inner().acquire(request);
        self.report(Op::Acquire, name, owner, request)
    }

    reported!(extend, ExtendRequest, Op::Extend);
    reported!(raise, RaiseRequest, Op::Raise);
    reported!(revoke, RevokeRequest, Op::Mark);

    fn release(self: Arc<Self>, mut request: ReleaseRequest) -> NodeFuture<Released> {
        request.name = self.key(&request.name);
        self.inner().release(request)
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        self.ledger.tell(&Event::Marking {
            process: self.process,
            node: self.node,
            fleet: request.charter.fleet,
        });
        self.inner().mark(request)
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        let request = self.inner().probe();
        self.connect(request)
    }

    fn has_periods(&self) -> bool {
        self.inner.has_periods()
    }

    fn period(self: Arc<Self>, mut request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        request.name = self.key(&request.name);
        let request = self.inner().period(request);
        self.connect(request)
    }

    fn list_periods(self: Arc<Self>) -> NodeFuture<NamePage> {
        assert_eq!(self.group, Group::Main, "only the main group is listed");
        let request = self.inner().list_periods();
        self.connect(request)
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        let request = self.inner().inspect(self.key(&name));
        self.connect(request)
    }

    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        let request = self.inner().list();
        Box::pin(async move {
            let keys = Arc::clone(&self).connect(request).await?;
            let own = |key: LockName| match (self.group, key.as_bytes().strip_prefix(OLD_PREFIX)) {
                (Group::Main, None) => Some(key),
                (Group::Old, Some(name)) => LockName::new(name).ok(),
                _ => None,
            };
            let mut names: Vec<_> = keys.into_iter().filter_map(own).collect();
            // The order of the node's hash table does not follow from the seed.
            names.sort();
            Ok(names)
        })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        self.inner().watch(self.key(&name))
    }

    fn can_share(&self) -> bool {
        self.inner.can_share()
    }

    fn has_queue(&self) -> bool {
        self.inner.has_queue()
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        self.inner().leave_queue(self.place(&place))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        self.inner().watch_blocker(match blocker {
            Blocker::Holder(name) => Blocker::Holder(self.key(&name)),
            Blocker::Writer(name) => Blocker::Writer(self.key(&name)),
            Blocker::Waiter(place) => Blocker::Waiter(self.place(&place)),
            other => panic!("no key is defined for {other:?}"),
        })
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        self.inner().examine()
    }

    fn address(&self) -> &str {
        self.inner.address()
    }

    fn abilities(&self) -> Abilities {
        self.inner.abilities()
    }

    fn can_revoke(&self) -> bool {
        self.inner.can_revoke()
    }

    fn clock(&self) -> Option<ClockReading> {
        self.connected()?.clock()
    }

    fn standing(&self) -> MemoryStatus {
        self.connected().map_or(MemoryStatus::Unknown, Node::standing)
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.connected()?.incarnation()
    }
}
