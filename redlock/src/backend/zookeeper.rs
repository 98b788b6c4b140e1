//! ZooKeeper as a node. One ensemble is a node, which keeps a session open and has an ephemeral znode for
//! every lock.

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
mod session;
mod silence;
mod state;
mod survey;
mod sweep;
mod swept;
#[cfg(feature = "_tls")]
mod tls;
mod url;

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;

pub use config::{ZooKeeperConfig, ZooKeeperConfigError};

use crate::backend::common::dial::Dialer;
use crate::backend::common::incarnation_of;
use crate::backend::common::task::Task;
use crate::backend::common::tls_files::TlsProfile;
use crate::compact::boxed;
use crate::env::Env;
use crate::id::{Instant, LockName};
use crate::node::{
    Abilities, AcquireRequest, ClockReading, Durability, EnsembleNode, Examination, ExtendRequest, Identity,
    Incarnation, Inspection, LateRequests, NamePage, Node, NodeError, NodeErrorKind, NodeFuture,
    PeriodRecord, PeriodRequest, RaiseRequest, ReleaseRequest, Released, Reply, Watch,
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
/// | `NAME/wait-NUMBER` | with the session | nothing: somebody waits |
/// | `NAME/#redlock:pin-NUMBER` | with one request | nothing: it keeps the counter from being removed |
/// | `#redlock:periods/NAME` | until it is swept | the record of [`once_per`](crate::Lock::once_per) |
/// | `#redlock:id` | forever | a random id that tells ensembles (and prefixes) apart |
/// | `#redlock:top` | forever | a bound: no fencing counter is above it |
/// | `#redlock:swept` | forever | the highest counter that was swept; its version changes with each sweep |
/// | `#redlock:sessions/SESSION` | with the session | nothing; its version says whether the session may still write |
///
/// Names are escaped byte by byte as `%XX` where they have `/`, `%`, control characters, characters from
/// U+D800 on, or bytes that are not UTF-8. So is the first character of `.`, `..`, `zookeeper`, and of names
/// that begin with `#redlock:`.
///
/// A prefix may consist of another prefix and one of its lock names: `app/jobs` alongside the name `jobs` of
/// `app`. The names `lock` and `wait-NUMBER` of such a prefix are refused (`WrongType`), since their znodes
/// would be the lock of `jobs` and its waiters.
///
/// # Sessions
/// A node has one session. An ephemeral znode lives as long as its session, and not for a TTL. So a lock is
/// granted or extended only by a **write that succeeded**, and only while the session is certain to outlast
/// the TTL.
///
/// The leader ends a session that has sent no heartbeat for the session timeout. A heartbeat that a follower
/// has confirmed may not have reached the leader yet. Heartbeats therefore count only if they were sent at
/// least [`touch_delay`](ZooKeeperConfig::touch_delay) before the write; the session lives for the granted
/// timeout after the latest of them. A request waits for a fresher heartbeat where that helps. A TTL that
/// does not fit is refused (`Unsupported`). All members must have the same bounds of session timeouts.
///
/// While the connection is broken, requests fail. The holder's validity counts from before its request was
/// sent, so it ends before the session can. A broken or silent connection leads to a new session, with
/// attempts up to 2 s apart. The new session first **fences off** the old one: every transaction checks the
/// version of its session's marker, and the new session changes that version. A lock that is left over from
/// the old session moves to the new one with its next extension, in one transaction. The old session is not
/// closed before its locks end.
///
/// The locks of a client that crashes are free when its session ends. That is after the session timeout and a
/// tick, and so later than the TTL; see [`session_timeout`](ZooKeeperConfig::session_timeout). While the
/// client lives, its node removes a lock whose TTL is over.
///
/// # Addresses
/// The node opens a session at each address, and checks that they see each other's markers. It keeps the
/// fastest one once a majority of the addresses agrees, or all that reply. An address of another ensemble is
/// ignored. If no ensemble has a majority then, requests fail.
///
/// # A slow or full ensemble
/// An acquire can wait for about five flushes of the servers' disks. Set the
/// [node timeout](crate::LocksBuilder::node_timeout) to six times the slowest flush, if that is
/// longer than the default.
///
/// A session is a write to the servers' disks, so the node requests at most one at a time from each address. It tests
/// a silent connection with the command `srvr`, and stays while its member is working on a backlog. It leaves after
/// an eighth of the session timeout, and after 10 s at the latest, unless its timeouts are longer.
///
/// A member at its limit `maxClientCnxns` closes new connections. If no member grants the first session, the
/// node keeps trying for [`connect_timeout`](ZooKeeperConfig::connect_timeout). Closed ports fail
/// immediately. Allow two connections for each client. A replaced session stays open for the TTL of its
/// locks, and can otherwise take the last connection after a second failure.
///
/// # Lost data
/// A node that finds that `#redlock:id` has changed refuses new locks for the longest TTL. Holders can
/// restore theirs meanwhile. A snapshot has the same id, so restoring one goes unnoticed.
///
/// # Requests
/// Each request takes two round trips: one read (a `sync` and reads, sent together), and one transaction that
/// checks the versions that were seen. A late request ends in time ([`LateRequests::EndsInTime`]): the node
/// that requested a lock removes it when its time is over, or it ends with the session. A confirmed release
/// settles everything that was requested before.
///
/// Dropping a request's future leaves it running until its deadline.
///
/// # Waiting
/// Waiters of all processes form a queue below the name, so that a release wakes only one of them. A woken
/// waiter keeps its place until its client's next acquire has got its reply, or for half a second. Clients that
/// acquire without waiting may come first. If waiters die or hang, those behind them delete their znodes once the lock
/// has been free for 1 to 1.5 s.
///
/// [Observers](crate::Election::observe) stay out of the queue. They only read, once in each
/// [`poll_interval`](crate::Election::poll_interval).
///
/// # Counters
/// Counters follow the leader's clock, which is seen with every write. Clients remove the expired counters of
/// names that they have used, a few hundred a second at most. About every ten minutes they look for what
/// other clients have left (up to 10,000 names). One client in 16 also does so while it connects (up to
/// 100,000 names), so short-lived clients clean up too. The highest removed value is kept, so that new counters
/// begin above it whatever the clocks say. An acquire that overlaps a removal reads its counter again.
///
/// A clean-up can delay a client's start. A prefix with too many names is not listed, so clients then remove only
/// their own.
///
/// # Drop
/// Dropping the last handle closes the session, which frees its locks immediately. The process may exit
/// before that happens, so [`Locks::shutdown`](crate::Locks::shutdown) closes a session without locks, and
/// waits up to 250 ms for that.
pub struct ZooKeeperNode {
    shared: Arc<ZooKeeperState>,
    /// These keep the session open, and remove what is not needed any more.
    _tasks: [Task; 3],
}

impl ZooKeeperNode {
    /// Starts connecting and returns immediately; [`Node::probe`] waits for the outcome.
    ///
    /// # Errors
    /// [`ZooKeeperConfigError`] if the configuration cannot work whatever the servers do, or a TLS file is unusable.
    pub fn start(
        config: ZooKeeperConfig,
        env: Arc<dyn Env>,
        protections: Protections,
    ) -> Result<Arc<Self>, ZooKeeperConfigError> {
        config.validate()?;
        #[cfg(feature = "_tls")]
        if let Some(files) = &config.access.tls {
            tls::check(files, &config.members)?;
        }
        let dialer = Dialer::new(&config.access, TlsProfile::default(), &env)?;
        let shared = Arc::new(ZooKeeperState::new(config, dialer, protections));
        let tasks = [
            Task::start(&*shared.env, keeper::keep(Arc::clone(&shared))),
            Task::start(&*shared.env, release::end_in_time(Arc::clone(&shared))),
            Task::start(&*shared.env, sweep::sweep(Arc::clone(&shared))),
        ];
        Ok(Arc::new(Self { shared, _tasks: tasks }))
    }

    /// Runs a request until `deadline`, or for the default time. It runs behind earlier requests about its name,
    /// or beside all others if it is about the ensemble. The node, and with it the session, lasts as long as
    /// somebody waits for the reply.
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

            // Woken waiters have kept their places in the queue for this attempt.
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
            steps: 4,
            settable_clock: false,
            descriptions: true,
            outlives_holder: false,
            watch_joins_queue: true,
            ..Abilities::default()
        }
    }

    fn probe(self: Arc<Self>) -> NodeFuture<Identity> {
        self.run(None, None, |shared| async move {
            let session = shared.session().await?;
            let counter_bound = Some(shared.counter_bound().await?);
            let mut identity = shared.identity();
            if identity.version.is_none() {
                identity.version = four_letter_words::version(&shared, session.member).await.ok();
                shared.saw_version(identity.version.clone());
            }
            Ok(Identity { ceiling: counter_bound, ..identity })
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

    /// Names without a lock whose counters are still kept are listed too.
    fn list(self: Arc<Self>) -> NodeFuture<Vec<LockName>> {
        self.run(None, None, |shared| async move {
            let session = shared.session().await?;
            let listed = session.client.list_children(shared.tree.shown_root()).await;
            let parts = match listed {
                // No client has used this prefix yet.
                Err(zookeeper_client::Error::NoNode) => Vec::new(),
                listed => listed.map_err(|error| shared.failed(error))?,
            };
            Ok(parts.iter().filter_map(|part| shared.tree.listed_name(part)).collect())
        })
    }

    fn has_periods(&self) -> bool {
        true
    }

    fn period(self: Arc<Self>, request: PeriodRequest) -> NodeFuture<Option<PeriodRecord>> {
        self.run(None, None, |shared| shared.period(request))
    }

    fn list_periods(self: Arc<Self>) -> NodeFuture<NamePage> {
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

    fn clock(&self) -> Option<ClockReading> {
        self.shared.clock()
    }
}

impl EnsembleNode for ZooKeeperNode {
    fn describe_pending_lookup(&self) -> Option<String> {
        self.shared.dialer.describe_pending_lookup()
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
