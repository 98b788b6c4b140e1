//! A distributed lock for critical services: a quorum over independent Redis masters (Redlock).
//!
//! A client holds the lock when a majority of the nodes has granted it. The lock is valid for its TTL, less an
//! allowance for clock drift, and is renewed automatically. One Redis or another store is a quorum of one.
//!
//! ```no_run
//! # #[cfg(feature = "redis")]
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! # async fn update_order(_order: u32, _token: Option<redlock::FencingToken>) -> Result<(), std::io::Error> { Ok(()) }
//! use std::time::Duration;
//!
//! // Once per program. Three nodes tolerate one failure, five tolerate two.
//! let nodes = ["redis://10.0.0.1", "redis://10.0.0.2", "redis://10.0.0.3"];
//! let locks = redlock::Locks::builder().nodes(nodes).build().await?;
//!
//! // Waits for the lock, and renews it while the work runs. A lost lock cancels the work, and is an error.
//! let lock = locks.lock("orders/42").wait_at_most(Duration::from_secs(30));
//! lock.run(|held| update_order(42, held.fencing_token())).await??;
//! # Ok(())
//! # }
//! ```
//!
//! This page is the reference. The [guide] has recipes by task: handling a lost lock, web services and tests.
//! Other pages cover [elections], [migrating], [choosing a store][choosing], [configuration] and [operations].
//!
//! **A new Redis grants no locks for 30 s,** because it may have forgotten one. For tests and development, call
//! [`.init()`](LocksBuilder::init) instead of `.build()`: it states that nobody holds a lock, so the nodes
//! grant at once. Never use it while a client may hold one.
//!
//! # Limits
//! Read this before you rely on a lock:
//!
//! * **A paused holder can write late.** A process can be paused (`SIGSTOP`, swapping, a virtual machine that is
//!   moved) and lose its lock. When it continues, it may finish the write that it was about to make. Check
//!   [`Held::is_valid`] right before a side effect to make this unlikely. Only the protected resource can rule
//!   it out: send it the [fencing token](FencingToken) with every read and every write. It must store the
//!   token each time, and refuse smaller ones. The manual has [recipes][fencing].
//! * **Spawned work is not cancelled.** A loss drops the future of the work, but its threads and tasks go on. Give
//!   them a [work token](Working), and let them check [`Held::is_valid`].
//! * **A node that lost its data grants no new locks for [`LocksBuilder::max_ttl`].** It may have forgotten
//!   a lock that is still held. If you switch off this [restart guard](LocksBuilder::restart_guard), run the
//!   nodes with `appendonly yes` and `appendfsync always`, or keep a crashed node out for longer than the
//!   longest TTL.
//! * **Nodes must be independent masters.** A promoted replica may not know a lock that its master granted. A
//!   Cluster or a master behind Sentinel can be a node (`RedisConfig::cluster`, `RedisConfig::sentinel`), but a
//!   failover there can give one lock to two holders. [`preflight`] reports what it can detect of this.
//! * **The clocks of the nodes must not jump together.** The vote of a single node with a wrong clock does not
//!   count. But if the clocks of a majority are set forward, a client that has just started may get a lock that
//!   is still held. Clocks may run at different rates, up to [`LocksBuilder::drift_factor`].
//! * **All clients need the same nodes and the same prefix.** Clients of other libraries can share locks, but
//!   lack these safeguards.
//! * **Only Redis serves waiting processes in order** ([`LocksBuilder::wait_queue`]). Waiters of one [`Locks`]
//!   are served in order on every store, unless they limit their attempts with [`Lock::retries`].
//! * **A dead holder blocks others until its TTL has passed.** memcached adds up to 3 s, and etcd 2 s. ZooKeeper waits
//!   for the holder's session, 54 s by default. While a majority of the nodes is unreachable, nobody gets a lock.
//!
//! The manual lists all [promises and their conditions][guarantees].
//!
//! # Auditing
//! `src/protocol/safety/` has most of the rules that prevent two holders. They do no I/O. The backends have
//! the others, such as the Lua scripts and the matching of replies to requests.
//! Start with the [audit guide]. It names each rule's function, switch and test, and the other files to read.
//!
//! # Main types
//! | type | what it is |
//! |---|---|
//! | [`Locks`] | A set of nodes and the locks on them. Create one per program; clones share everything. From [`Locks::builder`], or from a file (feature `config`). |
//! | [`LockGroups`] | Several `Locks`, each with its own nodes, that divide the names among themselves: for more locks than one set of nodes can carry. [`LockSource`] is either of the two. |
//! | [`Lock`] | A lock by name, not acquired yet: [`acquire`](Lock::acquire), [`try_acquire`](Lock::try_acquire), [`run`](Lock::run). |
//! | [`Lock::shared`] | A [shared lock][shared-locks]: many readers or one writer hold the name. |
//! | [`Lock::once_per`], [`Period`] | A job that starts at most once in a period, on whichever machine. |
//! | [`Semaphore`], [`Permit`] | A lock that a few clients hold at the same time, and one of these holds. |
//! | [`LockGuard`] | A lock that is held. It renews itself; dropping it releases the lock. |
//! | [`Held`] | A view of a held lock that can be cloned and shared: how long it is valid, and when it is lost. |
//! | [`Working`] | A token that keeps a lock while work runs in another thread or task. |
//! | [`Election`] | A candidate for leadership under a name: [`keep_running`](Election::keep_running), [`campaign`](Election::campaign), [`observe`](Election::observe). |
//! | [`LockView`] | Who holds a lock according to the nodes, from [`Locks::look`]. [`Holder`] has its host, pid and description. |
//! | [`preflight`] | Checks of the nodes before locks rely on them: once when `Locks` is built, and by [`Locks::preflight`]. |
//! | [`lock`], [`set_default`] | One `Locks` for the whole process, for code that is not passed one. |
//! | [`blocking`] | The same API for code without an async runtime. |
//! | [`node::Node`] | One independent lock store. Implement it to use a store of your own. |
//!
//! # Runtime
//! Each `Locks` has two threads of its own, one for I/O and one for timers. So locks are renewed, watched and
//! released even while the caller's runtime is busy or gone. Any executor can poll the futures.
//! Up to 64 helper threads look up names and open directories. Once started, they stay too.
//! A callback, or the read of a secret, gets a thread that ends with it.
//! All clients of a process share one thread for the log.
//!
//! Threads do not survive a `fork()`: build `Locks` after it, in each process.
//!
//! # Your code on the library's threads
//! | code | if it panics | if it blocks |
//! |---|---|---|
//! | `tracing` subscriber | The line is dropped, and counted. | Lines wait, and then are dropped. Calls wait for 200 ms, once. See [the limits](#observability). |
//! | [credentials provider](LocksBuilder::credentials_provider) | The login is repeated. | Only logins wait. While two calls for a node are blocked, it gets no further login. |
//! | [password](LocksBuilder::password_file) and [TLS](TlsFiles) files | | Their last content is used after a second, until that read returns. A start needs their first read. |
//! | [overrun hook](Election::on_overrun) | Nothing else happens. | It occupies a thread. |
//! | `metrics` recorder | The value is lost. | **It must not:** renewals stop. |
//! | [your own store](node::Node) | The request fails, with an unknown effect. | **It must not:** renewals stop. |
//! | a task on [`Locks::env`] | The task ends. | **It must not:** renewals stop. |
//!
//! Any other panic of a background task makes [`Election::health`] and [`Locks::readiness`] fail permanently.
//! With `panic = "abort"`, each panic ends the process. Your panic hook runs in place, and must not block.
//!
//! # Cancellation and drop
//! Every future can be dropped at any await point:
//!
//! | dropped | what remains |
//! |---|---|
//! | [`acquire`](Lock::acquire), [`try_acquire`](Lock::try_acquire) | Nothing. Whatever a node may have granted is released in the background. |
//! | [`run`](Lock::run) | The work is dropped first; then the lock is released in the background. |
//! | [`extend`](Held::extend) | The validity is unchanged. Some nodes may keep the lock for longer. |
//! | [`describe`](Held::describe) | As [`extend`](Held::extend). Some nodes may show the new text; all of them do after the next renewal. |
//! | [`finish`](LockGuard::finish), [`release`](LockGuard::release) | The lock is no longer held. The release goes on in the background. |
//! | [`lost`](Held::lost), [`at_risk`](Held::at_risk), [`state_changed_from`](Held::state_changed_from) | Nothing. |
//! | [`build`](LocksBuilder::build) | No connection and no thread. |
//! | [`preflight`](Locks::preflight), [`look`](Locks::look), [`list`](Locks::list) | Nothing. |
//! | [`revoke`](Locks::revoke) | The holder may lose its lock, or go on. |
//! | [`LockGuard`] | The lock is no longer held. It is released in the background, without blocking. |
//! | futures and guards of an [`Election`] | See the table on its page. |
//! | the last [`Locks`] and guard | Threads and connections end once every pending release is done or its lock has expired. |
//!
//! A [work token](Working) defers each of these releases until its work has ended.
//!
//! When the process exits, its background work ends too. A lock that was not released by then expires with
//! its TTL, or on ZooKeeper with its session. To wait for releases, call [`Locks::shutdown`], or let the last drop
//! wait ([`LocksBuilder::linger`]).
//!
//! # Errors
//! | error | when | what is still held |
//! |---|---|---|
//! | [`BuildError`] | A setting or a node is wrong ([`preflight`]), or no quorum replies. | nothing |
//! | [`AcquireError`] | Somebody else holds the lock, too few nodes reply, or the request was wrong. | nothing |
//! | [`GroupsError`] | The groups cannot be used together. | nothing |
//! | [`ExtendError`] | The validity was not extended. | the lock, unless the error says that it was lost or released |
//! | [`ReleaseError`] | The lock was lost before the release, or no quorum has confirmed the release yet. | nothing |
//! | [`ListError`] | Too few nodes have listed their locks. | nothing |
//! | [`RevokeError`] | A holder was not told to stop. | nothing |
//! | [`CampaignError`] | Not elected. | nothing |
//! | [`ProclaimError`] | The value was not published. | the leadership, as before |
//! | [`LeaderError`] | The leader is not known. | nothing |
//! | [`RunError`] | The lock was not acquired, or was lost before the work had ended. | nothing |
//!
//! Errors have the reply of each node, and never contain a password or an owner token. [`RunError`],
//! [`CampaignError`] and [`ProclaimError`] leave the details to their `source()`: print the whole chain, as
//! `anyhow` does, or use `{error:#}`. [`LostReason`] says why a lock was lost.
//!
//! The `Debug` output of an error equals `{error:#}`. So `unwrap`, and a `main` that returns the error, print the
//! message and its advice. [`LostReason`] and [`node::RefusalReason`] print the name of their variant.
//!
//! To tell a busy lock from an outage, [`AcquireError`], [`RunError`] and [`CampaignError`] have `is_busy()`,
//! `is_unavailable()` and `retry_after()`. Their `public_text()` contains no addresses and names.
//!
//! # Features
//! Each store is a feature: `redis` (the default), `memcached`, `etcd`, `zookeeper`, `file` and `memory`. The
//! [other features][features] are `config`, `serde`, `metrics`, `tls` and `testing`. Never use `testing` in production.
//!
//! # TLS
//! rustls uses the crypto provider that the program has installed. Without one, the feature decides: `tls` (ring),
//! `tls-aws-lc-rs` or `tls-no-provider`. Choose [the provider that the rest of the program uses][providers].
//!
//! # Observability
//! The library reports events and spans through [`tracing`](https://docs.rs/tracing), under targets that
//! begin with `redlock::`. Events at INFO and above mark a change of state (a node is down, a lock is lost)
//! and are not repeated for every attempt. Every acquisition is a DEBUG span.
//!
//! The subscriber gets these events, and those of the stores' clients, on the thread `redlock-log`. Calls wait up to
//! 200 ms for each of their lines, the notice of a loss 5 ms, and the exit of the process 1 s. Up to 20,000 lines
//! wait for the subscriber, and DEBUG is dropped first. A line that has waited has the time at which it was written.
//!
//! That thread enters the caller's innermost span for each line, which `FmtSpan::ACTIVE` shows. A per-layer filter on an
//! outer span does not apply there. Under `cargo test`, `with_test_writer` shows the lines with the test that started
//! the thread.
//!
//! These parts still run in place, and must not block:
//!
//! * The subscriber's filters, and its handling of spans. Above DEBUG, only ZooKeeper's client opens spans. Those are
//!   closed on the log thread.
//! * A logger of the crate `log` that does not forward to `tracing`.
//! * All logging, if every client has [its own environment](LocksBuilder::env).
//!
//! With feature `metrics` the library also records metrics through the [`metrics`](https://docs.rs/metrics)
//! facade. Install the recorder **before** [`LocksBuilder::build`], which registers all metrics; a recorder
//! that is installed later receives nothing. **The recorder must not block.**
//!
//! Owner tokens, passwords and URLs never appear. Names of locks appear only in events and spans, never in
//! metrics. The manual lists the [metrics, warnings and errors][monitoring]. The other events and the spans are
//! [below](#info-and-debug-events).
//!
//! # Platforms
//! The library is tested on Linux. It is also written for Windows and macOS, but only compiled for them.
//! A directory, Unix sockets and `testing::servers` do not exist on Windows. The manual says
//! [what is tested on each][platforms]. Other systems do not compile, because the library needs a clock that counts
//! the time a machine sleeps. Rust 1.88 or later; raising that is not a breaking change.
//!
//! | | Linux | macOS | Windows |
//! |---|---|---|---|
//! | clock | `CLOCK_BOOTTIME` | `CLOCK_MONOTONIC` | `QueryPerformanceCounter` |
//! | a timer that expired during sleep fires | at once | within about 50 ms | within about 50 ms |
//!
//! The clock of Windows counts standby, hibernation and connected standby, according to Microsoft's
//! [Acquiring high-resolution time stamps](https://learn.microsoft.com/windows/win32/sysinfo/acquiring-high-resolution-time-stamps).
//!
//! [audit guide]: ../../../redlock/src/protocol/safety.rs
//! [choosing]: ../../../docs/choosing.md
//! [configuration]: ../../../docs/configuration.md
//! [elections]: ../../../docs/elections.md
//! [features]: ../../../docs/configuration.md#cargo-features
//! [fencing]: ../../../docs/fencing.md
//! [guarantees]: ../../../docs/guarantees.md
//! [guide]: ../../../docs/guide.md
//! [migrating]: ../../../docs/migrating.md
//! [monitoring]: ../../../docs/monitoring.md
//! [operations]: ../../../docs/operations.md
//! [platforms]: ../../../docs/platforms.md
//! [providers]: ../../../docs/configuration.md#tls-providers
//! [shared-locks]: ../../../docs/shared-locks.md
//!
#![doc = include_str!("telemetry/events.md")]
#![deny(missing_docs)]
// Marks each item on docs.rs with the cargo feature that it needs.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests run in real time")
)]

