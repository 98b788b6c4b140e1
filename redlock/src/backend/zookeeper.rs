//! The ZooKeeper backend, in which one ensemble is one node. The node keeps a session open, and
//! stores each lock as an ephemeral znode.

mod attempts;
mod candidate;
mod change;
mod clash;
mod config;
mod connect;
mod diagnosis;
mod eviction;
mod examine;
mod failure;
mod four_letter_words;
mod heartbeats;
mod identity;
mod keeper;
mod leases;
mod moves;
mod opening;
mod paths;
mod period;
mod pin;
mod queue;
mod record;
mod release;
mod restart_guard;
mod session;
mod silence;
mod state;
mod survey;
mod sweep;
mod swept;
#[cfg(feature = "_tls")]
mod tls;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

pub use config::ZooKeeperConfig;

use crate::backend::access::Greeting;
use crate::backend::access::tls_files::TlsProfile;
use crate::backend::connection::dial::Dialer;
use crate::backend::connection::task::Task;
use crate::backend::marker::{incarnation_of, quarantine};
use crate::backend::settings::config_error::StoreConfigError;
use crate::compact::boxed;
use crate::env::Env;
use crate::id::{Instant, LockName};
use crate::node::{
    Abilities, AcquireRequest, ClockReading, Durability, EnsembleNode, Examination, ExtendRequest, Identity,
    Incarnation, Inspection, LateRequests, MarkRequest, MemoryStatus, NamePage, Node, NodeError,
    NodeErrorKind, NodeFuture, PeriodRecord, PeriodRequest, PeriodScope, RaiseRequest, ReleaseRequest,
    Released, Reply, Watch,
};
use crate::protections::Protections;
use change::{LockRequest, RequestKind};
use state::ZooKeeperState;

