//! The cost of holding many locks: CPU time for renewals, memory, load on the nodes, and the margin
//! before expiry.

use std::str::FromStr;
use std::thread;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use redlock::testing::servers::RedisFleet;
use redlock::{LockGuard, Locks, ReleaseError};
use serde::{Deserialize, Serialize};

use super::{
    Result,
    lines::{JsonProcess, say},
    progress::Progress,
    section::Section,
    table::Table,
    usage::{Served, process_cpu, resident, thread_cpu},
};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Numbers of held locks, each with its TTL
    #[arg(long, value_delimiter = ',', default_value = "1000:3s,10000:3s,100000:10s")]
    pub locks: Vec<Many>,
    /// How long each is measured
    #[arg(long = "for", default_value = "20s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub length: Duration,
    /// Measures the first of these on nodes at these addresses, in this process
    #[arg(long, hide = true, value_delimiter = ',')]
    pub nodes: Vec<String>,
}

/// So many locks with this TTL: `10000:3s`.
#[derive(Clone, Copy, Debug)]
pub struct Many {
    locks: usize,
    ttl: Duration,
}

impl FromStr for Many {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (locks, ttl) = text.split_once(':').ok_or("as 10000:3s: a number of locks and a TTL")?;
        let locks = locks.parse().map_err(|error| format!("{locks}: {error}"))?;
        let ttl = humantime::parse_duration(ttl).map_err(|error| format!("{ttl}: {error}"))?;
        Ok(Self { locks, ttl })
    }
}

/// The measurements of the holding process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Found {
    /// How long it took to acquire them all, in seconds.
    acquired_in: f64,
    /// Share of one core.
    cpu: f64,
    /// Bytes of resident memory a lock, the guard included.
    memory: f64,
    lost: usize,
    /// The lowest remaining validity seen, as a fraction of the TTL.
    least_left: f64,
    /// Renewals a second.
    rate: f64,
    /// Median and 99th percentile of acquiring and releasing another lock meanwhile, in
    /// microseconds.
    others: (f64, f64),
    /// How often no quorum confirmed its release in time.
    unconfirmed: usize,
}

const NODES: usize = 5;
const AT_ONCE: usize = 64;

/// Measures each number of locks in a process of its own on five fresh nodes.
pub fn run(effort: &Effort) -> Result<Section> {
    if let ([many, ..], false) = (&*effort.locks, effort.nodes.is_empty()) {
        let found = hold(*many, effort)?;
        // Report to the parent process.
        say(&found)?;
        return Ok(Section::default());
    }
    let mut table = Table::new([
        "locks held",
        "TTL",
        "acquired in, s",
        "CPU, % of a core",
        "us a renewal",
        "bytes a lock",
        "lost",
        "least validity left",
        "another lock: p50, us",
        "another lock: p99, us",
        "a node: script calls/s",
        "a node: KB/s in",
        "a node: CPU, % of a core",
    ]);
    for &many in &effort.locks {
        let Many { locks, ttl } = many;
        let _progress = Progress::start(format!("{locks} locks with a TTL of {ttl:?}"), 1_u64);
        let (found, served) = measure(many, effort)?;
        table.row([
            locks.to_string(),
            format!("{ttl:?}"),
            format!("{:.2}", found.acquired_in),
            format!("{:.1}", found.cpu * 100.0),
            format!("{:.1}", found.cpu * 1e6 / found.rate),
            format!("{:.0}", found.memory),
            found.lost.to_string(),
            format!("{:.0} %", found.least_left * 100.0),
            format!("{:.0}", found.others.0),
            match found.unconfirmed {
                0 => format!("{:.0}", found.others.1),
                more => format!("{:.0} ({more} unconfirmed)", found.others.1),
            },
            format!("{:.0}", served.scripts),
            format!("{:.0}", served.bytes_in / 1e3),
            format!("{:.1}", served.cpu * 100.0),
        ]);
    }
    let section = Section::new("Many locks held").table(table).text(format!(
        "One process holds the locks on five nodes for {:.0?}. Memory is the growth of its resident set. \
         CPU excludes reading each guard's validity every 50 ms. Another task runs a cycle every 20 ms.",
        effort.length
    ));
    Ok(section)
}

/// Holds the locks in a child process, and measures the nodes meanwhile.
fn measure(many: Many, effort: &Effort) -> Result<(Found, Served)> {
    let fleet = RedisFleet::start(NODES)?;
    let locks = format!("{}:{}", many.locks, humantime::format_duration(many.ttl));
    let length = humantime::format_duration(effort.length).to_string();
    let words = ["renewal", "--locks", &locks, "--for", &length, "--nodes", &fleet.urls().join(",")];
    let mut holder = JsonProcess::start_self(&words, &[])?;
    // The child reports when it holds all locks, and then waits for the measurement to begin.
    holder.reply::<()>()?;
    let before = Served::by_all(&fleet)?;
    let started = Instant::now();
    holder.tell(&())?;
    let found = holder.reply()?;
    let elapsed = started.elapsed().as_secs_f64();
    let served = Served::by_all(&fleet)?.since(before, elapsed * NODES as f64);
    Ok((found, served))
}

