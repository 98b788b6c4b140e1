//! A node as a process sees it: an address with a key prefix. Reports the requests that write, and their replies.

use std::sync::{Arc, Mutex, PoisonError};

use redlock::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Incarnation,
    Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeFuture, PeriodRecord, PeriodRequest,
    QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest, Watch,
};
use redlock::testing::faulty::Op;
use redlock::{Instant, LockName, OwnerToken};

use super::address::Address;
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

impl Group {
    pub(crate) fn key(self, name: &LockName) -> LockName {
        match self {
            Self::Main => name.clone(),
            Self::Old => LockName::new([OLD_PREFIX, name.as_bytes()].concat()).expect("a short name"),
        }
    }

    /// The names of those keys that belong to this group.
    fn names(self, keys: impl IntoIterator<Item = LockName>) -> Vec<LockName> {
        let own = |key: LockName| match (self, key.as_bytes().strip_prefix(OLD_PREFIX)) {
            (Self::Main, None) => Some(key),
            (Self::Old, Some(name)) => LockName::new(name).ok(),
            _ => None,
        };
        let mut names: Vec<_> = keys.into_iter().filter_map(own).collect();
        // The order of the node's hash table does not follow from the seed.
        names.sort();
        names
    }
}

#[derive(Debug)]
pub(crate) struct Spy {
    pub(crate) address: Arc<Address>,
    /// `None` for an operator's program, whose requests are not reported.
    process: Option<usize>,
    group: Group,
    ledger: Arc<Ledger>,
    sightings: Mutex<Vec<Sighting>>,
}

/// The time in which the library has read one admitted memory at this address.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sighting {
    pub(crate) incarnation: Incarnation,
    pub(crate) first: Instant,
    pub(crate) last: Instant,
}

impl Spy {
    pub(crate) fn new(
        address: Arc<Address>,
        process: Option<usize>,
        group: Group,
        ledger: &Arc<Ledger>,
    ) -> Arc<Self> {
        Arc::new(Self { address, process, group, ledger: Arc::clone(ledger), sightings: Mutex::default() })
    }

    pub(crate) fn process(&self) -> Option<usize> {
        self.process
    }

    pub(crate) fn sightings(&self) -> Vec<Sighting> {
        self.sightings.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn note_sighting(&self, incarnation: Incarnation) {
        let now = self.ledger.env.now();
        let mut sightings = self.sightings.lock().unwrap_or_else(PoisonError::into_inner);
        match sightings.last_mut() {
            Some(sighting) if sighting.incarnation == incarnation => sighting.last = now,
            _ => sightings.push(Sighting { incarnation, first: now, last: now }),
        }
    }

    fn place(&self, place: &QueuePlace) -> QueuePlace {
        QueuePlace::new(self.group.key(&place.queue), place.ticket)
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
            let Some(process) = self.process else { return request.await };
            let (node, group) = (self.address.binding().node, self.group);
            let asked = {
                let mut state = self.ledger.now();
                let (client, sent) = (state.scene.processes[process].client, state.scene.now);
                let asked = Asked { process, client, node, group, op, name, owner, sent };
                state.tell(&Event::Asked(&asked));
                asked
            };
            let reply = request.await;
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
            request.name = self.group.key(&name);
            let request = self.address.send(|node| node.$method(request));
            self.report($op, name, owner, request)
        }
    };
}

impl Node for Spy {
    fn acquire(self: Arc<Self>, mut request: AcquireRequest) -> NodeFuture<Reply> {
        let (name, owner) = (request.name.clone(), request.owner);
        request.name = self.group.key(&name);
        request.place = request.place.map(|place| self.place(&place));
        let request = self.address.send(|node| node.acquire(request));
        self.report(Op::Acquire, name, owner, request)
    }

    reported!(extend, ExtendRequest, Op::Extend);
    reported!(raise, RaiseRequest, Op::Raise);
    reported!(revoke, RevokeRequest, Op::Mark);

    fn release(self: Arc<Self>, mut request: ReleaseRequest) -> NodeFuture<Released> {
        request.name = self.group.key(&request.name);
        self.address.send(|node| node.release(request))
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        if let Some(process) = self.process {
            let (node, fleet) = (self.address.binding().node, request.charter.fleet);
            self.ledger.tell(&Event::Marking { process, node, fleet });
        }
        self.address.send(move |node| node.mark(request))
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        self.address.send(|node| node.swap_roster(expected, new))
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        self.address.send(|node| node.probe())
    }

    fn has_periods(&self) -> bool {
        self.address.node().has_periods()
    }

    fn period(self: Arc<Self>, mut request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        request.name = self.group.key(&request.name);
        self.address.send(|node| node.period(request))
    }

    fn list_periods(self: Arc<Self>) -> NodeFuture<NamePage> {
        let request = self.address.send(|node| node.list_periods());
        Box::pin(async move { Ok(NamePage::new(self.group.names(request.await?.names), None)) })
    }

    fn list_period_keys(self: Arc<Self>) -> NodeFuture<NamePage> {
        self.address.send(|node| node.list_period_keys())
    }

    fn period_by_key(self: Arc<Self>, request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        self.address.send(|node| node.period_by_key(request))
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        let key = self.group.key(&name);
        self.address.send(|node| node.inspect(key))
    }

    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        let request = self.address.send(|node| node.list());
        Box::pin(async move { Ok(self.group.names(request.await?)) })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        let key = self.group.key(&name);
        self.address.send(|node| node.watch(key))
    }

    fn can_share(&self) -> bool {
        self.address.node().can_share()
    }

    fn has_queue(&self) -> bool {
        self.address.node().has_queue()
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        let place = self.place(&place);
        self.address.send(|node| node.leave_queue(place))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        let blocker = match blocker {
            Blocker::Holder(name) => Blocker::Holder(self.group.key(&name)),
            Blocker::Writer(name) => Blocker::Writer(self.group.key(&name)),
            Blocker::Waiter(place) => Blocker::Waiter(self.place(&place)),
            other => panic!("no key is defined for {other:?}"),
        };
        self.address.send(|node| node.watch_blocker(blocker))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        self.address.send(|node| node.examine())
    }

    fn address(&self) -> &str {
        &self.address.name
    }

    fn abilities(&self) -> Abilities {
        self.address.node().abilities()
    }

    fn can_revoke(&self) -> bool {
        self.address.node().can_revoke()
    }

    fn clock(&self) -> Option<ClockReading> {
        self.address.known()?.clock()
    }

    fn standing(&self) -> MemoryStatus {
        let standing = self.address.known().map_or(MemoryStatus::Unknown, |node| node.standing());
        if let MemoryStatus::Marked(marker) = standing
            && marker.floor.is_some()
        {
            self.note_sighting(marker.incarnation);
        }
        standing
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.address.known()?.incarnation()
    }
}
