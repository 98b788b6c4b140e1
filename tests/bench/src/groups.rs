//! Groups of nodes: what each more carries.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use redlock::testing::servers::RedisFleet;
use redlock::{LockGroups, Locks};
use tokio::runtime::Runtime;

use super::{
    Result,
    figures::counted,
    progress::Progress,
    section::Section,
    stats,
    table::Table,
    usage::{Served, process_cpu},
};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Interleaved blocks
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(stats::FEWEST_BLOCKS as i64..))]
    pub blocks: u32,
    /// Cycles a block, of all tasks together
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    pub cycles: u32,
    /// Numbers of concurrent tasks
    #[arg(long, value_delimiter = ',', default_value = "256", value_parser = clap::value_parser!(u16).range(1..))]
    pub tasks: Vec<u16>,
    /// Numbers of nodes in a group
    #[arg(long, value_delimiter = ',', default_value = "5", value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: Vec<u8>,
    /// Numbers of groups
    #[arg(long, value_delimiter = ',', default_value = "1,2,4", value_parser = clap::value_parser!(u8).range(1..=8))]
    pub groups: Vec<u8>,
}

/// What one block came to, for one cycle.
#[derive(Default)]
struct Costs {
    /// A second.
    rate: Vec<f64>,
    /// Microseconds of CPU in the client.
    client: Vec<f64>,
    /// Microseconds of CPU in all servers together.
    servers: Vec<f64>,
    /// Script calls in all servers together.
    scripts: Vec<f64>,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut table = Table::new([
        "",
        "cycles/s",
        "client's CPU, us",
        "servers' CPU, us",
        "script calls a cycle and node",
        "least and largest share of names",
        "one group could serve, cycles/s",
    ]);
    for &nodes in &effort.nodes {
        throughput(&runtime, nodes.into(), effort, &mut table)?;
    }
    Ok(Section::new("Groups of nodes").table(table).text(format!(
        "`LockGroups` gives each name to one group. All groups share this machine, so more of them only make the batches smaller here. \
         The last column is computed for servers with a core each. The figures are medians of {} blocks of {} cycles.",
        effort.blocks, effort.cycles
    )))
}

fn connect(runtime: &Runtime, fleet: &RedisFleet) -> Result<Locks> {
    Ok(runtime.block_on(Locks::builder().nodes(fleet.urls()).ttl(Duration::from_secs(30)).init())?)
}

fn throughput(runtime: &Runtime, nodes: usize, effort: &Effort, table: &mut Table) -> Result<()> {
    let most = effort.groups.iter().copied().max().unwrap_or(1);
    let fleets = (0..most).map(|_| Ok(RedisFleet::start(nodes)?)).collect::<Result<Vec<_>>>()?;
    let locks = fleets.iter().map(|fleet| connect(runtime, fleet)).collect::<Result<Vec<_>>>()?;
    let mut stages = Vec::new();
    for &tasks in &effort.tasks {
        for &groups in &effort.groups {
            let named = locks.iter().take(groups.into()).enumerate();
            let groups =
                LockGroups::new(named.map(|(index, locks)| (format!("group-{index}"), locks.clone())))?;
            stages.push((usize::from(tasks), groups, Costs::default()));
        }
    }
    let mut progress = Progress::start(format!("groups of {nodes}"), effort.blocks);
    for block in 0..effort.blocks {
        let count = stages.len();
        for turn in 0..count {
            let (tasks, groups, costs) = &mut stages[(turn + block as usize) % count];
            let servers = || fleets.iter().flat_map(RedisFleet::iter);
            let cycles = effort.cycles as usize;
            cycle(runtime, groups, *tasks, cycles / 10)?;
            let (before, cpu, started) = (Served::by_all(servers())?, process_cpu(), Instant::now());
            cycle(runtime, groups, *tasks, cycles)?;
            let (wall, cpu) = (started.elapsed(), process_cpu().saturating_sub(cpu));
            let served = Served::by_all(servers())?.since(before, cycles as f64);
            costs.rate.push(cycles as f64 / wall.as_secs_f64());
            costs.client.push(cpu.as_secs_f64() * 1e6 / cycles as f64);
            costs.servers.push(served.cpu * 1e6);
            costs.scripts.push(served.scripts);
        }
        progress.step();
    }
    for (tasks, groups, costs) in &stages {
        let (least, largest) = shares(groups);
        let servers = stats::median(&costs.servers);
        table.row([
            format!("{tasks} tasks, {} of {nodes}", counted(groups.groups().count(), "group")),
            format!("{:.0}", stats::median(&costs.rate)),
            format!("{:.1}", stats::median(&costs.client)),
            format!("{servers:.1}"),
            format!("{:.2}", stats::median(&costs.scripts) / nodes as f64),
            format!("{:.1} %, {:.1} %", least * 100.0, largest * 100.0),
            format!("{:.0}", 1e6 / (servers / nodes as f64)),
        ]);
    }
    Ok(())
}

/// Each cycle with a name of its own.
fn cycle(runtime: &Runtime, groups: &LockGroups, tasks: usize, cycles: usize) -> Result<()> {
    static NEXT_NAME: AtomicU64 = AtomicU64::new(0);
    let left = Arc::new(AtomicU64::new(cycles as u64));
    let user = |_| {
        let (groups, left) = (groups.clone(), Arc::clone(&left));
        runtime.spawn(async move {
            while left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
            {
                let name = format!("bench:{}", NEXT_NAME.fetch_add(1, Ordering::Relaxed));
                groups.lock(name).acquire().await?.release().await?;
            }
            Ok::<(), Box<dyn std::error::Error + Send + Sync>>(())
        })
    };
    let users: Vec<_> = (0..tasks).map(user).collect();
    users.into_iter().try_for_each(|user| runtime.block_on(user)?)
}

/// Of 100,000 names, the share of the group that has the fewest, and of the one that has the most.
fn shares(groups: &LockGroups) -> (f64, f64) {
    const NAMES: u32 = 100_000;
    let names: Vec<&str> = groups.groups().map(|(name, _)| name).collect();
    let mut counts = vec![0_u32; names.len()];
    for number in 0..NAMES {
        let owner = groups.group_of(format!("invoice:{number}"));
        if let Some(count) = names.iter().position(|name| *name == owner).and_then(|at| counts.get_mut(at)) {
            *count += 1;
        }
    }
    let share = |count: Option<&u32>| f64::from(count.copied().unwrap_or_default()) / f64::from(NAMES);
    (share(counts.iter().min()), share(counts.iter().max()))
}
