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
mod nodes;
mod safeguards;
mod stale_names;
mod startup;
mod suspicious;
mod timing;
mod unguardable;
mod user_node;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

#[cfg(doc)]
use crate::api::locks::Locks;
use crate::engine::settings::{DEFAULT_FENCING_RETENTION, DEFAULT_TTL, Settings};
use crate::env::Env;
use crate::node::Node;
use crate::protections::Protections;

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
    /// A node of a test, which the engine trusts as it does a built-in one.
    #[cfg(feature = "testing")]
    Unwrapped(Arc<dyn Node>),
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
