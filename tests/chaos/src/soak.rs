//! Tests for leaks: many tasks lock for a long time while servers hang and restart.
//!
//! One of five real servers is paused half of the time, and another restarts regularly.
//! The test samples the resource usage of this process and the servers.
//! [`judge`] compares the last quarter with the second. All resources must be freed at the end.

mod judge;
mod load;
mod sample;

pub use judge::{Judgement, Metric, TooFewSamples, judge};
pub use sample::{Left, METRICS, Sample};

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use redlock::testing::servers::{RedisFleet, ServerError};
use redlock::{BuildError, Locks};
use redlock_testkit::support::try_eventually;
use tokio::runtime::Runtime;

use load::Tally;
use sample::Sampler;

const SERVERS: usize = 5;
/// The server that restarts regularly.
const RESTARTED: usize = 3;
/// The server that is paused half of the time.
const HUNG: usize = 4;
/// Two clients make the tasks compete on the servers too.
const CLIENTS: usize = 2;

/// The length of each pause, and of the time between pauses.
/// A short test shortens it, like the time between restarts.
const HANG_LENGTH: Duration = Duration::from_secs(4);
const RESTART_INTERVAL: Duration = Duration::from_secs(15);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The time limit for the shutdown. Keys whose release the paused server has missed must expire
/// first.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// The test could not start or finish.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SoakError {
    /// A server could not be started, stopped or asked.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// The locks could not be set up on servers that have just started.
    #[error("cannot set up the locks: {0}")]
    Build(#[from] BuildError),
    /// Reading procfs or starting a thread failed.
    #[error("cannot read what this process uses (the soak needs Linux's /proc): {0}")]
    Machine(#[from] io::Error),
    /// The test was too short for a verdict.
    #[error(transparent)]
    TooShort(#[from] TooFewSamples),
}

/// The result of the test.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    pub samples: Vec<Sample>,
    pub judgements: Vec<Judgement>,
    /// How many times a lock was held.
    pub holds: u64,
    /// How many attempts ended without a lock: busy, unavailable or cancelled.
    pub misses: u64,
    /// How many times a server was restarted.
    pub restarts: u32,
    /// How many times a server was stopped (SIGSTOP).
    pub hangs: u32,
    /// The resources that remained after the shutdown.
    pub left: Left,
}

impl Report {
    /// Whether nothing grew and nothing was left.
    pub fn is_flat(&self) -> bool {
        self.judgements.iter().all(Judgement::is_flat) && self.left.is_nothing()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { holds, misses, restarts, hangs, .. } = self;
        writeln!(f, "{holds} holds, {misses} failed attempts, {restarts} restarts, {hangs} hangs")?;

        writeln!(
            f,
            "{:<28} {:>9} {:>9} {:>9} {:>10} {:>10} {:>9}  verdict",
            "", "min", "median", "max", "2nd quart.", "last quart.", "allowed"
        )?;
        for judgement in &self.judgements {
            writeln!(f, "{judgement}")?;
        }

        write!(f, "left behind: {}", self.left)
    }
}

/// Soaks for this long, and reports a line about every ten seconds.
/// Blocks; needs redis-server and Linux's /proc.
///
/// The process should do nothing else meanwhile: all of its memory, threads and connections are
/// counted.
pub fn run(length: Duration, progress: &mut dyn FnMut(String)) -> Result<Report, SoakError> {
    let fleet = RedisFleet::start(SERVERS)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let sampler = Sampler::new(&runtime)?;
    let locks = connect(&runtime, &fleet, &sampler)?;

    let tally = Arc::new(Tally::default());
    let load = load::start(&runtime, locks.clone(), Arc::clone(&tally));
    let mut faults = Faults::new(&fleet, length);
    let samples = watch(length, &sampler, &mut faults, progress);

    // This runs after an error too, because a paused server would keep the tasks from finishing.
    faults.end()?;
    let samples = samples?;

    let Ok(_) = runtime.block_on(load.stop());
    let holds = tally.holds.load(Ordering::Relaxed);
    let misses = tally.misses.load(Ordering::Relaxed);

    progress("the load has ended; shutting down".to_owned());
    let left = shut_down(&runtime, locks, &fleet, &sampler)?;
    let judgements = judge(&samples, METRICS)?;
    Ok(Report { samples, judgements, holds, misses, restarts: faults.restarts, hangs: faults.hangs, left })
}

fn connect(runtime: &Runtime, fleet: &RedisFleet, sampler: &Sampler) -> Result<Vec<Locks>, SoakError> {
    let mut clients = Vec::with_capacity(CLIENTS);
    for client in 0..CLIENTS {
        let builder = Locks::builder()
            .nodes(fleet.urls())
            .ttl(Duration::from_secs(1))
            .max_ttl(Duration::from_secs(2))
            // The counters of unused names must expire during the test.
            .fencing_retention(Duration::from_secs(2))
            .env(sampler.environment()?);

        let built =
            if client == 0 { runtime.block_on(builder.init()) } else { runtime.block_on(builder.build()) };
        clients.push(built?);
    }
    Ok(clients)
}

/// Injects faults and takes samples until the time is up.
fn watch(
    length: Duration,
    sampler: &Sampler,
    faults: &mut Faults<'_>,
    progress: &mut dyn FnMut(String),
) -> Result<Vec<Sample>, SoakError> {
    let started = Instant::now();

    // A short soak needs enough samples too.
    let interval = SAMPLE_INTERVAL.min(length / 40);
    let expected = length.as_millis() / interval.as_millis().max(1);
    let mut samples: Vec<Sample> = Vec::with_capacity(usize::try_from(expected).unwrap_or(0) + 1);

    let mut reported_period = 0;
    while started.elapsed() < length {
        let next = started.elapsed() + interval;
        faults.advance_to(started.elapsed())?;
        let sample = sampler.sample(started.elapsed(), faults.fleet, faults.is_hung)?;

        let period = sample.at.as_secs() / PROGRESS_INTERVAL.as_secs();
        if period > reported_period {
            reported_period = period;
            progress(sample.to_string());
        }

        samples.push(sample);

        thread::sleep(next.saturating_sub(started.elapsed()));
    }
    Ok(samples)
}

/// The schedule of pauses and restarts.
struct Faults<'f> {
    fleet: &'f RedisFleet,
    hang_length: Duration,
    restart_interval: Duration,
    is_hung: bool,
    hangs: u32,
    restarts: u32,
}

