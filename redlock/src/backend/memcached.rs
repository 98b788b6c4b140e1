//! memcached as a node.

mod addresses;
mod canary;
mod clock;
mod codec;
mod config;
mod connection;
mod counter;
mod ends;
mod eviction;
mod examine;
mod failure;
#[cfg(fuzzing)]
pub mod fuzz;
mod keys;
mod link;
mod marking;
mod operations;
mod pending;
mod period;
mod shard;
mod stats;
#[cfg(test)]
mod tests;
mod version;
mod vote;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;

pub use config::{MemcachedConfig, TlsFiles};

use shard::Shard;

use crate::backend::connection::dispatch::Dispatch;
use crate::backend::connection::task::Task;
use crate::backend::examine::diagnosis;
use crate::backend::examine::findings;
use crate::backend::settings::config_error::StoreConfigError;
use crate::env::Env;
use crate::id::{Instant, LockName};
#[cfg(doc)]
use crate::node::NodeErrorKind;
use crate::node::{
    Abilities, AcquireRequest, ClockReading, Durability, Examination, ExtendRequest, Identity, Incarnation,
    Inspection, LateRequests, MarkRequest, MemoryStatus, Node, NodeError, NodeFuture, NodeRequest,
    PeriodLoss, PeriodRecord, PeriodRequest, PeriodScope, RaiseRequest, ReleaseRequest, Released, Reply,
    ReplyTo, RevokeRequest,
};
use crate::protections::Protections;

/// The minimum timeout of a request. It matters only if the server keeps trickling replies, because
/// a silent connection is closed anyway.
const MIN_TIMEOUT: Duration = Duration::from_secs(10);

