//! More calls than can be served: how many still are, and what happens to a leader and a quiet lock beside them.

pub mod bystander;
mod load;

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum as _;
use futures::future::{join_all, try_join_all};
use redlock::Locks;
use redlock::node::ReaderEntry;
use redlock::testing::servers::{RedisFleet, RedisServer};
use tokio::runtime::Runtime;

use super::Result;
use super::progress::Progress;
use super::section::Section;
use super::stats;
use super::table::Table;
use super::usage::{Served, resident};
use bystander::{Bystanders, LEADER_TTL, QUIET_WAIT, Seen};
use load::{CLIENTS, Load, Offered};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Repetitions of every load
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub blocks: u32,
    /// How long each rate is measured
    #[arg(long = "for", default_value = "2s", value_parser = humantime::parse_duration)]
    pub lasts: Duration,
    /// The wait limit of each call
    #[arg(long, default_value = "500ms", value_parser = humantime::parse_duration)]
    pub wait: Duration,
    /// Readers that ask at once
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub readers: u32,
    /// The loads to measure [default: all]
    #[arg(long, value_delimiter = ',')]
    pub loads: Vec<Load>,
}

const NODES: usize = 3;
/// The offered rates, as multiples of the capacity.
const FACTORS: [f64; 3] = [1.0, 2.0, 10.0];
/// The time for which each reader of the burst holds the lock.
const READ_TIME: Duration = Duration::from_millis(200);

/// Slow nodes run and stop in turn for these times.
const RUN_TIME: Duration = Duration::from_micros(500);
const STOP_TIME: Duration = Duration::from_millis(5);

/// One load at all rates.
struct Block {
    capacity: f64,
    /// One for each factor.
    offered: Vec<Offered>,
    /// The commands that a node has run for each served call, at the highest rate.
    commands: f64,
}

impl Block {
    fn highest(&self) -> &Offered {
        &self.offered[FACTORS.len() - 1]
    }

    fn share_of_peak(&self) -> f64 {
        self.highest().served / self.offered.iter().map(|one| one.served).fold(f64::MIN_POSITIVE, f64::max)
    }
}

struct Bench<'a> {
    effort: &'a Effort,
    runtime: Runtime,
    fleet: RedisFleet,
    clients: Vec<Locks>,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let fleet = RedisFleet::start(NODES)?;
    let builder = Locks::builder().nodes(fleet.admin_urls());
    drop(runtime.block_on(builder.clone().init())?);
    let clients = runtime.block_on(try_join_all((0..CLIENTS).map(|_| builder.clone().build())))?;
    let bench = Bench { effort, runtime, fleet, clients };
    let loads = if effort.loads.is_empty() { Load::value_variants() } else { &effort.loads };

    let burst = bench.burst()?;
    let mut table = Table::new([
        "",
        "capacity, calls/s",
        "1x: served/s",
        "2x: served/s",
        "10x: served/s",
        "10x: served / peak",
        "10x: really offered",
        "10x: commands a served call and node",
        "errors that blame nodes",
        "leaders lost",
        "quiet calls failed",
        "quiet p99 ms: same / other process",
    ]);
    let mut progress = Progress::start("overload", effort.blocks * loads.len() as u32);
    for &load in loads {
        let bystanders = bench.bystanders()?;
        let mut blocks = Vec::new();
        for _ in 0..effort.blocks {
            blocks.push(bench.block(load)?);
            progress.step();
        }
        table.row(row(load, &blocks, &bystanders.stop(&bench.runtime)?));
    }
    drop(progress);

    let Effort { blocks, lasts, wait, .. } = effort;
    Ok(Section::new("Overload")
        .text(format!(
            "One process calls at 1, 2 and 10 times the capacity, for {lasts:?} each, on {NODES} Redis. The capacity is what tasks get that call \
             again as soon as they are served. Each call waits for at most {wait:?}. The peak is the best of the three rates. \
             \"Really offered\" is below 10 where the machine cannot start calls any faster: the callers then take the CPU of the servers. \
             Slow nodes are stopped for {STOP_TIME:?} after each {RUN_TIME:?}, so that they are the limit. Rates are medians of {blocks} block{}.",
            if *blocks == 1 { "" } else { "s" }
        ))
        .text(format!(
            "The same process and another one each have a leader with a TTL of {LEADER_TTL:?}. Both also take a quiet lock 50 times a second, \
             with a wait limit of {QUIET_WAIT:?}."
        ))
        .text(burst)
        .table(table))
}

