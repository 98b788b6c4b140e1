//! Collects the nodes and settings of a `Locks`.

mod access;
mod connect;
mod error;
mod examined_once;
mod init;
mod inspect;
mod location;
mod max_ttl;
mod mixed_schemes;
mod node_config;
mod node_set;
mod stale_names;
mod startup;
mod suspicious;
mod unguardable;
mod user_node;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use crate::api::locks::Locks;
use crate::backend::settings::typos;
use crate::engine::settings::{DEFAULT_FENCING_RETENTION, DEFAULT_TTL, Settings};
use crate::env::Env;
use crate::node::Node;
use crate::protections::Protections;
use crate::protocol::safety::restart::MaxTtlSource;

#[cfg(feature = "etcd")]
use crate::backend::etcd::EtcdConfig;
#[cfg(feature = "file")]
use crate::backend::file::FileConfig;
#[cfg(feature = "memcached")]
use crate::backend::memcached::MemcachedConfig;
#[cfg(feature = "redis")]
use crate::backend::redis::RedisConfig;
#[cfg(feature = "zookeeper")]
use crate::backend::zookeeper::ZooKeeperConfig;

pub use error::BuildError;
pub(crate) use node_config::NodeConfig;
#[cfg(all(feature = "config", feature = "redis"))]
pub(crate) use node_config::backend_of;
use startup::WaitFor;

/// Nodes and settings for a [`Locks`]. [`build`](LocksBuilder::build) checks them all, and
/// connects.
///
/// Only the nodes are required. The defaults of all other settings suit most programs.
///
/// ```no_run
/// # async fn example() -> Result<(), redlock::BuildError> {
/// let locks = redlock::Locks::builder()
///     .nodes(["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"])
///     .ttl(std::time::Duration::from_secs(5))
///     .build()
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// # Methods by task
/// | task | start with |
/// |---|---|
/// | [Nodes and keys](#nodes-and-keys) | [`nodes`](Self::nodes), [`prefix`](Self::prefix) |
/// | [Login and TLS](#login-and-tls) | [`login`](Self::login), [`password_file`](Self::password_file), [`tls`](Self::tls) |
/// | [TTL and renewal](#ttl-and-renewal) | [`ttl`](Self::ttl), [`renew_at_most`](Self::renew_at_most) |
/// | [Waiting](#waiting) | [`wait_at_most`](Self::wait_at_most) |
/// | [Safeguards](#safeguards) | [`restart_guard`](Self::restart_guard), [`trust_aof`](Self::trust_aof) |
/// | [Start and exit](#start-and-exit) | [`start_without_quorum`](Self::start_without_quorum), [`linger`](Self::linger) |
/// | [Describing holders](#describing-holders) | [`describe_holder`](Self::describe_holder) |
/// | [Connecting](#connecting) | [`build`](Self::build), [`build_blocking`](Self::build_blocking) |
/// | [Initialising nodes](#initialising-nodes) | [`init`](Self::init) |
/// | [Inspecting nodes](#inspecting-nodes) | [`inspector`](Self::inspector), [`view`](Self::view) |
/// | [Changing nodes](#changing-nodes) | [`change_nodes`](Self::change_nodes) |
///
/// # Durations that conflict
/// Each warning or error below names both settings, and suggests a fix. Each `Locks` logs the
/// warning "settings conflict" once for each kind of conflict. `redlock run` and `redlock elect`
/// print it even without `--log`.
///
/// | settings | result | remedy |
/// |---|---|---|
/// | `stop_margin` above half of the TTL | Warning. A margin of about two thirds of the TTL or more would stop a healthy holder, so it is reduced to at most half of the TTL | A TTL of twice the margin |
/// | `at_risk` with a margin of about two thirds of the TTL or more | Warning. `at_risk` completes even though renewals succeed | A TTL of twice the margin |
/// | `renewLimit` with an election | Warning. Each leadership ends after the limit | `Lock::renew_at_most` or `--max-time` for individual locks |
/// | A TTL above 30 s, with `maxExpiration` read from the nodes or not set | Warning. The lock is valid for only 30 s after each renewal | `max_ttl` (`--max-ttl`) on every client |
/// | Behind Sentinel, a leader with a TTL below 4 s, and a `takeoverDelay` above half of it | Warning. A replica that hangs can stop the leader | A TTL of 4 s, or a shorter delay |
/// | `hold_at_least` above `once_per` | Warning. The job cannot start when it is due | `once_per` alone |
/// | The TTL, or `hold_at_least`, above `maxExpiration` | Error | Shorter times, or a greater `maxExpiration` |
/// | The TTL plus `takeoverDelay` above what a store can keep | Error | A shorter delay, or longer sessions on ZooKeeper |
/// | `--grace` above about 40 % of the TTL | Error | The TTL that the error names |
///
/// With a `driftFactor` above about 0.1, the TTL must be three times the margin.
#[derive(Clone)]
#[must_use = "nothing is connected until it is built"]
pub struct LocksBuilder {
    nodes: Vec<Source>,
    prefix: Option<String>,
    access: access::CommonAccess,
    quorum: Option<usize>,
    start_without_quorum: bool,
    strict: bool,
    /// Whether `init` ignores held locks. Only the builder in [`BuildError::LocksHeld`] does.
    forces_init: bool,
    /// Overrides the TTL in `settings`.
    ttl: Option<Duration>,
    max_ttl: Option<Duration>,
    drift_factor: f64,
    /// Stored even while fencing is off, so that `fencing` and `fencing_retention` can be called in
    /// any order.
    fencing_retention: Duration,
    settings: Settings,
    env: Option<Arc<dyn Env>>,
    protections: Protections,
    /// Whether the builder comes from a configuration, and `REDLOCK_CA_FILE` is set.
    expects_tls: bool,
    /// The texts of the warnings that were logged before the builder connects.
    logged_warnings: BTreeSet<String>,
}

