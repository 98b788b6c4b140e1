//! A node as a process sees it: an address with a key prefix. Reports the requests that write, and
//! their replies.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{Either, select};
use redlock::env::Env as _;
use redlock::node::wrapper::NodeWrapper;
use redlock::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, Identity, Incarnation,
    Inspection, MarkRequest, MemoryStatus, NamePage, Node, NodeError, NodeErrorKind, NodeFuture, NodeRequest,
    PeriodRecord, PeriodRequest, PeriodScope, QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply,
    RevokeRequest, Watch,
};
use redlock::testing::faulty::Op;
use redlock::{Instant, LockName, OwnerToken};

use super::address::Address;
use super::event::{Asked, Event};
use super::faults::Trouble;
use super::ledger::Ledger;
use super::reader::Reader;
use super::scene::Silence;
use super::workload::{Feature, is_traffic};
use super::world::World;

/// A group of `LockGroups`. Both use the same servers, with different key prefixes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    /// Every lock is taken here.
    Main,
    /// The group that names leave during a change.
    Old,
}

const CONNECT_TIMEOUT: Duration = Duration::from_millis(600);
const OLD_PREFIX: &[u8] = b"old/";
/// One node in this many has no [`Reader`].
const HANDS_BACK_ONE_IN: u64 = 5;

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
        let mut names: Vec<_> = keys.into_iter().filter(|key| !is_traffic(key)).filter_map(own).collect();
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
    /// `None` for a node that hands submitted requests back, like every store but a single Redis.
    reader: Option<Reader>,
    seen_servers: Mutex<Vec<SeenServer>>,
    /// Whether the marker is unknown while the server refuses, as on Redis. Otherwise the last one
    /// stays known.
    forgets_marker: bool,
    reports_reconnects: bool,
    has_settable_clock: bool,
    /// Whether it lists no locks, which forces an `init` at once. After the wait for a refusal, the
    /// holder would have restored its keys.
    hides_locks: bool,
    /// The time at which a probe was the first request to get through after an outage.
    reconnected_at: Mutex<Option<Instant>>,
}

/// The time in which the library has read one admitted incarnation at this address.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SeenServer {
    pub(crate) incarnation: Incarnation,
    pub(crate) first: Instant,
    pub(crate) last: Instant,
}

impl Spy {
    pub(crate) fn new(
        address: Arc<Address>,
        process: Option<usize>,
        group: Group,
        world: &World,
    ) -> Arc<Self> {
        let ledger = Arc::clone(&world.ledger);
        let reader = (world.below(HANDS_BACK_ONE_IN) != 0).then(|| Reader::start(&address, &ledger));
        Arc::new(Self {
            address,
            process,
            group,
            ledger,
            reader,
            seen_servers: Mutex::default(),
            forgets_marker: world.setting.suffers(Trouble::Forget),
            reports_reconnects: world.setting.has(Feature::Reconnects),
            has_settable_clock: !world.setting.has(Feature::MonotonicClocks),
            hides_locks: process.is_none() && world.forces_init,
            reconnected_at: Mutex::default(),
        })
    }

    pub(crate) fn process(&self) -> Option<usize> {
        self.process
    }

