//! A client process that reads orders from stdin, and writes results to stdout.
//!
//! Each message is a line of JSON. The process connects before it reports ready, so its start is
//! not measured.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use futures::future::try_join_all;
use rand::RngExt as _;
use redlock::{Instant, LockGuard, Locks, ReleaseError};
use redlock_testkit::load::{Load, UNTIL_STOPPED};
use rslock::{LockError, LockManager};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::Result;
use crate::lines::{orders, say};

const TTL: Duration = Duration::from_secs(30);
/// The longest pause between two attempts of a client that polls.
pub(crate) const PAUSE: Duration = Duration::from_millis(20);
/// Tasks start within this time, so that they do not run in step.
const ARRIVALS: Duration = Duration::from_millis(50);

/// How a client waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Strategy {
    /// rslock, with pauses from 0 to 20 ms.
    Rslock,
    /// The library with `trustAof`.
    Synced,
    /// Like `synced`, but without fencing tokens.
    Unfenced,
    /// Like `synced`, but it calls `try_acquire` with the same pauses as rslock.
    TryAcquire,
    /// etcd's own lock API, with one lease for all locks.
    Etcd,
    /// redissun's lock with fencing tokens, on one server.
    RedissunFenced,
    /// redissun's lock with a wait queue, on one server.
    RedissunFair,
}

impl Strategy {
    /// On etcd each task needs its own client, because users of one lease do not exclude each
    /// other.
    fn shares_client(self) -> bool {
        self != Self::Etcd
    }
}

/// What such a process is started with.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// How it waits
    pub strategy: Strategy,
    /// The servers, as a user that may do everything
    pub urls: Vec<String>,
}

/// An order for the client.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// So many tasks take one lock again and again, each with this pause between its calls.
    Always { name: String, tasks: u32, lasts_millis: u64, hold_micros: u64, pause: Duration },
    /// So many tasks always want one lock. Reports the time from each release to the next holder.
    InTurn { name: String, tasks: u32, lasts_millis: u64, hold: Duration },
    /// So many tasks acquire and release new names.
    Free { tasks: u32, lasts_millis: u64 },
    /// One new client after the other connects, and acquires and releases a new name.
    Cold { lasts_millis: u64 },
}

/// The result of an order.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    /// From the order until a task held the lock.
    pub(crate) waits_micros: Vec<u64>,
    /// The start and the end of each hold of a contended lock, on the clock of `at`.
    pub(crate) holds: Vec<Range<u64>>,
    /// The end of the last cycle, in nanoseconds of the machine's clock.
    pub(crate) at: u64,
}

pub fn run(options: &Options) -> Result<()> {
    let (mut lines, (forward, orders)) = (orders(), mpsc::unbounded_channel());
    // A client must end with its benchmark, even while it waits for a lock.
    let until_input_ends = async {
        while let Some(line) = lines.recv().await {
            forward.send(line)?;
        }
        Ok(())
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        tokio::select! {
            result = serve(options, orders) => result,
            result = until_input_ends => result,
        }
    })
}

async fn serve(options: &Options, mut orders: mpsc::UnboundedReceiver<String>) -> Result<()> {
    let client = Arc::new(Client::connect(options).await?);
    if !matches!(*client, Client::Ours(_) | Client::TryAcquire(_)) {
        // A peer may only connect, or load its scripts, with its first lock.
        client.acquire(&std::process::id().to_string()).await?.release().await?;
    }
    say(&())?;
    while let Some(line) = orders.recv().await {
        let mut account = Account::default();
        match serde_json::from_str(&line)? {
            Order::Always { name, tasks, lasts_millis, hold_micros, pause } => {
                let turns = Turns { name, lasts_millis, hold: Duration::from_micros(hold_micros), pause };
                account = turns.take(client.for_tasks(tasks, options).await?).await?;
            }
            Order::InTurn { name, tasks, lasts_millis, hold } => {
                let turns = Turns { name, lasts_millis, hold, pause: Duration::ZERO };
                account = turns.take(client.for_tasks(tasks, options).await?).await?;
                account.waits_micros = gaps_micros(&mut account.holds);
            }
            Order::Free { tasks, lasts_millis } => {
                account.waits_micros =
                    take_free_locks(Arc::clone(&client), tasks, Duration::from_millis(lasts_millis)).await?;
                account.at = Instant::now().as_nanos();
            }
            Order::Cold { lasts_millis } => {
                let until = Instant::now().saturating_add(Duration::from_millis(lasts_millis));
                while Instant::now() < until {
                    let started = Instant::now();
                    let client = Client::connect(options).await?;
                    let held = client.acquire(&format!("cold:{}", started.as_nanos())).await?;
                    account.waits_micros.push(since(started));
                    held.release().await?;
                }
                account.at = Instant::now().as_nanos();
            }
        }
        say(&account)?;
    }
    Ok(())
}