/// A node in the form in which it was given to the builder.
#[derive(Clone)]
enum Source {
    /// A node that the caller has started.
    Ready(Arc<dyn Node>),
    /// A URL, which is parsed when the builder connects.
    Url(String),
    /// The settings of a backend.
    #[allow(dead_code, reason = "a build without backends has no settings of one")]
    Config(NodeConfig),
}

impl LocksBuilder {
    pub(crate) fn new() -> Self {
        Self { max_ttl: None, ..Self::with_settings(Settings::new(DEFAULT_TTL)) }
    }

    /// A builder with these settings and without nodes.
    pub(crate) fn with_settings(settings: Settings) -> Self {
        Self {
            nodes: Vec::new(),
            expects_tls: false,
            logged_warnings: BTreeSet::new(),
            prefix: None,
            access: access::CommonAccess::default(),
            quorum: None,
            start_without_quorum: false,
            strict: false,
            forces_init: false,
            ttl: None,
            max_ttl: Some(settings.max_ttl.get()),
            drift_factor: settings.drift_factor.get(),
            fencing_retention: settings.fencing.unwrap_or(DEFAULT_FENCING_RETENTION),
            settings,
            env: None,
            protections: Protections::default(),
        }
    }
}

/// # Nodes and keys
impl LocksBuilder {
    /// Adds nodes by URL. Use an odd number of nodes, at most 63; five tolerate two failures. An
    /// invalid URL is reported by [`build`](LocksBuilder::build).
    ///
    /// | URL | the node |
    /// |---|---|
    /// | `redis://[user:password@]host[:port][/db]`, `rediss://` for TLS | a Redis master that shares no replication or cluster with the other nodes |
    /// | `unix://[user:password@]/path[?db=N]` | a Redis master at a Unix socket |
    /// | `host[:port]`, `valkey://`, `valkeys://` | a Redis or Valkey master, as above |
    /// | `memcached://host[:port]` | a memcached server |
    /// | `etcd://[user:password@]host[:port],...`, `etcds://` for TLS | an etcd ensemble, given by some of its members |
    /// | `zookeeper://host[:port],...` | a ZooKeeper ensemble, given by some of its members |
    /// | `file:///directory` | a directory on this machine |
    ///
    /// Every node has one vote, whatever its kind. Whitespace around a server's URL is ignored, as
    /// is a blank last item, so `list.split(',')` accepts a trailing comma or line break.
    pub fn nodes(mut self, urls: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let urls = typos::without_last_comma(urls.into_iter().map(Into::<String>::into));
        self.nodes.extend(urls.into_iter().map(Source::Url));
        self
    }