    pub(crate) fn seen_servers(&self) -> Vec<SeenServer> {
        self.seen_servers.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn note_seen_server(&self, incarnation: Incarnation) {
        let now = self.ledger.env.now();
        let mut seen_servers = self.seen_servers.lock().unwrap_or_else(PoisonError::into_inner);
        match seen_servers.last_mut() {
            Some(seen_server) if seen_server.incarnation == incarnation => seen_server.last = now,
            _ => seen_servers.push(SeenServer { incarnation, first: now, last: now }),
        }
    }

    /// Probes a node whose fault stays. A backend ends that with its connect timeout.
    async fn fail_to_connect(&self) -> NodeError {
        let (env, probe) = (&self.address.env, self.address.send(|node| node.probe()));
        match select(probe, env.sleep_until(env.now() + CONNECT_TIMEOUT)).await {
            Either::Left((Err(error), _)) => error,
            _ => NodeError::without_effect(&self.address.name, NodeErrorKind::Timeout, "no connection"),
        }
    }

    /// Whether the server stays cut off for this process during the recovery phase.
    fn is_faulty(&self) -> bool {
        let (node, scene) = (self.address.binding().node, &self.ledger.now().scene);
        match self.process {
            Some(process) => scene.faulty[scene.processes[process].client].contains(&node),
            None => scene.faulty.iter().all(|faulty| faulty.contains(&node)),
        }
    }

    /// Records a request and its reply in the server's [`Silence`].
    fn track<T: Send + 'static>(self: &Arc<Self>, request: NodeFuture<T>) -> NodeFuture<T> {
        let (Some(process), spy) = (self.process, Arc::clone(self)) else { return request };
        Box::pin(async move {
            let key = (spy.group, spy.address.binding().node);
            let record = |event: fn(&mut Silence, Instant)| {
                let scene = &mut spy.ledger.now().scene;
                event(scene.processes[process].silences.entry(key).or_default(), scene.now);
            };
            record(Silence::on_request);
            request.await.inspect(|_| record(Silence::on_reply))
        })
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
        let request = if op == Op::Mark { request } else { self.track(request) };
        Box::pin(async move {
            // The first poll sends the request.
            let Some(process) = self.process.filter(|_| !is_traffic(&name)) else { return request.await };
            let (node, group) = (self.address.binding().node, self.group);
            let asked = {
                let mut state = self.ledger.now();
                let (client, sent) = (state.scene.processes[process].client, state.scene.now);
                let asked = Asked { process, client, node, group, op, name, owner, sent };
                state.tell(&Event::Asked(&asked));
                asked
            };
            if op == Op::Extend && *self.reconnected_at.lock().unwrap() == Some(self.ledger.env.now()) {
                self.ledger.count("renewed at a reconnect");
            }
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

impl NodeWrapper for Spy {
    fn inner(&self) -> &Arc<dyn Node> {
        self.address.server()
    }

    fn abilities(&self) -> Abilities {
        let mut abilities = self.inner().abilities();
        abilities.settable_clock = self.has_settable_clock;
        abilities
    }

    fn forward<T: Send + 'static>(
        self: Arc<Self>,
        request: impl FnOnce(Arc<dyn Node>) -> NodeFuture<T> + Send + 'static,
    ) -> NodeFuture<T> {
        self.address.send(request)
    }

    fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
        let Some(reader) = &self.reader else {
            self.ledger.count("a request handed back");
            return Some(request);
        };
        let node = Arc::clone(&self) as Arc<dyn Node>;
        match request {
            NodeRequest::Acquire(request, callback) => {
                reader.submit("an acquire by callback", node.acquire(request), give_up_at, callback);
            }
            NodeRequest::Extend(request, callback) => {
                reader.submit("an extension by callback", node.extend(request), give_up_at, callback);
            }
            NodeRequest::Raise(request, callback) => {
                reader.submit("a raise by callback", node.raise(request), give_up_at, callback);
            }
            NodeRequest::Release(request, callback) => {
                reader.submit("a release by callback", node.release(request), give_up_at, callback);
            }
            _ => panic!("the simulation does not know this kind of request"),
        }
        None
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        if !self.reports_reconnects {
            return None;
        }

        let address = Arc::clone(&self.address);
        Some(Box::pin(async move {
            address.reconnected().await;
            Ok(())
        }))
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Arc::clone(&self).track(Box::pin(async move {
            if self.is_faulty() {
                return Err(self.fail_to_connect().await);
            }
            if let Some(process) = self.process {
                let (node, scene) = (self.address.binding().node, &mut self.ledger.now().scene);
                scene.health.on_probe(scene.processes[process].client, node, scene.now);
            }
            let was_cut_off = self.address.is_refused() || self.address.is_fresh();
            let identity = self.address.send(|node| node.probe()).await?;
            if was_cut_off {
                *self.reconnected_at.lock().unwrap() = Some(self.ledger.env.now());
            }
            let status = self.address.server().memory_status();
            let is_admitted = matches!(status, MemoryStatus::Marked(marker) if marker.floor.is_some());
            if let Some(process) = self.process.filter(|_| is_admitted) {
                let node = self.address.binding().node;
                self.ledger.now().scene.processes[process].probed.insert(node);
            }
            Ok(identity)
        }))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let sent = self.address.env.now();
            let mut examination = self.address.send(|node| node.examine()).await?;

            // A client only knows that the node has read its clock at some moment of the round
            // trip.
            let received = self.address.env.now();
            examination.clock =
                examination.clock.map(|exact| ClockReading::new(exact.at(exact.taken), sent, received));

            if let Some(process) = self.process.filter(|_| self.group == Group::Main) {
                let (node, scene) = (self.address.binding().node, &mut self.ledger.now().scene);
                scene.processes[process].examined.entry(node).or_insert(scene.now);
            }
            Ok(examination)
        })
    }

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
        let node = self.address.binding().node;
        if self.ledger.now().scene.misses_release(self.process, node, &request.owner) {
            self.ledger.count("a release missed");
            return Box::pin(std::future::ready(Ok(Released::new(true, true))));
        }

