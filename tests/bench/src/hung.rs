//! Acquiring while nodes hang or are dead.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer};

use super::{
    Result,
    contender::{Contender, ours},
    figures::counted,
    place::{Caller, Place},
    progress::Progress,
    section::Section,
    stats::{self, Ratio},
    table::Table,
};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Interleaved blocks
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u32).range(stats::FEWEST_BLOCKS as i64..))]
    pub blocks: u32,
    /// Cycles a block for one task; four times as many for several tasks together
    #[arg(long, default_value_t = 1_500, value_parser = clap::value_parser!(u32).range(1..))]
    pub cycles: u32,
    /// Numbers of concurrent tasks, each with its own names
    #[arg(long, value_delimiter = ',', default_value = "1", value_parser = clap::value_parser!(u16).range(1..))]
    pub tasks: Vec<u16>,
}

/// Longer than any pause between attempts to connect, and setting up.
const BACK: Duration = Duration::from_secs(3);
/// By then a connection that is silent has been given up.
const SETTLED: Duration = Duration::from_secs(3);

/// The fault of one fleet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Healthy,
    /// Nodes hang from the start of each block.
    JustHung(usize),
    /// Nodes hang from the start of the benchmark.
    Hung(usize),
    Dead(usize),
}

impl Fate {
    const ALL: [Self; 4] = [Self::Healthy, Self::JustHung(2), Self::Hung(2), Self::Dead(2)];

    fn name(self) -> String {
        match self {
            Self::Healthy => "all five well".to_owned(),
            Self::JustHung(nodes) => format!("{nodes} hung just now"),
            Self::Hung(nodes) => format!("{nodes} hung for long"),
            Self::Dead(nodes) => format!("{nodes} dead"),
        }
    }
}

struct Stage {
    fate: Fate,
    // Declared before `place`, so that the client is dropped while its runtime still runs.
    contender: Arc<dyn Contender>,
    place: Place,
    fleet: RedisFleet,
    p50: Vec<f64>,
    p99: Vec<f64>,
}

impl Stage {
    fn new(fate: Fate) -> Result<Self> {
        let fleet = RedisFleet::start(5)?;
        let place = Place::new(Caller::MultiThread)?;
        let urls = fleet.urls();
        let contender = place.run(ours(urls))?;
        match fate {
            Fate::Healthy | Fate::JustHung(_) => {}
            Fate::Hung(nodes) => first(&fleet, nodes).try_for_each(RedisServer::pause)?,
            Fate::Dead(nodes) => first(&fleet, nodes).for_each(RedisServer::kill),
        }
        Ok(Self { fate, contender, place, fleet, p50: Vec::new(), p99: Vec::new() })
    }

    fn measure(&mut self, tasks: usize, cycles: usize) -> Result<()> {
        // Warm up connections and caches. All five nodes are healthy here, unless their fault is
        // permanent.
        self.place.measure(&self.contender, tasks, cycles / 10)?;
        if let Fate::JustHung(nodes) = self.fate {
            first(&self.fleet, nodes).try_for_each(RedisServer::pause)?;
        }
        let block = self.place.measure(&self.contender, tasks, cycles)?;
        if let Fate::JustHung(nodes) = self.fate {
            first(&self.fleet, nodes).try_for_each(RedisServer::resume)?;
        }
        self.p50.push(block.acquire.value_at_quantile(0.5) as f64 / 1e3);
        self.p99.push(block.acquire.value_at_quantile(0.99) as f64 / 1e3);
        Ok(())
    }
}

fn first(fleet: &RedisFleet, nodes: usize) -> impl Iterator<Item = &RedisServer> {
    fleet.iter().take(nodes)
}

pub fn run(effort: &Effort) -> Result<Section> {
    let section = Section::new("Nodes that hang or are dead").text(format!(
        "The table has the time to acquire, as medians of {} blocks. A hung node is stopped (SIGSTOP), so its kernel still takes bytes. \
         A dead one refuses connections. \"Just now\" is while the connection still looks alive.",
        effort.blocks
    ));
    let mut headings = vec![String::new()];
    let mut rows = Fate::ALL.map(|fate| vec![fate.name()]);
    let mut stages = Fate::ALL.into_iter().map(Stage::new).collect::<Result<Vec<_>>>()?;
    thread::sleep(SETTLED);
    for &tasks in &effort.tasks {
        let tasks = usize::from(tasks);
        let cycles = effort.cycles as usize * if tasks == 1 { 1 } else { 4 };
        stages.iter_mut().for_each(|stage| (stage.p50.clear(), stage.p99.clear()).0);
        let mut progress = Progress::start(format!("{tasks} task(s)"), effort.blocks);
        for block in 0..effort.blocks {
            let (back, count) = (block as usize, stages.len());
            for turn in 0..count {
                stages[(turn + back) % count].measure(tasks, cycles)?;
            }
            progress.step();
            thread::sleep(BACK);
        }
        let tasks = counted(tasks, "task");
        headings
            .extend(["median, us", "p99, us", "p99 / all well"].map(|heading| format!("{tasks}: {heading}")));
        let well = stages.iter().find(|stage| stage.fate == Fate::Healthy);
        for (stage, row) in stages.iter().zip(&mut rows) {
            let other = well.filter(|well| well.fate != stage.fate);
            let ratio = other.and_then(|well| Ratio::paired(&stage.p99, &well.p99));
            row.extend([&stage.p50, &stage.p99].map(|micros| format!("{:.0}", stats::median(micros))));
            row.push(Ratio::told(ratio));
        }
    }
    drop(stages);
    let mut table = Table::new(headings);
    rows.into_iter().for_each(|row| table.row(row));
    Ok(section.table(table))
}