    /// Adds one Redis with settings that a URL cannot express: a master, a master that
    /// [sentinels](RedisConfig::sentinel) announce, or a [Cluster](RedisConfig::cluster). Each of
    /// these has one vote. A Cluster needs [`restart_guard(false)`](Self::restart_guard).
    #[cfg(feature = "redis")]
    pub fn redis(self, config: RedisConfig) -> Self {
        self.with_node(NodeConfig::Redis(Box::new(config)))
    }

    /// Adds one memcached, or several servers among which the keys are distributed. Either way it
    /// has one vote. Several servers need [`restart_guard(false)`](Self::restart_guard).
    #[cfg(feature = "memcached")]
    pub fn memcached(self, config: MemcachedConfig) -> Self {
        self.with_node(NodeConfig::Memcached(Box::new(config)))
    }

    /// Adds one etcd ensemble, with one vote.
    #[cfg(feature = "etcd")]
    pub fn etcd(self, config: EtcdConfig) -> Self {
        self.with_node(NodeConfig::Etcd(Box::new(config)))
    }

    /// Adds one ZooKeeper ensemble, with one vote.
    #[cfg(feature = "zookeeper")]
    pub fn zookeeper(self, config: ZooKeeperConfig) -> Self {
        self.with_node(NodeConfig::ZooKeeper(Box::new(config)))
    }

    /// Adds a directory as a node, for locks between the processes of one machine. On Windows,
    /// [`build`](LocksBuilder::build) rejects it.
    #[cfg(feature = "file")]
    pub fn file(self, config: FileConfig) -> Self {
        self.with_node(NodeConfig::File(Box::new(config)))
    }

    #[allow(dead_code, reason = "a build without backends has none to add")]
    pub(crate) fn with_node(mut self, config: NodeConfig) -> Self {
        self.nodes.push(Source::Config(config));
        self
    }

    /// Adds a node of any kind, for example your own implementation of [`Node`].
    ///
    /// Its methods and futures must not block their thread, because that would stop all renewals. A
    /// panic fails only that request, with an [unknown effect](crate::node::Effect::Unknown).
    ///
    /// A built-in node that you start yourself does not know the
    /// [node timeout](Self::node_timeout), so it uses its connect timeout to detect an unresponsive
    /// server. It does not get the builder's [restart guard](Self::restart_guard) either. While
    /// that is on, a Redis or memcached node needs the guard in its own configuration, and a
    /// directory must be added by its configuration.
    pub fn node(mut self, node: Arc<dyn Node>) -> Self {
        self.nodes.push(Source::Ready(node));
        self
    }

    /// Adds a node in this process, for locks between tasks and threads. It belongs to this `Locks`
    /// alone and is dropped with it.
    #[cfg(feature = "memory")]
    pub fn memory(self) -> Self {
        self.with_node(NodeConfig::Memory)
    }

    /// The prefix of the keys on nodes given by [`nodes`](LocksBuilder::nodes): `redlock` by
    /// default. A key is `prefix:name`, or just `name` if the prefix is empty.
    ///
    /// A node with its own configuration, such as one from a file, has its prefix there. If that
    /// differs from this one, [`build`](LocksBuilder::build) fails with
    /// [`BuildError::PrefixConflict`], because either choice could move its locks. A node from
    /// [`node`](LocksBuilder::node) keeps the prefix that it was started with.
    ///
    /// All clients of a lock must use the same prefix. Prefix `a` with name `b:c` is the same lock
    /// as prefix `a:b` with name `c`. A prefix that looks damaged, such as `${APP}`, is refused
    /// with [`BuildError::DamagedLocation`].
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = Some(prefix.into());
        self
    }

    /// How many nodes must grant a lock (`quorum`). The default is a majority, which is also the
    /// minimum. A larger quorum tolerates fewer failures.
    ///
    /// All clients of the nodes must use the same value. The `redlock` command reads it from a
    /// configuration file.
    pub fn quorum(mut self, size: usize) -> Self {
        self.quorum = Some(size);
        self
    }

    /// The number of the node set (`nodeSet`) that this client's list of nodes belongs to: 0 by
    /// default. Clients with the same number must have the same list.
    ///
    /// The number goes up by one when a node is added or removed while locks are held; see
    /// [`change_nodes`](LocksBuilder::change_nodes).
    pub fn node_set(mut self, number: u64) -> Self {
        self.settings.node_set = number;
        self
    }

    /// Treats each Redis host as the endpoint of a whole Redis Cluster (`cluster`, off by default).
    /// Give one address for each Cluster. Sentinels and Unix sockets are not affected.
    ///
    /// After a failover or restart, a Cluster can grant a held lock again. It is refused unless you
    /// turn the [restart guard](Self::restart_guard) off.
    pub fn cluster(mut self, on: bool) -> Self {
        self.settings.cluster = on;
        self
    }
}