        request.name = self.group.key(&request.name);
        self.track(self.address.send(|node| node.release(request)))
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        if let Some(process) = self.process {
            self.ledger.tell(&Event::Marking { process, node: self.address.binding().node });
        }
        self.address.send(move |node| node.mark(request))
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        mut request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        if scope == PeriodScope::AllPrefixes {
            return self.address.send(move |node| node.period(scope, request));
        }

        request.name = self.group.key(&request.name);
        self.track(self.address.send(move |node| node.period(scope, request)))
    }

    fn list_periods(self: Arc<Self>, scope: PeriodScope) -> NodeFuture<NamePage> {
        let request = self.address.send(move |node| node.list_periods(scope));
        if scope == PeriodScope::AllPrefixes {
            return request;
        }

        Box::pin(async move { Ok(NamePage::new(self.group.names(request.await?.names), None)) })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        let key = self.group.key(&name);
        self.track(self.address.send(|node| node.inspect(key)))
    }

    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        let request = self.address.send(|node| node.list());
        Box::pin(async move {
            let names = self.group.names(request.await?.names);
            Ok(NamePage::new(if self.hides_locks { Vec::new() } else { names }, None))
        })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        let key = self.group.key(&name);
        self.address.send(|node| node.watch(key))
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        let place = self.place(&place);
        self.track(self.address.send(|node| node.leave_queue(place)))
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        let blocker = match blocker {
            Blocker::Holder(name) => Blocker::Holder(self.group.key(&name)),
            Blocker::Writer(name) => Blocker::Writer(self.group.key(&name)),
            Blocker::Waiter(place) => Blocker::Waiter(self.place(&place)),
            Blocker::FullQueue(place) => Blocker::FullQueue(self.place(&place)),
            other => panic!("no key is defined for {other:?}"),
        };
        self.address.send(|node| node.watch_blocker(blocker))
    }

    fn address(&self) -> &str {
        &self.address.name
    }

    fn clock(&self) -> Option<ClockReading> {
        self.address.known()?.clock()
    }

    fn memory_status(&self) -> MemoryStatus {
        let known = self.address.known().filter(|_| !(self.forgets_marker && self.address.is_refused()));
        let status = known.map_or(MemoryStatus::Unknown, |node| node.memory_status());
        if let MemoryStatus::Marked(marker) = status
            && marker.floor.is_some()
        {
            self.note_seen_server(marker.incarnation);
        }
        status
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.address.known()?.incarnation()
    }
}