/// A node that consists of one memcached, or of several across which locks are sharded.
///
/// The server must be version 1.6 or later, with CAS values enabled (no `-C`). Before 1.6.13, a
/// release needs free memory, so a full server keeps the lock until its TTL expires.
///
/// ElastiCache Serverless is always refused, and so is memcached's built-in proxy if the restart
/// guard is enabled, because both hide restarts of the servers behind them. An address whose
/// connections alternate between several servers, such as that of a load balancer, is refused with
/// [`NodeErrorKind::Foreign`]. So is a host name whose addresses lead to different servers when the
/// node first connects.
///
/// The node connects in the background and stays connected. After a failure it retries with a
/// randomised backoff of at most 2 s. Requests fail immediately while there is no connection.
/// Dropping the last reference closes the connection.
///
/// # What is kept there
/// A lock is the item `prefix:name`, which contains an owner token. The Go framework *due* stores
/// locks in the same way, so its services can share them (but they are unaware of the
/// [restart guard](MemcachedConfig::restart_guard)). Some names are not valid memcached keys: those
/// longer than 250 bytes including the prefix, and those with spaces or control characters. These
/// are escaped and stored under `#redlock:`. Every name that was locked recently also has a fencing
/// counter, `#redlock:aux:prefix:name`. The restart guard adds `#redlock:marker`, `#redlock:id`,
/// `#redlock:top` and, since memcached 1.6.25, `#redlock:canary:...`.
///
/// # How long a lock lives
/// TTLs are rounded up to whole seconds, and the longest is 30 days. The expiry is stored as an
/// absolute server time. A request that runs late, for example because the server was paused,
/// therefore does not make the lock last any longer.
///
/// memcached reports its time in whole seconds, so an unreleased lock stays up to three seconds
/// longer than its TTL, however often it was renewed. If the reply to a renewal is lost, the next
/// renewal can add another three seconds, once. A revocation rounds the expiry up again, so it
/// takes up to the TTL plus 8 s.
///
/// If the server's clock falls behind, a lock can stay for its TTL plus 8 s. If that clock skips a
/// second, a lock can expire one round trip before its TTL, so keep round trips below the drift
/// allowance, which is 1 % of the TTL. memcached cannot store expiry dates after January 2038.
///
/// # Periods
/// A restart erases the records of [`once_per`](crate::Lock::once_per), and memcached cannot list
/// them. So periodic jobs work only if it is a minority in a quorum of other stores.
///
/// # Fencing tokens without the restart guard
/// A lost counter restarts from the current time. The server's clock is too coarse for that, so
/// tokens follow the client's wall clock, and a new counter starts one second ahead of it.
///
/// Tokens keep increasing across a restart or a flush under three conditions. The clocks of all
/// clients and of the server's machine must differ by less than a second. The clients' clocks must
/// differ by less than the age of the lost counter. And no clock may be set back.
///
/// A wall clock that is more than 4 s from the server's time is ignored. So even if a client's
/// clock is wrong, its token exceeds all tokens that were issued at least 12 s earlier, provided
/// that no clock was set back.
///
/// # What memcached cannot do
/// memcached is a cache, so it may lose data. This table shows the consequences and what to do
/// about them:
///
/// | event | what becomes of locks | what this node does |
/// |---|---|---|
/// | restart, crash | all are forgotten | with the restart guard: refuses new locks until `maxExpiration` has passed; holders are given their locks back. Without it, the next caller gets the lock immediately, while the holder still believes that it holds it |
/// | `flush_all` | all are forgotten | the same as after a restart: the flush also removes the marker or its canary. Start the server with `-F` to forbid flushes |
/// | eviction | individual locks are forgotten, when the memory is full | refuses new locks from the first evicted item until the server restarts, unless [eviction is allowed](MemcachedConfig::allow_eviction). Renewals and releases go on, and a holder notices a missing lock at its next renewal. Start the server with `-M`, for locks alone, with far more memory than it needs |
/// | a full server with `-M` | stay | new locks, and renewals, are refused: holders lose them when they end |
/// | SIGSTOP, a machine that sleeps | stay; those that were due to expire meanwhile do so when it resumes | nothing is needed |
///
/// With one server and no restart guard, a restart or a flush can give a lock two holders at once.
/// Fencing tokens then still protect the resources that check them. The counters are lost too, but
/// tokens follow the clocks as described above. In a quorum with the restart guard, it is harmless
/// if one server loses its data.
///
/// On a server without `-M`, an acquire also reads the server's statistics, which are about 2 KB,
/// in the same round trip. Acquires that are sent together share one reading. Do not run
/// `stats reset` there, because that hides earlier evictions. So does a restart with a memory file
/// (`-e`), which keeps the marker and resets the counters.
///
/// A full server can also drop items when it moves memory between item sizes, even with `-M`. Older
/// versions count those items only when the move ends, and a server with `-M` is checked only every
/// 15 s. So start it with `-o no_slab_reassign` too. extstore is refused if `ext_item_size` is below
/// its default of 512, because it can then move a lock to disk, and drop it there.
///
/// This node makes some checks that *due* does not. It compares the owner as well as the CAS value,
/// because a restarted server reuses CAS values. It refuses TTLs above 30 days, which would allow
/// two owners, and rounds up TTLs below a second, which would never expire. It also accounts for
/// requests that run late.
///
/// # Several servers
/// With [`MemcachedConfig::sharded`], each lock is stored on one of several servers, chosen in the
/// same way as in *due*. Together they form one node with one vote, which is only as reliable as
/// its worst server: [`probe`](Node::probe) succeeds only if all of them reply. Such a node has no
/// restart guard, because one marker cannot cover several servers. It never restores a lock on a
/// server that has lost it. For safety, use independent servers as the nodes of a quorum instead.
pub struct MemcachedNode {
    address: Arc<str>,
    env: Arc<dyn Env>,
    config: Arc<MemcachedConfig>,
    /// One for each server. A configuration has at least one.
    shards: Vec<Arc<Shard>>,
    dispatch: Arc<Dispatch>,
    /// The background tasks that keep the servers connected.
    _tasks: Vec<Task>,
}