/// # TTL and renewal
impl LocksBuilder {
    /// The TTL for locks that do not set their own: 10 s by default. The range is 10 ms to
    /// [`max_ttl`](LocksBuilder::max_ttl). See [`Lock::ttl`](crate::Lock::ttl).
    ///
    /// **The TTL need not cover the work.** A TTL above 30 s also raises `max_ttl` on new nodes,
    /// which then refuse new locks for that long after each restart. Limit long work with
    /// [`renew_at_most`](Self::renew_at_most) instead.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }

    /// The longest TTL that a lock may have (`maxExpiration`), up to 365 days. The default is 30 s,
    /// or the default TTL if that is longer. A shorter value lowers the default TTL, unless
    /// [`ttl`](Self::ttl) has set it. A [takeover delay](Self::takeover_delay) may exceed it.
    ///
    /// Redis and memcached store the value for all their clients, including other programs, and
    /// [`build`](LocksBuilder::build) rejects a different one. To change it, stop all clients, and
    /// run `redlock init --max-ttl=45s` (or call [`init`](LocksBuilder::init)).
    ///
    /// A client that sets none adopts a stored value of 30 s or more, and keeps its default TTL.
    /// The nodes keep its locks for their whole TTL, but each renewal is valid for at most 30 s,
    /// because the nodes can forget the value. The first such lock logs the warning "settings
    /// conflict". After a node's quarantine, the client also waits for the time by which its
    /// default TTL exceeds the stored value.
    ///
    /// **Set a value above 30 s in every program that uses these servers.** If they lose their
    /// data, the first client to reach them stores its own value. Running clients with another one
    /// are then refused, even if they had only adopted it. If they had set it, a lock that they
    /// hold can also get a second holder.
    pub fn max_ttl(mut self, max: Duration) -> Self {
        self.max_ttl = Some(max);
        self.settings.max_ttl_source = MaxTtlSource::Client;
        self
    }

    /// Reads [`max_ttl`](LocksBuilder::max_ttl) from the nodes when connecting. If none of the
    /// nodes that reply stores a value, it is 30 s. The default TTL is lowered to it if necessary.
    /// This suits tools that are given only a list of URLs; services should set the value
    /// explicitly. A later call to `max_ttl` undoes this one.
    ///
    /// Only Redis and memcached store the value. In a list with other stores too, connecting waits
    /// until one of them has shown it, or all of them have replied or failed. If one shows a longer
    /// value only later, the other stores renew this client's locks, but their grants of new ones
    /// no longer count. Build a new client then, or avoid this by setting `max_ttl`.
    ///
    /// If all nodes restart, they forget the value, and the next client that uses this option
    /// assumes 30 s. To stay safe, a lock with a longer TTL is valid for only 30 s at a time, and
    /// is renewed accordingly. The nodes still keep it for its whole TTL. The first such lock logs
    /// the warning "settings conflict".
    ///
    /// [`init`](LocksBuilder::init) keeps a stored value above 30 s, and replaces a smaller one
    /// with 30 s.
    pub fn max_ttl_from_nodes(mut self) -> Self {
        self.max_ttl = None;
        self.settings.max_ttl_source = MaxTtlSource::Nodes;
        self
    }

    /// Limits the time for which a holder relies on one renewal. The default is
    /// [`max_ttl`](Self::max_ttl). Set it if you have raised that only for a takeover delay or a minimum
    /// hold time, because [`force_revoke`](crate::Locks::force_revoke) must wait for this long.
    pub fn max_validity(mut self, max: crate::Ttl) -> Self {
        self.settings.max_validity = Some(max);
        self
    }

