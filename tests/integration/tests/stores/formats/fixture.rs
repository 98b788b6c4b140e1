//! Reads the fixtures, and gives their clients the clocks of the moment at which they were saved.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, fs};

use futures::future::BoxFuture;
use redlock::env::{Env, RandomError};
use redlock::testing::real_env;
use redlock::{Instant, LocksBuilder};
use redlock_testkit::support::patient;
use toml::{Table, Value};

/// The `maxExpiration` of `save.sh`.
pub(super) const MAX_TTL: Duration = Duration::from_secs(600);

pub(super) struct Fixture {
    name: String,
    pub(super) saved: Table,
}

impl Fixture {
    pub(super) fn load(name: &str) -> Self {
        let text = fs::read_to_string(folder().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        Self { name: name.to_owned(), saved: text.parse().unwrap() }
    }

    /// The fixture with this file name from each format, oldest first.
    pub(super) fn of_each_format(file: &str) -> Vec<Self> {
        let formats = (1..).take_while(|format: &u32| folder().join(format.to_string()).is_dir());
        let fixtures: Vec<_> = formats.map(|format| Self::load(&format!("{format}/{file}"))).collect();
        assert!(fixtures.len() >= 4, "a format is missing in {}", folder().display());
        fixtures
    }

    /// The fixtures of the formats that can store this lock.
    pub(super) fn with_lock(file: &str, lock: &str) -> Vec<Self> {
        let mut fixtures = Self::of_each_format(file);
        fixtures.retain(|fixture| fixture.has(lock));
        assert!(!fixtures.is_empty(), "no {file} has the lock {lock}");
        fixtures
    }

    pub(super) fn has(&self, lock: &str) -> bool {
        self.saved["tokens"].get(lock).is_some()
    }

    /// The token that the last holder of this lock got.
    pub(super) fn token(&self, lock: &str) -> u64 {
        number(&self.saved["tokens"][lock])
    }

    pub(super) fn clocks(&self) -> Clocks {
        Clocks {
            uptime: Duration::from_secs(number(&self.saved["uptime_seconds"])),
            wall: Duration::from_micros(number(&self.saved["wall_micros"])),
        }
    }
}

impl fmt::Display for Fixture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../compat/formats")
}

pub(super) fn number(value: &Value) -> u64 {
    value.as_integer().unwrap().try_into().unwrap()
}

/// The stored text of a key or a file, in which `<N blanks>` stands for padding.
pub(super) fn content(value: &Value) -> String {
    let mut content = String::new();
    for line in value.as_str().unwrap().split_inclusive('\n') {
        let Some((text, blanks)) = line.strip_suffix(" blanks>\n").and_then(|rest| rest.rsplit_once('<'))
        else {
            content.push_str(line);
            continue;
        };
        content.push_str(&format!("{text}{}\n", " ".repeat(blanks.parse().unwrap())));
    }
    content
}

/// One reading of both clocks of a machine.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clocks {
    pub(super) uptime: Duration,
    /// The time since the Unix epoch.
    pub(super) wall: Duration,
}

impl Clocks {
    /// A client with the settings of `save.sh`, whose clocks continue from this reading.
    pub(super) fn client(self) -> LocksBuilder {
        let real = real_env().unwrap();
        let env = ResumedEnv { resumed_at: real.now(), real, clocks: self };
        patient().max_ttl(MAX_TTL).env(Arc::new(env))
    }
}

#[derive(Debug)]
struct ResumedEnv {
    real: Arc<dyn Env>,
    /// The real time at which the clocks showed `clocks`.
    resumed_at: Instant,
    clocks: Clocks,
}

impl ResumedEnv {
    fn first_instant(&self) -> Instant {
        Instant::from_nanos(0).saturating_add(self.clocks.uptime)
    }

    fn elapsed(&self) -> Duration {
        self.real.now().saturating_since(self.resumed_at)
    }
}

impl Env for ResumedEnv {
    fn now(&self) -> Instant {
        self.first_instant().saturating_add(self.elapsed())
    }

    fn wall_micros(&self) -> u64 {
        (self.clocks.wall + self.elapsed()).as_micros().try_into().unwrap()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.real.sleep_until(self.resumed_at.saturating_add(at.saturating_since(self.first_instant())))
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), RandomError> {
        self.real.fill_random(bytes)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        self.real.spawn(task);
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.real.spawn_blocking(work);
    }
}
