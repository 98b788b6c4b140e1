//! A running store, its clients, and the checks of both bounds of a time.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::Duration;

use futures::executor::block_on;
use redlock::blocking::{LockGuard, Locks};
use redlock::config::Config;
use redlock::{AcquireError, BuildError, FencingToken, Instant, LocksBuilder};
use redlock_testkit::child::Process;
use redlock_testkit::servers::{Options, Servers};
use redlock_testkit::support::{CONNECT_TIMEOUT, LIMIT, NODE_TIMEOUT, SHORT_TTL};
use tempfile::TempDir;

use crate::every_store::Store;

/// An upper bound allows this time for the waiter's next attempt, and for the scheduler.
const REACTION_TIME: Duration = Duration::from_millis(750);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tier {
    /// Checks lower bounds. The TTL and the timeouts outlast a stall of the machine, and an
    /// ensemble has one member.
    First,
    /// Checks both bounds. Every setting has its default, and an ensemble has three members.
    Second,
}

pub(super) struct Fixture {
    pub(super) store: Store,
    pub(super) tier: Tier,
    pub(super) servers: Servers,
    folder: TempDir,
}

impl Fixture {
    pub(super) fn start(store: Store, tier: Tier) -> Self {
        Self::with_settings(store, tier, "")
    }

    /// `settings` are further lines of the configuration.
    pub(super) fn with_settings(store: Store, tier: Tier, settings: &str) -> Self {
        let folder = TempDir::new().unwrap();
        let ensemble_size = if tier == Tier::First { 1 } else { 3 };
        let servers = Options { ensemble_size, ..Options::default() }.start(store.layout).unwrap();

        let mut config = store.layout.configuration(&servers.addresses()) + "prefix = \"redlock\"\n";
        config += settings;
        if !store.is_guarded {
            config += "restartGuard = false\n";
        }
        if tier == Tier::First {
            config += &format!("nodeTimeout = \"{NODE_TIMEOUT:?}\"\nexpiration = \"{SHORT_TTL:?}\"\n");
        }
        if tier == Tier::First && !servers.members().is_empty() {
            config += &format!("connectTimeout = \"{CONNECT_TIMEOUT:?}\"\n");
        }

        let fixture = Self { store, tier, servers, folder };
        fs::write(fixture.config_path(), config).unwrap();
        fixture.init();
        fixture
    }

    fn config_path(&self) -> PathBuf {
        self.folder.path().join("lock.toml")
    }

    /// The wait limit turns a hang into an error.
    fn builder(&self) -> LocksBuilder {
        Config::from_file(self.config_path()).unwrap().into_builder().unwrap().wait_at_most(LIMIT)
    }

    /// Ends all quarantines, and waits for a first grant. No lock may be in use, but an earlier
    /// promise may have left its keys.
    pub(super) fn init(&self) {
        let locks = match self.builder().init_blocking() {
            Err(BuildError::LocksHeld { forced, .. }) => forced.init_blocking(),
            result => result,
        };
        next_token(&locks.unwrap(), "first");
    }

    /// A client with its own connections, as another process would have.
    pub(super) fn client(&self) -> Locks {
        block_on(self.builder().build()).unwrap().blocking()
    }

    /// Starts a process, and returns when it begins to acquire the lock.
    pub(super) fn process(&self, name: &str, at_least: Option<Duration>) -> Process {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holder"));
        command.arg("configured").arg(self.config_path()).arg(name);
        command.args(at_least.map(|time| format!("--at-least-millis={}", time.as_millis())));

        let mut process = Process::start(command);
        assert_eq!(process.line(), "waiting", "{}", process.stderr());
        process
    }

    /// Pauses between two starts. Dozens of clients that connect together would overload a small
    /// machine.
    pub(super) fn stagger(&self) {
        let millis = if self.tier == Tier::First { 100 } else { 1_000 };
        thread::sleep(Duration::from_millis(millis));
    }

    /// Fails in the second tier if `latest` has passed.
    #[track_caller]
    pub(super) fn assert_not_after(&self, latest: Instant) {
        let delay = Instant::now().saturating_since(latest);
        assert!(self.tier == Tier::First || delay <= REACTION_TIME, "{delay:?} later than promised");
    }

    /// Requires that a waiter gets the lock between these times.
    #[track_caller]
    pub(super) fn assert_free_between(&self, waiter: &Locks, name: &str, earliest: Instant, latest: Instant) {
        let lock = waiter.lock(name);

        // The first tier has no time for the end of a session.
        if self.tier == Tier::First && time_until(latest) > LIMIT {
            let error = lock.wait_at_most(time_until(earliest)).acquire().unwrap_err();
            assert!(
                matches!(
                    error,
                    AcquireError::Busy { .. }
                        | AcquireError::Unavailable { .. }
                        | AcquireError::Overloaded { .. }
                ),
                "{error}"
            );
            return;
        }

        let guard = lock.wait_at_most(time_until(latest) + LIMIT).acquire().unwrap();
        assert_not_before(earliest);
        self.assert_not_after(latest);
        guard.finish();
    }
}

#[track_caller]
pub(super) fn assert_not_before(earliest: Instant) {
    let lead = time_until(earliest);
    assert!(lead.is_zero(), "{lead:?} earlier than promised");
}

pub(super) fn time_until(at: Instant) -> Duration {
    at.saturating_since(Instant::now())
}

/// Acquires a lock with the longest TTL, so that neither a stall nor a restart outlasts it.
#[track_caller]
pub(super) fn hold(locks: &Locks, name: &str) -> LockGuard {
    locks.lock(name).ttl(locks.as_async().max_ttl()).acquire().unwrap()
}

/// Acquires a lock, and releases it.
#[track_caller]
pub(super) fn next_token(locks: &Locks, name: &str) -> FencingToken {
    finish(locks.lock(name).acquire().unwrap())
}

/// Releases a lock, and returns its token.
pub(super) fn finish(guard: LockGuard) -> FencingToken {
    let token = guard.fencing_token().unwrap();
    guard.finish();
    token
}