impl MemcachedNode {
    /// Starts connecting and returns immediately; [`Node::probe`] waits for the outcome. Blocks the
    /// thread while it reads TLS files.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the configuration is invalid.
    pub fn start(
        config: MemcachedConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, StoreConfigError> {
        config.validate()?;
        let dialer = config.dialer(&env)?;
        let address: Arc<str> = config.address().into();
        let config = Arc::new(config);

        let servers = config.server.endpoints.iter().cloned();
        let shards: Vec<_> = servers
            .map(|server| Shard::new(&address, server, &config, Arc::clone(&dialer), &env, protections))
            .collect();
        let tasks = shards.iter().map(|shard| Task::start(&*env, link::keep(Arc::clone(shard)))).collect();

        let dispatch = Dispatch::new(&address, &env);
        Ok(Arc::new(Self { address, env, config, shards, dispatch, _tasks: tasks }))
    }

    /// The server that stores this lock. Fails if it is not connected, so that the request fails
    /// immediately instead of being queued.
    fn connected_shard(&self, name: &LockName) -> Result<Arc<Shard>, NodeError> {
        let shard = match self.only() {
            Some(only) => Arc::clone(only),
            None => self.shard_of_key(&keys::main(&self.config.server.prefix, name)),
        };

        shard.session()?;
        Ok(shard)
    }

    /// The deadline for a request that starts now.
    fn deadline(&self) -> Instant {
        self.env.now().saturating_add(self.config.server.access.reply_timeout(MIN_TIMEOUT))
    }

    fn shard_of_key(&self, main: &[u8]) -> Arc<Shard> {
        Arc::clone(&self.shards[keys::server_of(main, self.shards.len())])
    }

    /// Runs a request on the server that stores the lock, after all earlier requests for the same
    /// lock.
    fn run<T, F>(
        self: Arc<Self>,
        name: LockName,
        work: impl FnOnce(Arc<Shard>) -> F + Send + 'static,
    ) -> NodeFuture<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, NodeError>> + Send + 'static,
    {
        Box::pin(async move {
            let shard = self.connected_shard(&name)?;
            self.dispatch.run(Some(name), self.deadline(), work(shard)).await
        })
    }

    /// Like [`run`](Self::run), but passes the result to a callback.
    fn send<T: Send + 'static, F: Future<Output = Result<T, NodeError>> + Send>(
        &self,
        name: LockName,
        give_up_at: Instant,
        callback: ReplyTo<T>,
        work: impl FnOnce(Arc<Shard>) -> F + Send + 'static,
    ) {
        match self.connected_shard(&name) {
            Ok(shard) => {
                self.dispatch.submit(Some(name), give_up_at, self.deadline(), || work(shard), callback)
            }
            Err(error) => callback(Err(error)),
        }
    }

    /// The node's only server, or `None` if the node is sharded.
    fn only(&self) -> Option<&Arc<Shard>> {
        match self.shards.as_slice() {
            [only] => Some(only),
            _ => None,
        }
    }
}

/// Waits until the first attempt to connect has ended, and reads the server's identity.
async fn probe(shard: &Shard) -> Result<Identity, NodeError> {
    let session = shard.state.first().await.map_err(|failure| failure.to_error(&shard.node))?;
    shard.read_identity(&session).await
}

async fn examine(shard: &Shard) -> Result<Examination, NodeError> {
    let session = shard.session()?;
    let examination = shard.examine(&session).await.map_err(|failure| failure.to_error(&shard.node))?;
    Ok(Examination { processes: vec![session.process_at_address], ..examination })
}

/// Merges another server's examination into that of the node. The findings are merged separately.
fn merge_examinations(mut merged: Examination, other: Examination) -> Examination {
    merged.round_trips.extend(other.round_trips);
    merged.forecasts.extend(other.forecasts);
    merged.processes.extend(other.processes);
    // The servers may be on several machines.
    merged.host = None;
    merged
}

impl Node for MemcachedNode {
    fn address(&self) -> &str {
        &self.address
    }

    fn abilities(&self) -> Abilities {
        Abilities {
            fencing: true,
            ttl_granularity: Duration::from_secs(1),
            longest_ttl: Some(shard::MAX_TTL),
            notification: false,
            durability: Durability::None,
            late_requests: LateRequests::EndsInTime,
            round_trips: 3,
            settable_clock: false,
            descriptions: true,
            can_revoke: true,
            has_periods: true,
            period_loss: Some(PeriodLoss::Restart),
            needs_regular_checks: true,
            counts_from_coarse_clock: !self.config.is_guarded(),
            guard_gap: self.config.guard_gap(),
            ..Abilities::default()
        }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        Box::pin(async move {
            let mut identities = try_join_all(self.shards.iter().map(|shard| probe(shard)))
                .await
                .map_err(|error| NodeError { is_of_member: self.shards.len() > 1, ..error })?;

            // Report the oldest version, because it limits what the node can do. Sharded servers
            // have no instance id.
            let version = identities.iter().filter_map(|identity| identity.version.clone()).min();
            let processes = identities.iter().flat_map(|identity| identity.processes.clone()).collect();
            Ok(Identity { version, processes, ..identities.swap_remove(0) })
        })
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        Some(self.only()?.state.reconnect(&self.address))
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        self.run(request.name.clone(), |shard| shard.acquire(request))
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        self.run(request.name.clone(), |shard| shard.extend(request))
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        self.run(request.name.clone(), |shard| shard.raise(request))
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.run(request.name.clone(), |shard| shard.release(request))
    }

