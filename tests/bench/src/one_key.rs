//! Many tasks of one process want one lock. The default of `handoff` rests on these times.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use redlock::Locks;
use redlock::testing::servers::RedisFleet;

use super::{Result, contention::in_blocks, layout::FLOOR_LEAD, section::Section, stats, table::Table};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Interleaved blocks
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(stats::FEWEST_BLOCKS as i64..))]
    pub blocks: u32,
    /// Tasks that each take the lock once
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub tasks: u32,
    /// Handoffs before other processes get their turn
    #[arg(long, value_delimiter = ',', default_value = "128,64")]
    pub handoffs: Vec<u32>,
}

const NODES: usize = 5;

pub fn run(effort: &Effort) -> Result<Section> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let fleet = RedisFleet::start(NODES)?;
    let mut clients = Vec::new();
    for &handoff in &effort.handoffs {
        let builder =
            Locks::builder().nodes(fleet.admin_urls()).ttl(Duration::from_secs(30)).handoff(handoff);
        // A new fleet has a quarantine.
        clients.push(runtime.block_on(builder.init())?);
    }
    std::thread::sleep(FLOOR_LEAD);
    let Effort { blocks, tasks, .. } = *effort;
    let mut millis = vec![Vec::new(); clients.len()];
    in_blocks("one key", blocks, &mut clients, |index, locks, _| {
        let took = runtime.block_on(count(locks, &format!("counter-{index}"), tasks))?;
        millis[index].push(took.as_secs_f64() * 1e3);
        Ok(())
    })?;
    let mut table = Table::new(["`handoff`", "all served, ms"]);
    for (handoff, millis) in effort.handoffs.iter().zip(&millis) {
        table.row([handoff.to_string(), format!("{:.2}", stats::median(millis))]);
    }
    Ok(Section::new("Many tasks, one key").table(table).text(format!(
        "{tasks} tasks of one process each take the same lock on {NODES} Redis, add to a counter, and release. \
         The figures are medians of {blocks} blocks."
    )))
}

/// The resource that the lock protects.
#[derive(Default)]
struct Counter {
    value: AtomicU64,
    token: AtomicU64,
}

impl Counter {
    /// Not atomic, so two simultaneous holders would lose an increment.
    async fn add(&self, token: u64) -> Result<()> {
        let value = self.value.load(Ordering::Relaxed);
        let before = self.token.swap(token, Ordering::Relaxed);
        tokio::task::yield_now().await;
        self.value.store(value + 1, Ordering::Relaxed);
        if token > before { Ok(()) } else { Err(format!("token {token} came behind {before}").into()) }
    }
}

/// The time until all tasks have counted.
async fn count(locks: &Locks, name: &str, tasks: u32) -> Result<Duration> {
    let counter = Arc::new(Counter::default());
    let started = Instant::now();
    let spawn = |_| {
        let (locks, name, counter) = (locks.clone(), name.to_owned(), Arc::clone(&counter));
        tokio::spawn(async move {
            let guard = locks.lock(name).acquire().await?;
            counter.add(guard.fencing_token().map_or(0, |token| token.get())).await?;
            Result::<()>::Ok(guard.release().await?)
        })
    };
    for task in (0..tasks).map(spawn).collect::<Vec<_>>() {
        task.await??;
    }
    let (took, counted) = (started.elapsed(), counter.value.load(Ordering::Relaxed));
    if counted == u64::from(tasks) {
        Ok(took)
    } else {
        Err(format!("{counted} of {tasks} were counted").into())
    }
}