fn hold(many: Many, effort: &Effort) -> Result<Found> {
    let Many { locks: count, ttl } = many;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let builder =
        Locks::builder().nodes(effort.nodes.clone()).ttl(ttl).max_ttl(ttl.max(Duration::from_secs(30)));
    let locks = runtime.block_on(builder.init())?;
    let acquire = |names: std::ops::Range<usize>| {
        let acquiring = futures::stream::iter(names.map(|name| locks.lock(format!("held:{name}"))))
            .map(|lock| async move { lock.acquire().await });
        acquiring.buffer_unordered(AT_ONCE)
    };
    // Buffers grow to their size before memory is counted.
    let warm: Vec<_> = runtime.block_on(acquire(0..AT_ONCE * 4).collect::<Vec<_>>());
    drop(warm);
    let mut guards: Vec<LockGuard> = Vec::with_capacity(count);
    thread::sleep(Duration::from_millis(200));
    let before = resident()?;
    let started = Instant::now();
    runtime.block_on(async {
        let mut acquired = acquire(0..count);
        while let Some(guard) = acquired.next().await {
            guards.push(guard?);
        }
        Ok::<(), redlock::AcquireError>(())
    })?;
    let acquired_in = started.elapsed().as_secs_f64();
    say(&())?;
    std::io::stdin().read_line(&mut String::new())?;
    // One more TTL, so that every lock was renewed once.
    thread::sleep(ttl);

    // Another user of the same nodes, in a thread of its own.
    let stop = std::sync::atomic::AtomicBool::new(false);
    thread::scope(|scope| {
        let other = scope.spawn(|| other_user(&locks, &stop));
        let (cpu, looking, started) = (process_cpu(), thread_cpu(), Instant::now());
        let (mut least, mut renewed) = (f64::INFINITY, 0);
        let mut ends: Vec<_> = guards.iter().map(|guard| guard.valid_until()).collect();
        while started.elapsed() < effort.length {
            thread::sleep(Duration::from_millis(50));
            let now = redlock::Instant::now();
            for (guard, end) in guards.iter().zip(&mut ends) {
                let until = guard.valid_until();
                least = least.min(until.saturating_since(now).as_secs_f64());
                renewed += u64::from(until != *end);
                *end = until;
            }
        }
        let elapsed = started.elapsed().as_secs_f64();
        let cpu = process_cpu().saturating_sub(cpu);
        let looking = thread_cpu().saturating_sub(looking);
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
        let (mut times, unconfirmed, others_cpu) = other.join().map_err(|_| "the other user panicked")??;
        times.sort_by(f64::total_cmp);
        let last = times.len().saturating_sub(1) as f64;
        let quantile = |q: f64| times.get((last * q) as usize).copied().unwrap_or(f64::NAN);
        Ok(Found {
            acquired_in,
            cpu: cpu.saturating_sub(looking).saturating_sub(others_cpu).as_secs_f64() / elapsed,
            memory: resident()?.saturating_sub(before) as f64 / count as f64,
            lost: guards.iter().filter(|guard| !guard.is_valid()).count(),
            least_left: least / ttl.as_secs_f64(),
            rate: renewed as f64 / elapsed,
            others: (quantile(0.5), quantile(0.99)),
            unconfirmed,
        })
    })
}

/// Acquires and releases a lock every 20 ms. Returns the microseconds of each cycle, the number of
/// unconfirmed releases, and the thread's CPU time.
fn other_user(locks: &Locks, stop: &std::sync::atomic::AtomicBool) -> Result<(Vec<f64>, usize, Duration)> {
    let locks = locks.blocking();
    let (mut times, mut unconfirmed) = (Vec::new(), 0);
    while !stop.load(std::sync::atomic::Ordering::Relaxed) {
        let started = Instant::now();
        match locks.lock("another").acquire()?.release() {
            Ok(_) => times.push(started.elapsed().as_secs_f64() * 1e6),
            // This happens on an overloaded machine. The release continues in the background.
            Err(ReleaseError::Unconfirmed { .. }) => unconfirmed += 1,
            Err(error) => return Err(error.into()),
        }
        thread::sleep(Duration::from_millis(20));
    }
    Ok((times, unconfirmed, thread_cpu()))
}