    fn submit(self: Arc<Self>, request: NodeRequest, give_up_at: Instant) -> Option<NodeRequest> {
        match request {
            NodeRequest::Acquire(request, to) => {
                self.send(request.name.clone(), give_up_at, to, |shard| shard.acquire(request));
            }
            NodeRequest::Extend(request, to) => {
                self.send(request.name.clone(), give_up_at, to, |shard| shard.extend(request));
            }
            NodeRequest::Raise(request, to) => {
                self.send(request.name.clone(), give_up_at, to, |shard| shard.raise(request));
            }
            NodeRequest::Release(request, to) => {
                self.send(request.name.clone(), give_up_at, to, |shard| shard.release(request));
            }
        }
        None
    }

    fn revoke(self: Arc<Self>, request: RevokeRequest) -> NodeFuture<Reply> {
        self.run(request.name.clone(), |shard| shard.revoke(request))
    }

    fn period(
        self: Arc<Self>,
        scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        let main = keys::main(scope.prefix(&self.config.server.prefix), &request.name);
        Box::pin(async move {
            let shard = self.shard_of_key(&main);
            // Wait for the first connection attempt. A process that has just started can get its
            // lock from a quorum before this node is connected.
            shard.state.first().await.map_err(|failure| failure.to_error(&self.address))?;
            self.dispatch.run(Some(request.name.clone()), self.deadline(), shard.period(main, request)).await
        })
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        self.run(name.clone(), |shard| shard.inspect(name))
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        Box::pin(async move {
            let mut examinations = Vec::new();
            let mut of_servers = Vec::new();
            let mut absent = Vec::new();
            for shard in &self.shards {
                match examine(shard).await {
                    Ok(examination) => {
                        of_servers.push((shard.server.to_string(), examination.findings.clone()));
                        examinations.push(examination);
                    }
                    Err(error) => absent.push(error),
                }
            }

            let mut merged = examinations.into_iter().reduce(merge_examinations).unwrap_or_default();
            merged.findings = findings::merge(&of_servers);
            merged.address_check = Some(diagnosis::on_io_thread(&self.env, &self, |node, _| {
                Box::pin(async move { addresses::check_all(&node.shards).await })
            }));
            merged.with_failed_members(absent)
        })
    }

    /// With several servers, the reading is a range that covers all their clocks.
    fn clock(&self) -> Option<ClockReading> {
        let (first, others) = self.shards.split_first()?;
        let mut all = first.clock().reading()?;

        for shard in others {
            let reading = shard.clock().reading()?;
            all.least = all.least.min(reading.least);
            all.most = all.most.max(reading.most);
            all.taken = all.taken.min(reading.taken);
        }

        Some(all)
    }

    fn memory_status(&self) -> MemoryStatus {
        match self.only() {
            Some(shard) => shard.session().map_or(MemoryStatus::Unknown, |session| session.marker.status()),
            None => MemoryStatus::Unguarded,
        }
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.only()?.session().ok()?.incarnation()
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        Box::pin(async move {
            match self.only() {
                Some(shard) => shard.change_marker(&request).await,
                None => Ok(MemoryStatus::Unguarded),
            }
        })
    }

    fn swap_roster(self: Arc<Self>, expected: Vec<u8>, new: Vec<u8>) -> NodeFuture<Vec<u8>> {
        Box::pin(async move { self.shards[0].swap_roster(&expected, &new).await })
    }
}

impl fmt::Debug for MemcachedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemcachedNode").field("address", &self.address).finish_non_exhaustive()
    }
}