/// How tasks take one lock again and again.
#[derive(Clone)]
struct Turns {
    name: String,
    lasts_millis: u64,
    hold: Duration,
    pause: Duration,
}

impl Turns {
    /// Runs a task for each client.
    async fn take(self, clients: Vec<Arc<Client>>) -> Result<Account> {
        let until = Instant::now().saturating_add(Duration::from_millis(self.lasts_millis));

        // redissun's locks are re-entrant, so futures within one task would not exclude each other.
        let tasks = clients.into_iter().map(|client| tokio::spawn(self.clone().take_until(client, until)));
        let mut all = Account::default();
        for account in try_join_all(tasks).await? {
            let account = account?;
            all.waits_micros.extend(account.waits_micros);
            all.holds.extend(account.holds);
        }
        Ok(all)
    }

    async fn take_until(self, client: Arc<Client>, until: Instant) -> Result<Account> {
        let mut account = Account::default();
        while Instant::now() < until {
            let started = Instant::now();
            let held = client.acquire(&self.name).await?;
            account.waits_micros.push(since(started));

            let acquired_at = Instant::now().as_nanos();
            tokio::time::sleep(self.hold).await;
            account.holds.push(acquired_at..Instant::now().as_nanos());
            held.release().await?;

            // Even a sleep of zero waits for the timer's next tick.
            if !self.pause.is_zero() {
                tokio::time::sleep(self.pause).await;
            }
        }
        Ok(account)
    }
}

/// The microseconds from the end of each hold to the start of the next.
fn gaps_micros(holds: &mut [Range<u64>]) -> Vec<u64> {
    holds.sort_by_key(|hold| hold.start);
    holds.array_windows().map(|[first, second]| second.start.saturating_sub(first.end) / 1_000).collect()
}

/// Returns the microseconds of each acquire.
async fn take_free_locks(client: Arc<Client>, tasks: u32, lasts: Duration) -> Result<Vec<u64>> {
    let block = Instant::now().as_nanos() / 1_000_000;
    let load = Load::start(&Handle::current(), tasks as usize, UNTIL_STOPPED, move |task, call| {
        let client = Arc::clone(&client);
        async move {
            if call == 0 && task > 0 {
                tokio::time::sleep(ARRIVALS * task as u32 / tasks).await;
            }
            let started = Instant::now();
            let held = client.acquire(&format!("{block:x}:{task}:{call}")).await?;
            let waited = since(started);
            held.release().await.map(|()| waited)
        }
    });
    tokio::time::sleep(lasts).await;
    load.stop().await
}

fn since(started: Instant) -> u64 {
    u64::try_from(Instant::now().saturating_since(started).as_micros()).unwrap_or(u64::MAX)
}

enum Client {
    Ours(Locks),
    TryAcquire(Locks),
    Rslock(LockManager),
    Etcd(Box<etcd_client::LockClient>, etcd_client::LockOptions),
    RedissunFenced(redissun::Client),
    RedissunFair(redissun::Client),
}

enum Held {
    Ours(LockGuard),
    Rslock(rslock::Lock),
    Etcd(Box<etcd_client::LockClient>, etcd_client::LockResponse),
    Redissun(redissun::LockGuard),
}