impl<'f> Faults<'f> {
    fn new(fleet: &'f RedisFleet, length: Duration) -> Self {
        let hang_length = HANG_LENGTH.min(length / 16);
        let restart_interval = RESTART_INTERVAL.min(length / 4);
        Self { fleet, hang_length, restart_interval, is_hung: false, hangs: 0, restarts: 0 }
    }

    /// Applies the faults that are due at this time since the start.
    fn advance_to(&mut self, at: Duration) -> Result<(), SoakError> {
        // The server hangs in every second period.
        let is_hung = whole_periods(at, self.hang_length) % 2 == 1;
        if is_hung != self.is_hung {
            let server = self.fleet.server(HUNG);
            if is_hung {
                server.pause()?;
                self.hangs += 1;
            } else {
                server.resume()?;
            }

            self.is_hung = is_hung;
        }

        if whole_periods(at, self.restart_interval) > u128::from(self.restarts) {
            self.fleet.server(RESTARTED).restart()?;
            self.restarts += 1;
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), SoakError> {
        self.is_hung = false;
        Ok(self.fleet.server(HUNG).resume()?)
    }
}

fn whole_periods(time: Duration, period: Duration) -> u128 {
    time.as_nanos() / period.as_nanos().max(1)
}

/// Shuts the clients down, waits for their resources to be freed, and returns those that remain.
fn shut_down(
    runtime: &Runtime,
    locks: Vec<Locks>,
    fleet: &RedisFleet,
    sampler: &Sampler,
) -> Result<Left, SoakError> {
    let mut left = Left::default();
    for locks in &locks {
        let report = runtime.block_on(locks.shutdown(SHUTDOWN_TIMEOUT));
        left.open_guards += report.open_guards;
        left.unsettled += report.unsettled;
    }

    drop(locks);
    try_eventually(SHUTDOWN_TIMEOUT, || -> Result<bool, SoakError> {
        sampler.count_remaining(fleet, &mut left)?;
        Ok(left.is_nothing())
    })?;
    Ok(left)
}
