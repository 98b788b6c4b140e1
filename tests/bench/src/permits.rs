//! How much of the possible time tasks hold the permits of a semaphore that all of them want, beside those that want one lock.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use redlock::testing::servers::RedisFleet;
use redlock::{Locks, Permit};

use super::Result;
use super::progress::Progress;
use super::section::Section;
use super::stats;
use super::table::Table;

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Interleaved blocks
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(stats::FEWEST_BLOCKS as i64..))]
    pub blocks: u32,
    /// Tasks that want a permit all the time
    #[arg(long, default_value_t = 12)]
    pub tasks: u32,
    /// Permits
    #[arg(long, default_value_t = 3)]
    pub permits: u32,
    /// Turns of each task in a block
    #[arg(long, default_value_t = 20)]
    pub turns: u32,
    /// How long a task holds its permit, in milliseconds
    #[arg(long, default_value_t = 20)]
    pub work_millis: u64,
}

const NODES: usize = 5;

/// What is measured: how many may hold it, and how many clients the tasks belong to.
struct Side {
    name: &'static str,
    permits: Option<u32>,
    clients: usize,
    /// Shares of the possible time, a block each.
    used: Vec<f64>,
    /// Turns a second.
    rate: Vec<f64>,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let fleet = RedisFleet::start(NODES)?;
    let builder = Locks::builder().nodes(fleet.admin_urls());
    drop(runtime.block_on(builder.clone().init())?);
    let count = effort.tasks as usize;
    let clients: Vec<Locks> = runtime.block_on(try_join_all((0..count).map(|_| builder.clone().build())))?;
    let side = |name, permits, clients| Side { name, permits, clients, used: Vec::new(), rate: Vec::new() };
    let mut sides = [
        side("lock, one process", None, 1),
        side("lock, a client a task", None, count),
        side("semaphore, one process", Some(effort.permits), 1),
        side("semaphore, a client a task", Some(effort.permits), count),
    ];
    let mut progress = Progress::start("permits", effort.blocks);
    for block in 0..effort.blocks {
        let first = block as usize % sides.len();
        sides.rotate_left(first);
        for side in &mut sides {
            let name = format!("{}-{block}", side.name);
            let (used, rate) = runtime.block_on(turns(side, &clients, &name, effort))?;
            side.used.push(used);
            side.rate.push(rate);
        }
        sides.rotate_right(first);
        progress.step();
    }
    drop(progress);
    let mut table = Table::new(["", "possible time used", "turns/s"]);
    for side in &sides {
        let used = format!("{:.1} %", 100.0 * stats::median(&side.used));
        table.row([side.name.to_owned(), used, format!("{:.0}", stats::median(&side.rate))]);
    }
    let Effort { tasks, permits, turns, work_millis, blocks } = effort;
    Ok(Section::new("Semaphores")
        .text(format!(
            "{tasks} tasks want a permit of a semaphore with {permits}, or one lock, all the time. Each holds it for {work_millis} ms, {turns} times. \
             The possible time is that of all permits together; the rest passes between a release and the next holder. {NODES} Redis, the \
             median of {blocks} interleaved blocks."
        ))
        .table(table))
}

/// Lets all tasks have their turns. Returns the used share of the possible time, and the turns a second.
async fn turns(side: &Side, clients: &[Locks], name: &str, effort: &Effort) -> Result<(f64, f64)> {
    let work = Duration::from_millis(effort.work_millis);
    let name: Arc<str> = name.into();
    let started = Instant::now();
    let tasks = (0..effort.tasks as usize).map(|task| {
        let (locks, name, permits) = (clients[task % side.clients].clone(), Arc::clone(&name), side.permits);
        let turns = effort.turns;
        tokio::spawn(async move {
            let mut held = Duration::ZERO;
            for _ in 0..turns {
                let guard = match permits {
                    Some(permits) => {
                        locks.semaphore(&*name, permits).acquire().await.map(Permit::into_guard)?
                    }
                    None => locks.lock(&*name).acquire().await?,
                };
                let acquired = Instant::now();
                tokio::time::sleep(work).await;
                held += acquired.elapsed();
                guard.finish().await;
            }
            Ok::<Duration, redlock::AcquireError>(held)
        })
    });
    let mut held = Duration::ZERO;
    for task in tasks.collect::<Vec<_>>() {
        held += task.await??;
    }
    let took = started.elapsed().as_secs_f64();
    let turns = f64::from(effort.tasks * effort.turns);
    Ok((held.as_secs_f64() / (took * f64::from(side.permits.unwrap_or(1))), turns / took))
}