#[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
compile_error!(
    "redlock needs a clock that counts the time a machine sleeps; it knows those of Linux, macOS and Windows only"
);

/// Compiles the example on the package's page.
#[cfg(all(doctest, feature = "redis"))]
#[doc = include_str!("../README.md")]
struct PackagePage;

pub mod backend;
#[cfg(feature = "config")]
pub mod config;
pub mod env;
pub mod node;
#[cfg(feature = "testing")]
pub mod testing;

mod api;
mod compact;
mod engine;
mod id;
mod protections;
mod protocol;
mod telemetry;

pub use api::builder::{BuildError, LocksBuilder};
pub use api::election::{
    CampaignError, Candidate, Disconnected, Election, Health, Leader, LeaderError, Leadership,
    LeadershipState, Observation, Observer, Overrun, ProclaimError, StopReason, Term,
};
pub use api::error::{AcquireError, RunError};
pub use api::groups::{GroupsError, LockGroups, LockSource};
pub use api::guard::{Held, LockGuard};
pub use api::inspector::Inspector;
pub use api::lock::{Lock, Several};
pub use api::locks::{Locks, ShutdownReport};
pub use api::node_set::{NodeChange, NodeSetChange, NodeSetError};
pub use api::process_default::{close_default, default_locks, lock, set_default};
pub use api::revoke::RevokeError;
pub use api::semaphore::{Permit, Semaphore};
pub use api::working::Working;
pub use api::{blocking, preflight};
pub use backend::common::credentials::Credentials;
pub use backend::common::tls_files::TlsFiles;
pub use engine::fleet::readiness::{Obstacle, ObstacleKind, Readiness};
pub use engine::fleet::report::{NodeReport, NodeVote};
pub use engine::hold::error::{ExtendError, ReleaseError};
pub use engine::hold::holder::Holder;
pub use engine::hold::lease::LockState;
pub use engine::period::{Period, PeriodError};
pub use engine::query::inspect::{FleetView, Holding, ListError, LockView, NodeState, NodeView, Occupancy};
pub use id::{
    FencingToken, Instant, InvalidName, InvalidToken, InvalidTtl, LockName, OwnerToken, Readable, Ttl,
};
#[cfg(feature = "testing")]
pub use protections::Protections;
pub use protocol::{DriftFactor, InvalidDriftFactor, InvalidQuorum, LostReason, Progress, Quorum};