/// One ZooKeeper ensemble as a node. Version 3.5 or later.
///
/// # Znodes
/// These znodes are stored below `/prefix`, and all contain short text:
///
/// | path | lasts | holds |
/// |---|---|---|
/// | `NAME` | until it is swept | the name's fencing counter, and until when it is kept |
/// | `NAME/lock` | with the session | the owner token, the TTL in milliseconds, the session |
/// | `NAME/wait-NUMBER` | with the session | nothing: it is a waiter's place in the queue |
/// | `NAME/#redlock:pin-NUMBER` | with one request | nothing: it keeps the counter from being removed |
/// | `#redlock:periods/NAME` | until it is swept | the record of [`once_per`](crate::Lock::once_per) |
/// | `#redlock:id` | forever | a random id that tells ensembles (and prefixes) apart; a version above 0 ends its quarantine |
/// | `#redlock:top` | forever | an upper bound on all fencing counters |
/// | `#redlock:swept` | forever | the highest counter that was swept; its version changes with each sweep |
/// | `#redlock:sessions/SESSION` | with the session | nothing; its version says whether the session may still write |
///
/// In names, some characters are escaped byte by byte as `%XX`: `/`, `%`, control characters,
/// characters from U+D800 upwards, and bytes that are not UTF-8. The first character is also
/// escaped in the names `.`, `..` and `zookeeper`, and in names that begin with `#redlock:`.
///
/// Prefixes may be nested. For example, you can use the prefix `app/jobs` even if the prefix `app`
/// has a lock named `jobs`. The inner prefix then refuses the names `lock` and `wait-NUMBER`
/// (`WrongType`), because their znodes would be mistaken for the lock `jobs` and its waiters.
///
/// A name is also refused if its znode contains another program's data. A znode that is empty, or
/// whose data looks like ours (two integers), is used and later swept, so do not share a prefix
/// with other programs.
///
/// # Sessions
/// A node has one session. An ephemeral znode has no TTL, and lives as long as its session. A lock
/// is therefore granted or extended only after a **successful write**, and only while the session
/// is certain to outlast the TTL.
///
/// The leader expires a session that has not sent a heartbeat within the session timeout. A
/// heartbeat that a follower has confirmed may not have reached the leader yet, so it counts only
/// if it was sent at least [`touch_delay`](ZooKeeperConfig::touch_delay) before the write. The
/// session is certain to live for the granted timeout after the latest such heartbeat. If that is
/// not long enough, the request waits for a newer heartbeat. A TTL that is too long for the session
/// timeout is refused (`Unsupported`). All members must have the same minimum and maximum session
/// timeout.
///
/// While the connection is broken, requests fail. The holder's validity counts from before its
/// request was sent, so it ends before the session can expire. When a connection breaks or goes
/// silent, the node opens a new session, retrying at intervals of up to 2 s. The new session first
/// **fences off** the old one. Each session has a marker znode whose version every write to a lock
/// checks, and the new session changes the version of the old marker. A lock that belongs to the
/// old session moves to the new one atomically with its next extension. The old session is not
/// closed until its locks have expired.
///
/// If a client crashes, its locks are freed when its session expires. That takes the session
/// timeout plus a tick, which is longer than the TTL; see
/// [`session_timeout`](ZooKeeperConfig::session_timeout). While the client is running, its node
/// removes each lock when its TTL expires.
///
/// # Addresses
/// The node opens a session at each address, and checks that the sessions can see each other's
/// markers. It keeps the fastest session once a majority of the addresses agree, or once all that
/// reply do. An address that leads to another ensemble is ignored. If the addresses disagree and no
/// ensemble has a majority, requests fail.
///
/// # A slow or full ensemble
/// An acquire can wait for about five flushes of the servers' disks. Set the
/// [node timeout](crate::LocksBuilder::node_timeout) to six times the slowest flush, if that is
/// longer than the default.
///
/// Opening a session writes to the servers' disks, so the node requests at most one at a time from
/// each address. It tests a silent connection with the `srvr` command, and stays connected while
/// the member is working through a backlog. It gives up on the member after an eighth of the
/// session timeout or 10 s, whichever is shorter, unless its own timeouts are longer.
///
/// A member that has reached `maxClientCnxns` closes new connections. If no member grants the first
/// session, the node keeps trying for [`connect_timeout`](ZooKeeperConfig::connect_timeout), but a
/// closed port fails immediately. Allow two connections per client, because a replaced session
/// stays open for the TTL of its locks. Otherwise that session can occupy the last connection after
/// a second failure.
///
/// # Lost data
/// A ZooKeeper that has returned without its data looks new, while holders may still work. So a new
/// prefix grants no locks for the longest TTL, counted on the leader's clock from when its first
/// client has created `#redlock:id`. [`LocksBuilder::init`](crate::LocksBuilder::init) skips the
/// wait, and [`restart_guard(false)`](crate::LocksBuilder::restart_guard) turns it off.
///
/// With or without the restart guard, a running node also waits that long if it finds that the id
/// has changed. Holders can restore their locks in the meantime. A snapshot contains the same id,
/// so restoring one goes unnoticed.
///
/// # Requests
/// Each request takes two round trips. The first sends a `sync` and the reads together, and the
/// second is a transaction that checks the versions that were read. A lock that a late request
/// creates still ends in time ([`LateRequests::EndsInTime`]): the node that requested it removes it
/// when its time is up, or it disappears with the session. Once a release is confirmed, none of
/// that owner's earlier requests can take effect.
///
/// Dropping a request's future leaves it running until its deadline.
///
/// # Waiting
/// Waiters of all processes form a queue of znodes below the name, so that a release wakes only one
/// of them. A woken waiter keeps its place until its client's next acquire has been answered, for
/// at most half a second. Clients that acquire without waiting can jump the queue. If waiters die
/// or hang, the ones behind them delete their znodes once the lock has been free for 1 to 1.5 s.
///
/// ZooKeeper's sequence numbers end after 2^31 waiters under one name. The lock still works then,
/// but its waiters no longer keep their order.
///
/// [Observers](crate::Election::observe) stay out of the queue. They only read, once in each
/// [`poll_interval`](crate::Election::poll_interval).
///
/// # Counters
/// Counters follow the leader's clock, which the reply to every write reveals. Each client removes
/// ("sweeps") the expired counters of the names that it has used, at most a few hundred per second.
/// About every ten minutes, it also looks for counters that other clients have left behind (if
/// there are at most 10,000 names). One client in 16 does so while it connects as well (at most
/// 100,000 names), so that short-lived clients clean up too. The highest removed value is kept, so
/// new counters start above it whatever the clocks say. An acquire that races with a removal reads
/// its counter again.
///
/// This cleanup can delay a client's startup. If a prefix has too many names to list, clients
/// remove only their own counters.
///
/// # Drop
/// Dropping the last handle closes the session, which frees its locks immediately. The process may
/// exit before that happens, so [`Locks::shutdown`](crate::Locks::shutdown) closes a session
/// without locks, and waits up to 250 ms for that.
pub struct ZooKeeperNode {
    shared: Arc<ZooKeeperState>,
    /// The background tasks that keep the session open, and remove expired locks and counters.
    _tasks: [Task; 3],
}