    /// As [`Lock::renew_at_most`](crate::Lock::renew_at_most), for all locks. No limit by default.
    ///
    /// The limit also applies to each leadership, so a campaign logs the warning
    /// "settings conflict". In a program with an [election](crate::Election), set the limit on
    /// individual locks instead.
    pub fn renew_at_most(mut self, limit: Duration) -> Self {
        self.settings.renew_limit = Some(limit);
        self
    }

    /// As [`Lock::takeover_delay`](crate::Lock::takeover_delay), for all locks and elections. None
    /// by default.
    ///
    /// [`build`](Self::build) fails with [`BuildError::DelayTooLong`] if a node cannot keep a lock
    /// for the default TTL and this delay. ZooKeeper is asked for sessions that are long enough.
    pub fn takeover_delay(mut self, delay: Duration) -> Self {
        self.settings.takeover_delay = delay;
        self
    }
}

/// # Waiting
impl LocksBuilder {
    /// As [`Lock::wait_at_most`](crate::Lock::wait_at_most), for all locks. No limit by default.
    pub fn wait_at_most(mut self, limit: Duration) -> Self {
        self.settings.wait_limit = Some(limit);
        self
    }

    /// As [`Lock::retries`](crate::Lock::retries), for all locks. No limit by default.
    pub fn retries(mut self, retries: u32) -> Self {
        self.settings.max_retries = Some(retries);
        self
    }

    /// Removes the limit that [`retries`](LocksBuilder::retries) or a file's `acquireMaxRetries`
    /// has set. A [wait limit](LocksBuilder::wait_at_most) still applies.
    pub fn unlimited_retries(mut self) -> Self {
        self.settings.max_retries = None;
        self
    }

    /// Roughly how often a waiting client polls for the lock: 20 ms by default, at least 1 ms. A
    /// waiter polls if too few nodes can notify it when the lock becomes free ([`Node::watch`]), or
    /// if it has a [retry limit](crate::Lock::retries). Otherwise it retries when it is notified. A
    /// release in this process wakes the next waiter immediately.
    ///
    /// The interval also sets how long a busy process leaves a lock free, so that clients of other
    /// libraries can take it. While its tasks keep waiting for a lock that has a wait queue, the
    /// process leaves such a gap about every 1.75 s, or less often if the nodes are far away. A gap
    /// lasts for this interval plus two round trips, and at most 250 ms. A longer interval
    /// therefore lowers throughput: at 200 ms the gaps take about a tenth of the time, or a sixth
    /// if each holder keeps the lock for 1 s.
    ///
    /// A gap ends early if recent hold times suggest that a waiting call would miss its limit,
    /// unless the process gets more calls than the lock can serve. It always lasts at least about
    /// two round trips, so that other clients are not starved.
    ///
    /// **Keep the interval short if Redis cannot notify this client**, for example without the
    /// permission `+client|tracking`. If another process keeps the lock busy, such a waiter may
    /// need about 50 intervals to get its turn: 1 s by default, 10 s at 200 ms, and 50 s at 1 s.
    /// With an interval above 2 s or above the TTL, its place in the queue can expire between two
    /// polls, and it may wait even longer.
    pub fn acquire_interval(mut self, interval: Duration) -> Self {
        self.settings.acquire_interval = interval;
        self
    }

    /// How long a node may take to reply to a request to acquire, extend or release: at least 1 ms,
    /// and never more than the TTL.
    ///
    /// The default is a twentieth of the TTL, but at least 50 ms and at most 500 ms. If a kind of
    /// node needs several [round trips](crate::node::Abilities::round_trips) for a request, the
    /// default is multiplied by the largest number of round trips, up to a quarter of the TTL.
    ///
    /// The number of round trips is 3 for memcached, and 4 for etcd and ZooKeeper.
    ///
    /// If you set this timeout, a connection that stays silent for that long (at least 1 s) is
    /// replaced. A server that is merely slow is given more time.
    pub fn node_timeout(mut self, timeout: Duration) -> Self {
        self.settings.node_timeout = Some(timeout);
        self
    }