impl Client {
    async fn connect(options: &Options) -> Result<Self> {
        let strategy = options.strategy;
        if strategy == Strategy::Rslock {
            let mut manager = LockManager::new(options.urls.clone());
            manager.set_retry(1, PAUSE);
            return Ok(Self::Rslock(manager));
        }
        if strategy == Strategy::Etcd {
            /// The lease outlasts the benchmark, so it needs no renewal.
            const LEASE_SECONDS: i64 = 86_400;
            let mut client = etcd_client::Client::connect(&options.urls, None).await?;
            let lease = client.lease_grant(LEASE_SECONDS, None).await?.id();
            return Ok(Self::Etcd(
                Box::new(client.lock_client()),
                etcd_client::LockOptions::new().with_lease(lease),
            ));
        }
        if matches!(strategy, Strategy::RedissunFenced | Strategy::RedissunFair) {
            let [url] = &options.urls[..] else { return Err("redissun needs exactly one server".into()) };
            let client = redissun::Client::builder().url(url).lock_lease(TTL).build().await?;
            let is_fair = strategy == Strategy::RedissunFair;
            return Ok(if is_fair { Self::RedissunFair(client) } else { Self::RedissunFenced(client) });
        }

        let builder = Locks::builder().nodes(&options.urls).ttl(TTL).trust_aof(true);
        let locks = builder.fencing(strategy != Strategy::Unfenced).build().await?;
        Ok(if strategy == Strategy::TryAcquire { Self::TryAcquire(locks) } else { Self::Ours(locks) })
    }

    /// Returns a client for each task.
    async fn for_tasks(self: &Arc<Self>, tasks: u32, options: &Options) -> Result<Vec<Arc<Self>>> {
        let for_task = async |task| -> Result<_> {
            let is_shared = task == 0 || options.strategy.shares_client();
            Ok(if is_shared { Arc::clone(self) } else { Arc::new(Self::connect(options).await?) })
        };
        try_join_all((0..tasks).map(for_task)).await
    }

    async fn acquire(&self, name: &str) -> Result<Held> {
        match self {
            Self::Ours(locks) => Ok(Held::Ours(locks.lock(name).acquire().await?)),
            Self::Etcd(client, options) => {
                let mut client = client.clone();
                let lock = client.lock(name, Some(options.clone())).await?;
                Ok(Held::Etcd(client, lock))
            }
            Self::RedissunFenced(client) => Ok(Held::Redissun(client.fenced_lock(name).lock().await?)),
            Self::RedissunFair(client) => Ok(Held::Redissun(client.fair_lock(name).lock().await?)),
            Self::TryAcquire(locks) => poll(|| try_ours(locks, name)).await,
            Self::Rslock(manager) => poll(|| try_rslock(manager, name)).await,
        }
    }
}

/// Repeats an attempt with random pauses until it gets the lock.
async fn poll<F: Future<Output = Result<Option<Held>>>>(attempt: impl Fn() -> F) -> Result<Held> {
    loop {
        if let Some(held) = attempt().await? {
            return Ok(held);
        }

        tokio::time::sleep(jittered(PAUSE)).await;
    }
}

async fn try_ours(locks: &Locks, name: &str) -> Result<Option<Held>> {
    match locks.lock(name).try_acquire().await {
        // rslock reports stalled servers like a busy lock, so both clients try again.
        Err(error) if error.is_unavailable() => Ok(None),
        guard => Ok(guard?.map(Held::Ours)),
    }
}

async fn try_rslock(manager: &LockManager, name: &str) -> Result<Option<Held>> {
    match manager.lock(name, TTL).await {
        Err(LockError::Unavailable) => Ok(None),
        lock => Ok(Some(Held::Rslock(lock?))),
    }
}

impl Held {
    async fn release(self) -> Result<()> {
        match self {
            Self::Ours(guard) => match guard.release().await {
                // The release continues in the background. rslock also goes on after a stall.
                Err(error @ ReleaseError::Unconfirmed { .. }) => {
                    eprintln!("{error}");
                    Ok(())
                }
                result => Ok(result?),
            },
            Self::Etcd(mut client, lock) => Ok(client.unlock(lock.key()).await.map(drop)?),
            Self::Redissun(guard) => Ok(guard.unlock().await?),
            Self::Rslock(lock) => {
                lock.release().await;
                Ok(())
            }
        }
    }
}

/// A pause drawn from (0, longest].
fn jittered(longest: Duration) -> Duration {
    longest.mul_f64(1.0 - rand::rng().random::<f64>())
}