impl ZooKeeperNode {
    /// Starts connecting and returns immediately; [`Node::probe`] waits for the outcome.
    ///
    /// # Errors
    /// [`StoreConfigError`] if the configuration is invalid, or a TLS file is unusable.
    pub fn start(
        config: ZooKeeperConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, StoreConfigError> {
        config.validate()?;
        #[cfg(feature = "_tls")]
        if let Some(files) = &config.server.access.tls {
            tls::check(files, &config.server.endpoints)?;
        }

        // ZooKeeper replies even if this command is disabled.
        let access =
            config.server.access.with_greeting(Greeting { request: b"ruok\n", tls_scheme: "zookeepers" });
        let dialer = Dialer::new(&access, TlsProfile::default(), &env)?;
        let shared = Arc::new(ZooKeeperState::new(config, dialer, protections));
        let tasks = [
            Task::start(&*shared.env, keeper::keep(Arc::clone(&shared))),
            Task::start(&*shared.env, release::end_in_time(Arc::clone(&shared))),
            Task::start(&*shared.env, sweep::sweep(Arc::clone(&shared))),
        ];
        Ok(Arc::new(Self { shared, _tasks: tasks }))
    }

    /// Runs a request, and gives up at `deadline`, or after the default timeout if that is `None`.
    /// Requests for the same lock name run in order. A request without a name runs concurrently
    /// with all others.
    ///
    /// The returned future keeps the node, and therefore its session, alive.
    fn run<T: Send + 'static, F: Future<Output = Result<T, NodeError>> + Send + 'static>(
        self: Arc<Self>,
        name: Option<LockName>,
        deadline: Option<Instant>,
        work: impl FnOnce(Arc<ZooKeeperState>) -> F,
    ) -> NodeFuture<T> {
        let deadline = deadline.unwrap_or_else(|| self.shared.default_deadline());
        let shared = Arc::clone(&self.shared);
        let request = boxed(work(Arc::clone(&shared)));
        let reply = self.shared.dispatch.run(name, deadline, async move { shared.in_session(request).await });
        Box::pin(async move {
            let _node = self;
            reply.await
        })
    }

    fn vote(self: Arc<Self>, request: LockRequest) -> NodeFuture<Reply> {
        self.run(Some(request.name.clone()), Some(request.deadline), |shared| async move {
            opening::prepare_write(&shared).await?;

            let acquired_name = match request.kind {
                RequestKind::Acquire(_) => Some(request.name.clone()),
                RequestKind::Extend { .. } | RequestKind::Raise(_) => None,
            };
            let reply = request.run(&shared).await;

            // Woken waiters keep their places in the queue until this acquire has finished. Let
            // them leave now.
            if let Some(name) = acquired_name {
                shared.woken.replied(&name);
            }
            reply
        })
    }
}

impl Node for ZooKeeperNode {
    fn address(&self) -> &str {
        &self.shared.address
    }

    fn abilities(&self) -> Abilities {
        let config = &self.shared.config;
        let longest = config.requested().saturating_sub(config.overhead());
        Abilities {
            longest_ttl: Some(longest),
            notification: true,
            durability: Durability::Durable,
            late_requests: LateRequests::EndsInTime,
            round_trips: 4,
            settable_clock: false,
            descriptions: true,
            outlives_holder: false,
            has_periods: true,
            watch_joins_queue: true,
            ..Abilities::default()
        }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        self.run(None, None, |shared| async move {
            let session = shared.session().await?;
            let counter_bound = Some(shared.counter_bound().await?);
            restart_guard::check_id(&shared).await?;

            let mut identity = shared.identity();
            if identity.version.is_none() {
                identity.version = four_letter_words::version(&shared, session.member).await.ok();
                shared.saw_version(identity.version.clone());
            }
            Ok(Identity {
                ceiling: counter_bound,
                id_status: Some(shared.quarantine.id_status()),
                ..identity
            })
        })
    }

    fn reconnect(&self) -> Option<NodeFuture<()>> {
        Some(self.shared.state.reconnect(&self.shared.address))
    }