    /// How many times in a row a lock may be handed to the next waiter of this `Locks` without
    /// asking the nodes: 128 by default, at most 256. 0 disables handoffs.
    ///
    /// A handoff takes microseconds, whereas releasing and acquiring on the nodes takes a round
    /// trip or more. Other processes wait meanwhile, and get their turn after this many holders or
    /// once the lock has been in one process for 100 ms, whichever comes first. A larger number
    /// therefore gives this process higher throughput, and a smaller one is fairer to others.
    ///
    /// Within this process the order is always FIFO. Each holder has its own fencing token and
    /// validity, and loses or releases the lock independently. The lock is handed only to waiters
    /// in the local queue, which excludes [`try_acquire`](crate::Lock::try_acquire) and
    /// acquisitions with a [retry limit](crate::Lock::retries).
    pub fn handoff(mut self, limit: u32) -> Self {
        self.settings.handoff = limit;
        self
    }

    /// Whether waiters of different processes are served first come, first served. On by default.
    /// It applies if all nodes are Redis or memory nodes.
    ///
    /// Without the queue, all waiters compete after each release. Waiting then does not write to
    /// the nodes, and a small number of clients gets higher throughput, but one of them can starve.
    /// Clients with different settings still exclude each other.
    pub fn wait_queue(mut self, on: bool) -> Self {
        self.settings.wait_queue = on;
        self
    }
}

/// # Safeguards
impl LocksBuilder {
    /// Whether nodes refuse new locks while they may have forgotten held ones, or while their
    /// clocks cannot be trusted. Enabled by default. All clients of a lock must use the same
    /// setting.
    ///
    /// After a restart, a flush or a promotion, a node does not grant new locks for
    /// [`max_ttl`](LocksBuilder::max_ttl) plus an allowance for drift. Held locks are still
    /// renewed. The nodes of a new fleet wait once too, unless the operator confirms that nobody
    /// holds a lock ([`init`](LocksBuilder::init)).
    ///
    /// While the guard is on, a node that it cannot protect is refused with
    /// [`BuildError::Unguardable`].
    pub fn restart_guard(mut self, on: bool) -> Self {
        self.settings.restart_guard = on;
        self
    }

    /// Whether the [restart guard](LocksBuilder::restart_guard) trusts a restarted Redis to have
    /// kept its locks, provided that it had `appendfsync always` before and after the restart.
    /// Disabled by default.
    ///
    /// Use it only for nodes without replicas, on disks that never lose acknowledged writes. Do not
    /// change `appendonly` or `appendfsync` while the server runs. The client checks them about
    /// every 10 s with `CONFIG GET`, which its ACL must allow.
    ///
    /// The server must also show that it has replayed its whole AOF. For that, its default user
    /// needs the permissions `~* +@all`, even if that user is `off`. The server must also not have
    /// been without clients for [`max_ttl`](LocksBuilder::max_ttl) or longer. Otherwise the restart
    /// causes a quarantine. A restart always causes one on Redis 6.0, with
    /// `aof-load-corrupt-tail-max-size`, and with `io-threads` above 1, except on Redis 7.0 to 8.0
    /// and on Valkey up to 9.0. Delete the server's data after any repair or restore.
    pub fn trust_aof(mut self, on: bool) -> Self {
        self.settings.trust_aof = on;
        self
    }

    /// Takes new locks from a Redis whose `maxmemory-policy` evicts keys, and from a memcached that
    /// has evicted items (`allowEviction`, off by default).
    ///
    /// When its memory is full, such a server can evict a held lock and grant it to a second
    /// holder. [Preflight](crate::preflight) then reports a warning instead of an error.
    pub fn allow_eviction(mut self, on: bool) -> Self {
        self.settings.allow_eviction = on;
        self
    }

    /// Whether every acquisition gets a [fencing token](crate::Held::fencing_token). Enabled by
    /// default. All clients of a lock must use the same setting, because an acquisition without a
    /// token does not advance the counter.
    pub fn fencing(mut self, on: bool) -> Self {
        self.settings.fencing = on.then_some(self.fencing_retention);
        self
    }

    /// How long the nodes keep the fencing counter of a name after its last use: 10 min by default.
    /// This bounds the memory that unused names take. It has no effect while fencing is off.
    pub fn fencing_retention(mut self, retention: Duration) -> Self {
        self.fencing_retention = retention;
        self.settings.fencing = self.settings.fencing.and(Some(retention));
        self
    }

    /// The fraction of the TTL that is reserved for clocks that run at different rates: 0.01 by
    /// default, 0 to 0.5.
    pub fn drift_factor(mut self, factor: f64) -> Self {
        self.drift_factor = factor;
        self
    }
}

