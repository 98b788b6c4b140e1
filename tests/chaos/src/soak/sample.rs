//! Samples the resource usage of this process and the servers.

use std::fmt;
use std::fs;
use std::io;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;

use redlock::env::Env;
use redlock::testing::real_env;
use redlock::testing::servers::{RedisFleet, RedisServer, Reply, ServerError};
use redlock_testkit::support::resident;
use tokio::runtime::{Handle, Runtime};

use super::{HUNG, Metric, RESTARTED, SoakError};

/// The metrics, with their tolerated growth from the second quarter to the last.
///
/// The tolerances cover the noise of a machine that is overloaded in only one quarter. A run of ten
/// minutes still finds a leak at every hold, of which there are about a hundred a second. For
/// connections and threads, it finds a leak at every pause or restart.
pub const METRICS: &[Metric] = &[
    // The allocator keeps the memory of the longest backlog.
    metric("memory (RSS, KiB)", 0.10, 16_384),
    // Up to thousands of releases wait for the paused server.
    // A leak shows in the minimum between those bursts.
    Metric { quantile: 0.1, ..metric("tasks of the library", 0.25, 150) },
    // Look-ups of names take helper threads now and then.
    metric("threads", 0.0, 4),
    metric("open files and sockets", 0.0, 6),
    metric("lock keys", 0.50, 30),
    // Each hold leaves a counter for a few seconds. Counters that never expire would add up to
    // 15,000 keys.
    metric("all keys", 0.25, 2_500),
    metric("connections, steady servers", 0.0, 3),
    metric("connections, restarted one", 0.0, 2),
    // A paused server notices closed connections only after it resumes.
    metric("connections, hung one", 0.0, 4),
];

const fn metric(name: &'static str, relative: f64, absolute: u64) -> Metric {
    Metric { name, quantile: 0.5, relative, absolute }
}

/// The values of all metrics at one time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// The time since the start.
    pub at: Duration,
    /// The values in the order of [`METRICS`]. `None` is a failed measurement.
    pub values: Vec<Option<u64>>,
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>4} s:", self.at.as_secs())?;
        for (metric, value) in METRICS.iter().zip(&self.values) {
            match value {
                Some(value) => write!(f, "  {} {value}", metric.name)?,
                None => write!(f, "  {} -", metric.name)?,
            }
        }
        Ok(())
    }
}

/// The resources in use after the shutdown, minus those before the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Left {
    /// The open guards in the shutdown report.
    pub open_guards: usize,
    /// The unconfirmed releases in the shutdown report.
    pub unsettled: usize,
    pub threads: u64,
    /// Open files and sockets of this process.
    pub files: u64,
    pub connections: u64,
    pub lock_keys: u64,
}

impl Left {
    pub fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

impl fmt::Display for Left {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_nothing() {
            return f.write_str("nothing");
        }

        let Self { open_guards, unsettled, threads, files, connections, lock_keys } = self;
        write!(
            f,
            "{open_guards} open guards, {unsettled} unsettled releases, {threads} threads, \
             {files} open files, {connections} connections, {lock_keys} lock keys"
        )
    }
}

/// Takes samples, and remembers the usage before the start.
pub(super) struct Sampler {
    threads: u64,
    files: u64,
    /// The library's own runtimes, one for each environment. A handle does not keep its threads.
    runtimes: Mutex<Vec<Handle>>,
}

impl Sampler {
    /// Measures the baseline. The servers and the runtime of the tasks must be running.
    pub(super) fn new(runtime: &Runtime) -> io::Result<Self> {
        // Waits for the runtime's worker threads, which start in the background.
        runtime.block_on(async { tokio::spawn(async {}).await.map_err(io::Error::other) })?;
        Ok(Self { threads: threads()?, files: files()?, runtimes: Mutex::default() })
    }

    /// A real environment for one client. The tasks on its runtime count, fred's among them.
    pub(super) fn environment(&self) -> io::Result<Arc<dyn Env>> {
        let env = real_env()?;

        // Only a task of the environment can get the handle of its runtime.
        let (sender, receiver) = mpsc::channel();
        env.spawn(Box::pin(async move {
            let _ = sender.send(Handle::current());
        }));
        let handle = receiver.recv().map_err(io::Error::other)?;

        self.runtimes.lock().unwrap_or_else(PoisonError::into_inner).push(handle);
        Ok(env)
    }

    pub(super) fn sample(
        &self,
        at: Duration,
        fleet: &RedisFleet,
        is_hung: bool,
    ) -> Result<Sample, SoakError> {
        let mut lock_keys = 0;
        let mut all_keys = 0;
        let mut steady_connections = 0;
        for server in steady(fleet) {
            lock_keys += server.lock_keys()?.len() as u64;
            all_keys += count(&server.command(&["DBSIZE"])?);
            steady_connections += connections(server)?;
        }

        let restarted_connections = connections(fleet.server(RESTARTED))?;
        let hung_connections = if is_hung { None } else { Some(connections(fleet.server(HUNG))?) };

        // The order is that of `METRICS`.
        let values = vec![
            Some(resident()? / 1024),
            Some(self.tasks()),
            Some(threads()?),
            Some(files()?),
            Some(lock_keys),
            Some(all_keys),
            Some(steady_connections),
            Some(restarted_connections),
            hung_connections,
        ];
        Ok(Sample { at, values })
    }

    /// Updates `left` with the usage above the baseline.
    pub(super) fn count_remaining(&self, fleet: &RedisFleet, left: &mut Left) -> Result<(), SoakError> {
        self.runtimes.lock().unwrap_or_else(PoisonError::into_inner).clear();

        left.connections = 0;
        left.lock_keys = 0;
        for server in fleet {
            left.connections += connections(server)?;
            left.lock_keys += server.lock_keys()?.len() as u64;
        }

        left.threads = threads()?.saturating_sub(self.threads);
        left.files = files()?.saturating_sub(self.files);
        Ok(())
    }

    fn tasks(&self) -> u64 {
        let runtimes = self.runtimes.lock().unwrap_or_else(PoisonError::into_inner);
        runtimes.iter().map(|runtime| runtime.metrics().num_alive_tasks() as u64).sum()
    }
}

/// The servers that get no faults.
fn steady(fleet: &RedisFleet) -> impl Iterator<Item = &RedisServer> {
    fleet
        .iter()
        .enumerate()
        .filter(|&(index, _)| index != RESTARTED && index != HUNG)
        .map(|(_, server)| server)
}

/// The number of a server's connections, apart from that of this query.
fn connections(server: &RedisServer) -> Result<u64, ServerError> {
    let reply = server.command(&["INFO", "clients"])?;
    let info = reply.text().unwrap_or_default();

    let field = info.lines().find_map(|line| line.strip_prefix("connected_clients:"));
    let clients: u64 = field.and_then(|value| value.trim().parse().ok()).unwrap_or(0);
    Ok(clients.saturating_sub(1))
}

fn count(reply: &Reply) -> u64 {
    reply.integer().and_then(|count| u64::try_from(count).ok()).unwrap_or(0)
}

fn threads() -> io::Result<u64> {
    Ok(fs::read_dir("/proc/self/task")?.count() as u64)
}

fn files() -> io::Result<u64> {
    Ok(fs::read_dir("/proc/self/fd")?.count() as u64)
}
