//! A Redis Cluster as one node: each request goes to the master of its name's slot.
//!
//! Every master has a [`RedisNode`] with its own connection, clock and deadlines. This module finds the
//! master of each slot, and never has two copies of one request in flight.

mod findings;
mod map;
mod refresh;

use std::fmt;
use std::sync::{Arc, Mutex};

use fred::util::redis_keyslot;
use futures::future::BoxFuture;
use tokio::sync::Notify;

use crate::backend::common::endpoint::Endpoint;
use crate::backend::common::task::{Task, within};
use crate::backend::redis::RedisNode;
use crate::backend::redis::codec::keys;
use crate::backend::redis::config::topology::Topology;
use crate::backend::redis::config::{RedisConfig, RedisConfigError};
use crate::backend::redis::transport::topology_query::TopologyQueries;
use crate::compact::join_all;
use crate::env::{Env, lock};
use crate::id::{Instant, LockName};
use crate::node::{
    Abilities, AcquireRequest, Blocker, ClockReading, Examination, ExtendRequest, FindingKind, Identity,
    Inspection, NamePage, Node, NodeError, NodeErrorKind, NodeFuture, PeriodRecord, PeriodRequest,
    QueuePlace, RaiseRequest, ReleaseRequest, Released, Reply, RevokeRequest, Severity, Watch,
};
use crate::protections::Protections;
use map::{SlotMap, View};
use refresh::ClusterState;

/// A Redis Cluster as one node of the lock, given by [`RedisConfig::cluster`].
///
/// The node keeps one connection to each master, as [`RedisNode`] does. It reads the slots again when a
/// member says that a name has moved, when a connection is lost, and while a master cannot be reached, at
/// most twenty times a second. A request for a name that has moved is sent once more, to the new master.
/// Dropping the last reference closes all connections.
///
/// [`RedisConfig::cluster`] says what a Cluster does not guarantee. It keeps no marker, so the [restart
/// guard](crate::LocksBuilder::restart_guard) does not cover it. The ACL user needs the permissions of a
/// [`RedisNode`], and `CLUSTER SLOTS`.
pub struct RedisClusterNode {
    address: Arc<str>,
    state: Arc<ClusterState>,
    /// The task that refreshes the slot map.
    _task: Task,
}

