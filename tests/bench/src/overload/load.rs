//! The kinds of calls, and the tasks that make them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use redlock::{AcquireError, Locks, Permit};
use redlock_testkit::load::{Load as Tasks, UNTIL_STOPPED};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::Result;

/// The number of `Locks` in the load that has several. The nodes see each as a process.
pub(super) const CLIENTS: usize = 8;
/// Distinct names repeat after this many calls. Otherwise their counters would slow the nodes down
/// from rate to rate.
const NAMES: u64 = 100_000;
const PERMITS: u32 = 8;
const RETRIES: u32 = 20;
/// The number of tasks that find the capacity.
const TASKS: usize = 256;
/// The interval at which calls are started.
const TICK: Duration = Duration::from_millis(1);
/// Calls that are overdue by more than this are left out, so that tasks do not pile up before their
/// first poll.
const MAX_LAG: Duration = Duration::from_millis(20);

/// A kind of call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Load {
    OneName,
    OneNameTry,
    OneNameRetries,
    Readers,
    ReadersOfClients,
    Permits,
    Names,
}

/// The result of one rate.
pub(super) struct Offered {
    /// Calls a second that were started while it was measured.
    pub(super) started: f64,
    /// Calls a second that got their lock meanwhile.
    pub(super) served: f64,
    pub(super) busy: u64,
    /// Calls that failed, and were neither busy nor overloaded.
    pub(super) blamed: u64,
}

#[derive(Default)]
struct Counts {
    served: AtomicU64,
    busy: AtomicU64,
    blamed: AtomicU64,
}

impl Load {
    pub(super) fn label(self) -> String {
        let hold = self.hold();
        match self {
            Self::Names => "`acquire`".to_owned(),
            Self::OneName => format!("one name, held {hold:?}"),
            Self::OneNameTry => "one name, `try_acquire`".to_owned(),
            Self::OneNameRetries => format!("one name, `retries({RETRIES})`"),
            Self::Readers => format!("readers, held {hold:?}"),
            Self::ReadersOfClients => format!("readers of {CLIENTS} clients"),
            Self::Permits => format!("{PERMITS} permits, held {hold:?}"),
        }
    }

    fn hold(self) -> Duration {
        Duration::from_millis(match self {
            Self::Names => 0,
            Self::OneName | Self::OneNameTry | Self::OneNameRetries => 1,
            Self::Permits => 10,
            Self::Readers | Self::ReadersOfClients => 100,
        })
    }

    fn client(self, clients: &[Locks], call: usize) -> Locks {
        clients[if self == Self::ReadersOfClients { call % clients.len() } else { 0 }].clone()
    }

    /// Acquires, holds and releases.
    async fn call(self, locks: &Locks, wait: Duration, counts: &Counts) {
        static NEXT_NAME: AtomicU64 = AtomicU64::new(0);
        let lock = |name: &str| locks.lock(name).wait_at_most(wait);
        let distinct = || lock(&format!("name:{}", NEXT_NAME.fetch_add(1, Ordering::Relaxed) % NAMES));
        let guard = match self {
            Self::OneNameTry => lock("one").try_acquire().await,
            Self::Names => distinct().acquire().await.map(Some),
            Self::OneName => lock("one").acquire().await.map(Some),
            Self::OneNameRetries => lock("one").retries(RETRIES).acquire().await.map(Some),
            Self::Readers | Self::ReadersOfClients => lock("read").shared().acquire().await.map(Some),
            Self::Permits => {
                let semaphore = locks.semaphore("permits", PERMITS).wait_at_most(wait);
                semaphore.acquire().await.map(Permit::into_guard).map(Some)
            }
        };
        let is_busy = guard.as_ref().map_or_else(AcquireError::is_busy, Option::is_none);
        let blames = !is_busy && guard.as_ref().is_err_and(|error| !error.is_overloaded());
        counts.busy.fetch_add(is_busy.into(), Ordering::Relaxed);
        counts.blamed.fetch_add(blames.into(), Ordering::Relaxed);
        let Ok(Some(guard)) = guard else { return };
        counts.served.fetch_add(1, Ordering::Relaxed);
        if !self.hold().is_zero() {
            tokio::time::sleep(self.hold()).await;
        }
        guard.finish().await;
    }

    /// The calls a second that are served if each task calls again at once. Tasks that wait set it
    /// for all loads.
    pub(super) async fn capacity(self, clients: &[Locks], lasts: Duration) -> Result<f64> {
        let load = match self {
            Self::OneNameTry | Self::OneNameRetries => Self::OneName,
            Self::ReadersOfClients => Self::Readers,
            load => load,
        };
        let (counts, started) = (Arc::new(Counts::default()), Instant::now());
        let (locks, shared) = (load.client(clients, 0), Arc::clone(&counts));
        let tasks = Tasks::start(&Handle::current(), TASKS, UNTIL_STOPPED, move |_, _| {
            let (locks, counts) = (locks.clone(), Arc::clone(&shared));
            async move {
                load.call(&locks, lasts, &counts).await;
                Result::<()>::Ok(())
            }
        });
        tokio::time::sleep(lasts).await;
        tasks.stop().await?;
        Ok(counts.served.load(Ordering::Relaxed).max(1) as f64 / started.elapsed().as_secs_f64())
    }

    /// Starts `rate` calls a second. Measures for `lasts`, after the queues have had one wait limit
    /// to fill.
    pub(super) async fn offer(
        self,
        clients: &[Locks],
        rate: f64,
        wait: Duration,
        lasts: Duration,
    ) -> Offered {
        let counts = Arc::new(Counts::default());
        // The channel closes when the last call has ended.
        let (running, mut ended) = mpsc::channel::<()>(1);
        let start = |call| {
            let (locks, counts, running) = (self.client(clients, call), Arc::clone(&counts), running.clone());
            tokio::spawn(async move {
                self.call(&locks, wait, &counts).await;
                drop(running);
            })
        };
        let served = || counts.served.load(Ordering::Relaxed);
        pace(rate, wait, &start).await;
        let (before, began) = (served(), Instant::now());
        let started = pace(rate, lasts, &start).await;
        let (measured, took) = (served() - before, began.elapsed().as_secs_f64());
        drop(running);
        ended.recv().await;
        Offered {
            started: started as f64 / took,
            served: measured as f64 / took,
            busy: counts.busy.load(Ordering::Relaxed),
            blamed: counts.blamed.load(Ordering::Relaxed),
        }
    }
}

/// Starts tasks at `rate` a second, and returns their number.
async fn pace(rate: f64, lasts: Duration, start: &impl Fn(usize) -> tokio::task::JoinHandle<()>) -> usize {
    let began = Instant::now();
    let (mut last, mut due, mut started) = (began, 0.0, 0);
    while began.elapsed() < lasts {
        // A task of its own runs behind those that were started, so a busy runtime slows this loop
        // down.
        let _ = tokio::spawn(tokio::time::sleep(TICK)).await;
        let now = Instant::now();
        due += rate * (now - std::mem::replace(&mut last, now)).min(MAX_LAG).as_secs_f64();
        while (started as f64) < due {
            drop(start(started));
            started += 1;
        }
    }
    started
}