fn row(load: Load, blocks: &[Block], [same, other]: &[Seen; 2]) -> Vec<String> {
    let median = |of: &dyn Fn(&Block) -> f64| stats::median(&blocks.iter().map(of).collect::<Vec<_>>());
    let mut cells = vec![load.label(), format!("{:.0}", median(&|block| block.capacity))];
    cells
        .extend((0..FACTORS.len()).map(|rate| format!("{:.0}", median(&|block| block.offered[rate].served))));
    cells.extend([
        format!("{:.2}", median(&Block::share_of_peak)),
        format!("{:.1}x", median(&|block| block.highest().started / block.capacity)),
        format!("{:.0}", median(&|block| block.commands)),
        blocks.iter().flat_map(|block| &block.offered).map(|one| one.blamed).sum::<u64>().to_string(),
        (same.lost + other.lost).to_string(),
        format!("{} of {}", same.failed + other.failed, same.calls + other.calls),
        format!("{:.0} / {:.0}", same.p99_millis, other.p99_millis),
    ]);
    cells
}

/// Stops the servers for most of the time, until the channel closes.
fn slow_down(fleet: &RedisFleet, ended: &mpsc::Receiver<()>) -> Result<()> {
    while ended.recv_timeout(RUN_TIME) == Err(mpsc::RecvTimeoutError::Timeout) {
        fleet.iter().try_for_each(RedisServer::pause)?;
        thread::sleep(STOP_TIME);
        fleet.iter().try_for_each(RedisServer::resume)?;
    }
    Ok(())
}

impl Bench<'_> {
    fn bystanders(&self) -> Result<Bystanders> {
        Bystanders::start(&self.runtime, &self.clients[0], &self.fleet.admin_urls())
    }

    fn block(&self, load: Load) -> Result<Block> {
        let (measuring, ended) = mpsc::channel::<()>();
        thread::scope(|scope| {
            let fleet = &self.fleet;
            let slowing = load.has_slow_nodes().then(|| scope.spawn(move || slow_down(fleet, &ended)));
            let block = self.measure(load);
            drop(measuring);
            slowing
                .map(|thread| thread.join().map_err(|_| "the thread that slows the nodes panicked")?)
                .transpose()?;
            block
        })
    }

    fn measure(&self, load: Load) -> Result<Block> {
        let Effort { lasts, wait, .. } = *self.effort;
        let capacity = self.runtime.block_on(load.capacity(&self.clients, lasts / 2))?;
        let (mut offered, mut commands) = (Vec::new(), 0.0);
        for factor in FACTORS {
            let before = Served::by_all(&self.fleet)?;
            let one = self.runtime.block_on(load.offer(&self.clients, capacity * factor, wait, lasts));
            let calls = (one.all_served.max(1) * NODES as u64) as f64;
            commands = Served::by_all(&self.fleet)?.since(before, calls).commands;
            offered.push(one);
        }
        Ok(Block { capacity, offered, commands })
    }

    /// Lets all readers ask at once, and describes the result.
    fn burst(&self) -> Result<String> {
        let readers = self.effort.readers;
        let possible = READ_TIME * readers.div_ceil(ReaderEntry::MAX_PER_NAME as u32);
        let lock = self.clients[0].lock("burst").shared().wait_at_most(possible * 3 + QUIET_WAIT);
        let bystanders = self.bystanders()?;
        let (memory, started) = (resident()?, Instant::now());
        let read = |_| self.runtime.spawn(lock.run(|_| tokio::time::sleep(READ_TIME)));
        let results = self.runtime.block_on(join_all((0..readers).map(read)));
        let (took, grown) = (started.elapsed(), resident()?.saturating_sub(memory));
        let served = results.iter().filter(|result| matches!(result, Ok(Ok(())))).count();
        let [same, other] = bystanders.stop(&self.runtime)?;
        Ok(format!(
            "**{readers} readers** asked for one name at once, and held it for {READ_TIME:?} each. {served} were served in {took:.1?}, which is {:.2} \
             times the possible {possible:?}. The process grew by {:.1} KB a reader. {} leaders were lost, and {} of {} quiet calls failed.",
            took.as_secs_f64() / possible.as_secs_f64(),
            grown as f64 / 1e3 / f64::from(readers),
            same.lost + other.lost,
            same.failed + other.failed,
            same.calls + other.calls,
        ))
    }
}