impl RedisClusterNode {
    /// Begins to connect. Returns at once; [`Node::probe`] waits for the outcome.
    ///
    /// # Errors
    /// [`RedisConfigError`] if the configuration cannot work whatever the servers do, or is not that of a Cluster.
    pub fn start(
        config: RedisConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, RedisConfigError> {
        config.validate()?;
        let Topology::Cluster { seeds } = config.topology.clone() else {
            return Err(RedisConfigError::Topology { expected: "a Cluster; one master is a RedisNode" });
        };
        let dialer = config.dialer(&env)?;
        let address = config.address().into();
        let state = Arc::new(ClusterState {
            config,
            dialer,
            queries: TopologyQueries::default(),
            protections,
            env,
            seeds,
            view: tokio::sync::watch::Sender::new(View::Starting),
            refresh_due: Notify::new(),
            informant: Mutex::new(None),
            retired_lag_micros: Mutex::new(0),
        });
        let task = Task::start(&*state.env, refresh::run(Arc::clone(&state)));
        Ok(Arc::new(Self { address, state, _task: task }))
    }

    /// Sends a request to the master of the name's slot. Returns the reply and that master.
    async fn route<T>(
        &self,
        name: &LockName,
        send: &(dyn Fn(Arc<RedisNode>) -> NodeFuture<T> + Sync),
    ) -> Result<(T, Arc<RedisNode>), NodeError> {
        let slot = redis_keyslot(&keys::main(&self.state.config.prefix, name));
        let map = self.map()?;
        let first = self.master(&map, slot)?;
        let error = match send(Arc::clone(&first)).await {
            Ok(reply) => return Ok((reply, first)),
            Err(error) if error.kind == NodeErrorKind::Moved => error,
            Err(error) => return Err(self.on_master_error(error)),
        };
        // The request had no effect. The member that replied knows where the slot is now.
        self.state.request_refresh(first.server());
        let next = self.master_after_refresh(&map, slot).await;
        match next.filter(|next| !Arc::ptr_eq(next, &first)) {
            Some(next) => match send(Arc::clone(&next)).await {
                Ok(reply) => Ok((reply, next)),
                Err(error) => Err(self.on_master_error(error)),
            },
            None => Err(self.on_master_error(error)),
        }
    }

    /// The master of the slot after the next look at the Cluster. `None`: the look does not end in time.
    fn master_after_refresh<'a>(
        &'a self,
        old: &'a Arc<SlotMap>,
        slot: u16,
    ) -> BoxFuture<'a, Option<Arc<RedisNode>>> {
        Box::pin(async move {
            let mut view = self.state.view.subscribe();
            let newer = |view: &View| matches!(view, View::Known(map) if !Arc::ptr_eq(map, old));
            let limit = self.state.config.access.connect_timeout;
            let changed = within(&*self.state.env, limit, view.wait_for(newer)).await?.ok()?;
            match &*changed {
                View::Known(map) => map.master(slot).cloned(),
                _ => None,
            }
        })
    }

    fn map(&self) -> Result<Arc<SlotMap>, NodeError> {
        match &*self.state.view.borrow() {
            View::Known(map) => Ok(Arc::clone(map)),
            View::Starting => Err(NodeError::without_effect(
                &self.address,
                NodeErrorKind::Unreachable,
                "not connected: still reading the Cluster's slots",
            )),
            View::Unknown(failure) => Err(failure.to_error(&self.address)),
        }
    }

    /// Joins the lists of the masters. `requests` has the next request of each master that is not finished.
    fn next_page(self: Arc<Self>, mut requests: Vec<NodeFuture<NamePage>>) -> NodeFuture<NamePage> {
        Box::pin(async move {
            let Some(request) = requests.pop() else { return Ok(NamePage::new(Vec::new(), None)) };
            let page = request.await.map_err(|error| self.on_master_error(error))?;
            requests.extend(page.next);
            Ok(NamePage::new(page.names, Some(self.next_page(requests))))
        })
    }

    fn master(&self, map: &SlotMap, slot: u16) -> Result<Arc<RedisNode>, NodeError> {
        map.master(slot).cloned().ok_or_else(|| {
            self.state.refresh_due.notify_one();
            let detail = format!("no master of the Cluster keeps slot {slot} now");
            NodeError::without_effect(&self.address, NodeErrorKind::NotReady, detail)
        })
    }

    /// Turns an error of one master into one of the Cluster. If another look at the slots may help, it is
    /// requested.
    fn on_master_error(&self, error: NodeError) -> NodeError {
        use NodeErrorKind::{Disconnected, Moved, NotReady, ReadOnly, Unreachable};
        if matches!(error.kind, Disconnected | Moved | NotReady | ReadOnly | Unreachable) {
            self.state.refresh_due.notify_one();
        }
        let (kind, detail) = match error.kind {
            Moved => (NotReady, "the name's slot is changing masters, and its new one is not known yet"),
            kind => (kind, &error.detail[..]),
        };
        let detail = format!("master {}: {detail}", error.node);
        NodeError { node: Arc::clone(&self.address), kind, detail, is_of_member: true, ..error }
    }

    /// Whether no other master can still run a request with the deadline `unsettled`: the slot may have had
    /// another master when the request was sent. This goes by the masters' clocks, as their last replies have
    /// shown them.
    fn is_settled_elsewhere(&self, unsettled: Instant, replier: &Arc<RedisNode>) -> bool {
        if !self.state.protections.settle_everywhere() {
            return true;
        }
        let now = self.state.env.now();
        let Ok(map) = self.map() else { return false };
        let mut others = map.masters().iter().filter(|master| !Arc::ptr_eq(master, replier));
        let retired_lag_micros = *lock(&self.state.retired_lag_micros);
        let clock_lag = std::time::Duration::from_micros(retired_lag_micros);
        now > unsettled.saturating_add(clock_lag)
            && others.all(|other| {
                let clock = other.node_clock();
                clock
                    .settled_after(unsettled)
                    .is_none_or(|settled| clock.at(now).is_some_and(|at| at > settled))
            })
    }
}

impl RedisConfig {
    /// Turns the address of one server into the seed of a Cluster.
    pub(crate) fn into_cluster(self) -> Self {
        if self.topology != Topology::Fixed || self.socket.is_some() {
            return self;
        }
        Self { topology: Topology::Cluster { seeds: vec![self.endpoint()] }, ..self }
    }
}

impl RedisNode {
    /// The endpoint of this node's server.
    fn server(&self) -> Endpoint {
        self.state.config.endpoint()
    }
}