/// # Start and exit
impl LocksBuilder {
    /// Lets [`build`](LocksBuilder::build) succeed even if too few nodes reply. It then waits for
    /// at most two seconds, and the missing nodes are retried in the background. Until a quorum is
    /// available, acquiring waits as long as its limits allow. `build` still waits for an address
    /// that the other nodes do not recognise as a member of their fleet, and for the node from
    /// which it must [read `maxExpiration`](Self::max_ttl_from_nodes).
    ///
    /// If two host names resolve to the same server, the DNS record of one of them may be stale
    /// after a restart. Startup then retries for a minute before it fails with
    /// [`BuildError::SameServer`].
    pub fn start_without_quorum(mut self) -> Self {
        self.start_without_quorum = true;
        self
    }

    /// Whether [preflight](crate::preflight) warnings make the build fail too. By default they are
    /// only logged, once.
    ///
    /// Settings that could not be read are not warnings. Nodes that do not reply are not affected
    /// either: the quorum and [`start_without_quorum`](LocksBuilder::start_without_quorum)
    /// determine how they are handled.
    pub fn strict(mut self, strict: bool) -> Self {
        self.strict = strict;
        self
    }

    /// How long dropping the last handle waits for pending releases. By default it does not wait.
    ///
    /// A guard that is dropped in the last line of `main` may not be released, because the
    /// library's threads end with the process. Others then wait until it expires. With this
    /// setting, dropping the last handle to a [`Locks`] (clones, [`Lock`](crate::Lock)s and guards)
    /// blocks its thread until all releases are confirmed, for at most `timeout`. A node that hangs
    /// uses up all of this time.
    ///
    /// ```
    /// # #[cfg(feature = "memory")]
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    ///
    /// let locks = redlock::Locks::builder().memory().linger(Duration::from_secs(1)).build().await?;
    /// let _guard = locks.lock("nightly").acquire().await?;
    /// // ... work, and the end of the program ...
    /// # Ok(())
    /// # }
    /// # #[cfg(not(feature = "memory"))]
    /// # fn main() {}
    /// ```
    ///
    /// Releases do not need the caller's runtime, so this works in async code too, but it blocks a
    /// worker thread meanwhile. It has no effect if nothing is dropped: after
    /// [`std::process::exit`], or for a [default](crate::set_default). In these cases call
    /// [`Locks::shutdown`], which also waits for guards that are still open.
    pub fn linger(mut self, timeout: Duration) -> Self {
        self.settings.linger = timeout;
        self
    }
}

/// # Describing holders
impl LocksBuilder {
    /// Whether every holder stores its host name and process id on the nodes alongside the lock.
    /// Enabled by default. They are shown in [`Locks::look`], in errors and in `redlock status`.
    /// They are removed with the lock. A text from [`Lock::description`](crate::Lock::description)
    /// is always stored.
    pub fn describe_holder(mut self, on: bool) -> Self {
        self.settings.describe_holder = on;
        self
    }

    /// The process id that is shown for holders and election candidates. The default is this
    /// process's id. A helper process should pass the id of the process that operators should
    /// signal. The id is for information only.
    pub fn holder_pid(mut self, pid: u32) -> Self {
        self.settings.holder_pid = Some(pid);
        self
    }
}

/// # Testing
#[cfg(feature = "testing")]
impl LocksBuilder {
    /// Replaces the clock, timer, random source and executor, for simulations.
    pub fn env(mut self, env: Arc<dyn Env>) -> Self {
        self.env = Some(env);
        self
    }

    /// Limits how many acquisitions and queries may contact the nodes at a time, so that a test can
    /// cause an [overload](crate::AcquireError::Overloaded) with only a few tasks. The value is
    /// clamped between 1 and 2,048.
    pub fn max_rounds(mut self, rounds: usize) -> Self {
        self.settings.max_rounds = Some(rounds.clamp(1, 2_048));
        self
    }

    /// Disables safeguards, to demonstrate what they prevent.
    pub fn protections(mut self, protections: Protections) -> Self {
        self.protections = protections;
        self
    }
}

impl fmt::Debug for LocksBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Print only the number of nodes, because their URLs may contain passwords.
        f.debug_struct("LocksBuilder").field("nodes", &self.nodes.len()).finish_non_exhaustive()
    }
}