    fn acquire(self: Arc<Self>, request: AcquireRequest) -> NodeFuture<Reply> {
        let AcquireRequest { name, owner, ttl, deadline, fence, description, .. } = request;
        self.vote(LockRequest { name, owner, ttl, deadline, description, kind: RequestKind::Acquire(fence) })
    }

    fn extend(self: Arc<Self>, request: ExtendRequest) -> NodeFuture<Reply> {
        let ExtendRequest { name, owner, ttl, deadline, fence, restore, description, .. } = request;
        let kind = RequestKind::Extend { fence, restore };
        self.vote(LockRequest { name, owner, ttl, deadline, description, kind })
    }

    fn raise(self: Arc<Self>, request: RaiseRequest) -> NodeFuture<Reply> {
        let RaiseRequest { name, owner, ttl, deadline, fence, .. } = request;
        let kind = RequestKind::Raise(fence);
        self.vote(LockRequest { name, owner, ttl, deadline, description: None, kind })
    }

    fn release(self: Arc<Self>, request: ReleaseRequest) -> NodeFuture<Released> {
        self.run(Some(request.name.clone()), None, |shared| async move {
            opening::prepare_write(&shared).await?;
            shared.release(&request.name, request.owner).await
        })
    }

    /// The list also includes names that are not locked but still have a counter.
    fn list(self: Arc<Self>) -> NodeFuture<NamePage> {
        self.run(None, None, |shared| async move {
            let session = shared.session().await?;
            let listed = session.client.list_children(shared.tree.shown_root()).await;
            let parts = session::found(listed).map_err(|error| shared.failed(error))?.unwrap_or_default();
            let names = parts.iter().filter_map(|part| shared.tree.listed_name(part)).collect();
            Ok(NamePage::last(names, restart_guard::validate_vacancy(&shared).await))
        })
    }

    fn period(
        self: Arc<Self>,
        _scope: PeriodScope,
        request: PeriodRequest,
    ) -> NodeFuture<Option<PeriodRecord>> {
        self.run(None, None, |shared| shared.period(request))
    }

    fn list_periods(self: Arc<Self>, _scope: PeriodScope) -> NodeFuture<NamePage> {
        self.run(None, None, ZooKeeperState::list_periods)
    }

    fn inspect(self: Arc<Self>, name: LockName) -> NodeFuture<Inspection> {
        self.run(Some(name.clone()), None, |shared| async move { shared.inspect(&name).await })
    }

    fn watch(self: Arc<Self>, name: LockName) -> NodeFuture<Watch> {
        if self.shared.config.for_reader {
            let detail = "a reader cannot join the wait queue".to_owned();
            return Box::pin(std::future::ready(Err(self.shared.error(NodeErrorKind::Unsupported, detail))));
        }
        Box::pin(async move { queue::watch(Arc::clone(&self.shared), name).await })
    }

    fn examine(self: Arc<Self>) -> NodeFuture<Examination> {
        self.run(None, None, |shared| async move {
            let session = shared.session().await?;
            examine::examine(&shared, &session).await
        })
    }

    fn incarnation(&self) -> Option<Incarnation> {
        self.shared.identity().instance.map(incarnation_of)
    }

    fn mark(self: Arc<Self>, request: MarkRequest) -> NodeFuture<MemoryStatus> {
        let address = Arc::clone(&self.shared.address);
        let admit = |shared: Arc<ZooKeeperState>| async move { restart_guard::admit(&shared).await };
        quarantine::mark(&address, request, || self.run(None, None, admit))
    }

    fn clock(&self) -> Option<ClockReading> {
        self.shared.clock()
    }
}

impl EnsembleNode for ZooKeeperNode {
    fn describe_pending_lookup(&self) -> Option<String> {
        self.shared.dialer.describe_pending_lookup()
    }

    fn longest_ttl_of_session(&self) -> Option<Duration> {
        let timeout = self.shared.state.now().session()?.timeout;
        Some(timeout.saturating_sub(self.shared.config.overhead()))
    }

    fn close_idle_sessions(&self) -> BoxFuture<'_, ()> {
        Box::pin(keeper::close_if_idle(&self.shared))
    }
}

impl fmt::Debug for ZooKeeperNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ZooKeeperNode").field("address", &self.shared.address).finish_non_exhaustive()
    }
}