impl Node for RedisClusterNode {
    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        Abilities { notification: true, descriptions: true, ..Abilities::default() }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            let mut view = self.state.view.subscribe();
            // The sender lives in `self`, so that this cannot fail.
            drop(view.wait_for(|view| !matches!(view, View::Starting)).await);
            let map = self.map()?;
            let replies = join_all(map.masters().iter().map(|master| Arc::clone(master).probe())).await;
            let (known, failed): (Vec<_>, Vec<_>) = replies.into_iter().partition(Result::is_ok);
            // Failures that do not heal by themselves come first.
            match failed
                .into_iter()
                .min_by_key(|reply| reply.as_ref().is_err_and(|error| error.kind.is_transient()))
            {
                Some(failed) => failed.map_err(|error| self.on_master_error(error)),
                None => Ok(combined(known.into_iter().flatten())),
            }
        })
    }

    fn acquire(self: Arc<Self>, mut request: AcquireRequest) -> NodeFuture<Reply> {
        // The queue of a semaphore and its permits lie in different slots, which one script cannot use.
        request.place.take_if(|place| place.queue.permit().is_some());
        Box::pin(
            async move { Ok(self.route(&request.name, &|master| master.acquire(request.clone())).await?.0) },
        )
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        Box::pin(
            async move { Ok(self.route(&request.name, &|master| master.extend(request.clone())).await?.0) },
        )
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        Box::pin(
            async move { Ok(self.route(&request.name, &|master| master.raise(request.clone())).await?.0) },
        )
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        Box::pin(async move {
            let (released, by) = self.route(&request.name, &|master| master.release(request.clone())).await?;
            let elsewhere =
                request.unsettled.is_none_or(|unsettled| self.is_settled_elsewhere(unsettled, &by));
            Ok(Released { settled: released.settled && elsewhere, ..released })
        })
    }

    fn can_revoke(&self) -> bool {
        true
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        Box::pin(
            async move { Ok(self.route(&request.name, &|master| master.revoke(request.clone())).await?.0) },
        )
    }

    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        Box::pin(async move { self.list_pages().await?.into_all().await })
    }

    fn list_pages(self: Arc<Self>) -> NodeFuture<NamePage> {
        Box::pin(async move {
            let masters =
                self.map()?.masters().iter().map(|master| Arc::clone(master).list_pages()).collect();
            self.next_page(masters).await
        })
    }

    fn has_periods(&self) -> bool {
        true
    }

    fn period(self: Arc<Self>, request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        Box::pin(
            async move { Ok(self.route(&request.name, &|master| master.period(request.clone())).await?.0) },
        )
    }

    fn list_periods(self: Arc<Self>) -> NodeFuture<NamePage> {
        Box::pin(async move {
            let masters =
                self.map()?.masters().iter().map(|master| Arc::clone(master).list_periods()).collect();
            self.next_page(masters).await
        })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        Box::pin(async move { Ok(self.route(&name, &|master| master.inspect(name.clone())).await?.0) })
    }

    /// The master of the name's slot tells the waiter. If the slot moves, the waiter learns of a release
    /// late, or by looking again.
    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        Box::pin(async move { Ok(self.route(&name, &|master| master.watch(name.clone())).await?.0) })
    }

    fn can_share(&self) -> bool {
        true
    }

    fn has_queue(&self) -> bool {
        true
    }

    fn leave_queue(self: Arc<Self>, place: QueuePlace) -> NodeFuture<()> {
        Box::pin(async move {
            self.route(&place.queue, &|master| master.leave_queue(place.clone())).await.map(drop)
        })
    }

    fn watch_blocker(self: Arc<Self>, blocker: Blocker) -> NodeFuture<Watch> {
        Box::pin(async move {
            Ok(self.route(blocker.name(), &|master| master.watch_blocker(blocker.clone())).await?.0)
        })
    }

    /// The findings of all masters that reply, each once. Membership in a Cluster is only a note here.
    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let map = self.map()?;
            let replies = map.masters().iter().map(|master| Arc::clone(master).examine());
            let mut all = Examination::new(vec![FindingKind::Other {
                severity: Severity::Note,
                what: "is a Cluster, which has no restart guard: after a failover or restart it can grant \
                       a held lock again"
                    .to_owned(),
                advice: Some("use independent masters if two holders would do harm".to_owned()),
            }]);
            let (mut of_masters, mut absent) = (Vec::new(), Vec::new());
            for (master, reply) in map.masters().iter().zip(join_all(replies).await) {
                let Examination {
                    findings, eviction_policy, clock, round_trips, processes, expiring, ..
                } = match reply {
                    Ok(examination) => examination,
                    Err(error) => {
                        absent.push(self.on_master_error(error));
                        continue;
                    }
                };
                all.processes.extend(processes);
                // The masters share their TLS settings.
                all.expiring = expiring;
                of_masters.push((master.address(), findings));
                all.eviction_policy = all.eviction_policy.or(eviction_policy);
                all.clock = all.clock.or(clock);
                all.round_trips.extend(round_trips);
            }
            all.findings.extend(findings::merge(&of_masters));
            all.without(absent)
        })
    }

    /// The clock of one master, which stays the same as long as it is a master. Readings of several clocks
    /// would look like one that jumps.
    fn clock(&self) -> Option<ClockReading> {
        let map = self.map().ok()?;
        let readings = map.masters().iter().filter_map(|master| Some((master.address(), master.clock()?)));
        readings.min_by_key(|&(address, _)| address).map(|(_, reading)| reading)
    }
}

/// A Cluster is identified by all its masters together.
fn combined(masters: impl Iterator<Item = Identity>) -> Identity {
    let (mut instances, mut versions, mut processes) = (Vec::new(), Vec::new(), Vec::new());
    for master in masters {
        instances.extend(master.instance);
        versions.extend(master.version);
        processes.extend(master.processes);
    }
    instances.sort_unstable();
    versions.sort_unstable();
    versions.dedup();
    Identity {
        instance: (!instances.is_empty()).then(|| instances.join("+")),
        version: Some(versions.join(", ")),
        processes,
        ..Identity::default()
    }
}

impl fmt::Debug for RedisClusterNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisClusterNode").field("address", &self.address).finish_non_exhaustive()
    }
}
