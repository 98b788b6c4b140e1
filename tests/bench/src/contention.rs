//! Many processes want one lock: how long they wait, how many rounds they need, and how fast it
//! goes from one to the next.

pub mod client;
mod extremes;
mod rounds;

use std::path::Path;
use std::time::{Duration, Instant};

use clap::ValueEnum as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use redlock_testkit::exclusion::{self, Hold};

use super::Result;
use super::lines::JsonProcess;
use super::progress::Progress;
use super::section::Section;
use super::stats::{self, Ratio};
use super::table::Table;
use super::usage::Served;
use client::{Account, NOT_TOLD, Order, Strategy};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Interleaved blocks
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u32).range(stats::FEWEST_BLOCKS as i64..))]
    pub blocks: u32,
    /// Handovers a block from one process to another
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    pub handovers: u32,
    /// Numbers of processes that want the lock at the same moment
    #[arg(long, value_delimiter = ',', default_value = "5,20,50", value_parser = clap::value_parser!(u16).range(2..))]
    pub processes: Vec<u16>,
    /// Processes, and tasks of each, that take one turn each
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(2..))]
    pub crowd: u16,
    /// Duration of each block of continuous contention, in milliseconds
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub contend_millis: u64,
    /// Numbers of processes that always want the lock
    #[arg(long, value_delimiter = ',', default_value = "8,50", value_parser = clap::value_parser!(u16).range(2..))]
    pub always: Vec<u16>,
    /// Processes in the largest queue
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(2..))]
    pub flood: u16,
    /// The time between the arrivals in that queue
    #[arg(long, default_value = "10ms", value_parser = humantime::parse_duration)]
    pub arrival_gap: Duration,
}

const NODES: usize = 5;
/// The sleep of processes that always want the lock. Tokio's timer rounds it up, so a hold lasts
/// about 2 ms.
pub(super) const HOLD: Duration = Duration::from_millis(1);
/// In pairs: the table compares the first of each pair with the second.
const STRATEGIES: [(Strategy, &str); 4] = [
    (Strategy::Queue, "queue"),
    (Strategy::Rslock, "rslock"),
    (Strategy::NoQueue, "no queue"),
    (Strategy::Polling, "polling"),
];

/// Measures processes of this program that contend for one lock.
pub fn run(effort: &Effort) -> Result<Section> {
    let stage = Stage::new(effort)?;
    let section = Section::new("Contention between processes").text(format!(
        "Each client is a process with connections to {NODES} Redis. \"Queue\" is the library with its defaults. \"No queue\" has \
         `waitQueue = false`, and \"polling\" also lacks the permission to be notified. rslock pauses for 0 to 20 ms between \
         rounds. Those that always want the lock contend for {:?}, which limits their longest wait. The figures are medians of {} blocks.",
        Duration::from_millis(effort.contend_millis), effort.blocks
    ));
    let ratios = STRATEGIES.chunks(2).map(|pair| format!("{} / {}", pair[0].1, pair[1].1));
    let mut table = Table::new(
        [""].into_iter().chain(STRATEGIES.iter().map(|(_, name)| *name)).map(String::from).chain(ratios),
    );
    stage.handovers(&mut table)?;
    stage.together(&mut table)?;
    effort.always.iter().try_for_each(|&count| stage.always(count.into(), &mut table))?;
    stage.rounds(&mut table)?;
    Ok(section.text(stage.extremes()?).table(table))
}

struct Stage<'a> {
    effort: &'a Effort,
    fleet: RedisFleet,
    urls: Vec<String>,
}

impl<'a> Stage<'a> {
    fn new(effort: &'a Effort) -> Result<Self> {
        let fleet = RedisFleet::start(NODES)?;
        for server in &fleet {
            server.command(NOT_TOLD)?;
        }
        let urls = fleet.admin_urls();
        // Nobody has a lock on new servers.
        let operator = Locks::builder().nodes(urls.clone()).ttl(Duration::from_secs(30));
        drop(futures::executor::block_on(operator.init())?);
        Ok(Self { effort, fleet, urls })
    }

    fn crowds(&self, strategies: &[(Strategy, &str)], count: usize) -> Result<Vec<Crowd>> {
        strategies.iter().map(|(strategy, _)| Crowd::start(*strategy, count, &self.urls)).collect()
    }

    /// From one process to another: from the call of release until the other one holds.
    fn handovers(&self, table: &mut Table) -> Result<()> {
        let mut crowds = self.crowds(&STRATEGIES, 2)?;
        let mut sides = vec![Side::default(); crowds.len()];
        in_blocks("handover", self.effort.blocks, &mut crowds, |index, crowd, random| {
            let name = format!("handover-{index}");
            crowd.send(0, &Order::Acquire { name: name.clone() })?;
            crowd.account(0)?;
            let mut micros = Vec::new();
            for turn in 0..self.effort.handovers as usize {
                let (holder, waiter) = (turn % 2, (turn + 1) % 2);
                crowd.send(waiter, &Order::Acquire { name: name.clone() })?;
                // The pause lets the waiter start waiting, and ends at a random phase of its
                // polling.
                std::thread::sleep(Duration::from_micros(random.random_range(10_000..40_000)));
                crowd.send(holder, &Order::Release)?;
                let released = crowd.account(holder)?.at;
                micros.push(crowd.account(waiter)?.at.saturating_sub(released) as f64 / 1e3);
            }
            let last = self.effort.handovers as usize % 2;
            crowd.send(last, &Order::Release)?;
            crowd.account(last)?;
            sides[index].first.push(stats::median(&micros));
            sides[index].second.push(stats::share(&micros, 0.99));
            Ok(())
        })?;
        compare(table, "from a release to the next holder", ["median, us", "p99, us"], &sides, 0);
        Ok(())
    }

    /// Ten processes of ten tasks, each of which takes the lock once.
    fn together(&self, table: &mut Table) -> Result<()> {
        let mut crowds = self.crowds(&STRATEGIES, self.effort.crowd.into())?;
        let mut sides = vec![Side::default(); crowds.len()];
        in_blocks("one turn each", self.effort.blocks, &mut crowds, |index, crowd, random| {
            let (millis, accounts) = one_turn_each(crowd, self.effort.crowd.into(), random)?;
            let waits: Vec<f64> =
                accounts.iter().flat_map(|account| &account.waits_micros).map(|wait| *wait as f64).collect();
            let mean = waits.iter().sum::<f64>() / waits.len() as f64;
            sides[index].first.push(millis);
            sides[index].second.push(stats::share(&waits, 1.0) / mean);
            Ok(())
        })?;
        let what = format!("{0} processes of {0} tasks, one turn each", self.effort.crowd);
        compare(table, &what, ["all served, ms", "longest wait / mean"], &sides, 1);
        Ok(())
    }

    /// Measures processes that contend continuously.
    fn always(&self, count: usize, table: &mut Table) -> Result<()> {
        let mut crowds = self.crowds(&STRATEGIES, count)?;
        let mut sides = vec![Side::default(); crowds.len()];
        let mut costs = sides.clone();
        let lasts_millis = self.effort.contend_millis;
        in_blocks("always", self.effort.blocks, &mut crowds, |index, crowd, random| {
            let name = format!("always-{:x}", random.random::<u64>());
            let hold_micros = u64::try_from(HOLD.as_micros())?;
            let order = |lasts_millis| Order::Always {
                name: name.clone(),
                tasks: 1,
                lasts_millis,
                hold_micros,
                pause: Duration::ZERO,
            };
            // The connections for notifications may have closed since the last block.
            crowd.all(&order(1))?;
            let before = Served::by_all(&self.fleet)?;
            let started = Instant::now();
            let accounts = crowd.all(&order(lasts_millis))?;
            let seconds = started.elapsed().as_secs_f64();
            check_exclusion(&name, &accounts)?;
            let waits: Vec<f64> =
                accounts.iter().flat_map(|account| &account.waits_micros).map(|wait| *wait as f64).collect();
            let turn = Served::by_all(&self.fleet)?.since(before, (waits.len() * NODES) as f64);
            costs[index].first.push(turn.commands);
            costs[index].second.push(turn.cpu * 1e6);
            sides[index].first.push(waits.len() as f64 / seconds);
            sides[index].second.push(stats::share(&waits, 1.0) / 1e3);
            Ok(())
        })?;
        let what = format!("{count} processes always want it, for 2ms");
        compare(table, &what, ["turns/s", "longest wait, ms"], &sides, 0);
        compare(table, &what, ["commands a turn and node", "CPU us a turn and node"], &costs, 0);
        Ok(())
    }

    /// Measures the rounds of an acquisition for each number of simultaneous callers.
    fn rounds(&self, table: &mut Table) -> Result<()> {
        for &count in &self.effort.processes {
            let mut crowds = self.crowds(&STRATEGIES, count.into())?;
            let mut sides = vec![Side::default(); crowds.len()];
            in_blocks(
                &format!("{count} processes"),
                self.effort.blocks,
                &mut crowds,
                |index, crowd, random| {
                    let (millis, accounts) = one_turn_each(crowd, 1, random)?;
                    let rounds: Vec<f64> = accounts
                        .iter()
                        .flat_map(|account| &account.rounds)
                        .map(|rounds| *rounds as f64)
                        .collect();
                    sides[index].first.push(millis);
                    sides[index].second.push(stats::share(&rounds, 1.0));
                    Ok(())
                },
            )?;
            compare(
                table,
                &format!("{count} processes ask at once"),
                ["all served, ms", "most rounds"],
                &sides,
                0,
            );
        }
        Ok(())
    }
}

/// Lets all tasks take a new lock once. Returns the milliseconds from the order to the last report,
/// and the reports.
fn one_turn_each(crowd: &mut Crowd, tasks: u32, random: &mut StdRng) -> Result<(f64, Vec<Account>)> {
    let name = format!("together-{:x}", random.random::<u64>());
    let started = Instant::now();
    let accounts = crowd.all(&Order::Together { name: name.clone(), tasks })?;
    let millis = started.elapsed().as_secs_f64() * 1e3;
    check_exclusion(&name, &accounts)?;
    Ok((millis, accounts))
}

/// Fails if two of these clients' holds of the lock `name` overlapped.
pub(super) fn check_exclusion(name: &str, accounts: &[Account]) -> Result<()> {
    let times = accounts.iter().flat_map(|account| account.holds.clone());
    let holds: Vec<_> = times.map(|time| Hold { name: name.to_owned(), time, token: None }).collect();
    Ok(exclusion::check(&holds)?)
}

/// Calls `measure` for every contender in every block, in an order drawn anew for each.
pub(super) fn in_blocks<T>(
    what: &str,
    blocks: u32,
    contenders: &mut [T],
    mut measure: impl FnMut(usize, &mut T, &mut StdRng) -> Result<()>,
) -> Result<()> {
    let mut progress = Progress::start(what, blocks);
    for block in 0..blocks {
        let mut random = StdRng::seed_from_u64(block.into());
        let mut order: Vec<_> = (0..contenders.len()).collect();
        order.shuffle(&mut random);
        for index in order {
            measure(index, &mut contenders[index], &mut random)?;
        }
        progress.step();
    }
    Ok(())
}

/// Clients of one kind, each a process of this program or of another build of it.
pub(super) struct Crowd(Vec<JsonProcess>);

impl Crowd {
    /// Returns when all are connected.
    pub(super) fn start(strategy: Strategy, count: usize, urls: &[String]) -> Result<Self> {
        Self::start_with(&std::env::current_exe()?, strategy, &[], count, urls)
    }

    pub(super) fn start_with(
        program: &Path,
        strategy: Strategy,
        options: &[&str],
        count: usize,
        urls: &[String],
    ) -> Result<Self> {
        let strategy = strategy.to_possible_value().ok_or("every strategy has a name")?;
        let words = [&["contention-client", strategy.get_name()], options].concat();
        let mut members = Vec::with_capacity(count);
        // One at a time: hundreds of starting processes would leave the servers no CPU time.
        for _ in 0..count {
            let mut member = JsonProcess::start(program, &words, urls, drop)?;
            member.reply::<()>()?;
            members.push(member);
        }
        Ok(Self(members))
    }

    /// Sends one order to all processes, and returns the result of each.
    pub(super) fn all(&mut self, order: &Order) -> Result<Vec<Account>> {
        self.send_all(order)?;
        self.accounts()
    }

    pub(super) fn send_all(&mut self, order: &Order) -> Result<()> {
        self.0.iter_mut().try_for_each(|member| member.tell(order))
    }

    pub(super) fn accounts(&mut self) -> Result<Vec<Account>> {
        self.0.iter_mut().map(JsonProcess::reply).collect()
    }

    fn send(&mut self, member: usize, order: &Order) -> Result<()> {
        self.0[member].tell(order)
    }

    fn account(&mut self, member: usize) -> Result<Account> {
        self.0[member].reply()
    }
}

/// Two figures for each block of one waiting strategy.
#[derive(Clone, Default)]
struct Side {
    first: Vec<f64>,
    second: Vec<f64>,
}

/// Adds a row for each of the two figures: the median of every strategy, and the ratio of each
/// pair.
fn compare(table: &mut Table, what: &str, figures: [&str; 2], sides: &[Side], digits: usize) {
    let (first, second): (Vec<_>, Vec<_>) = sides.iter().map(|side| (&side.first, &side.second)).unzip();
    for (figure, strategies) in figures.into_iter().zip([first, second]) {
        add_row(table, format!("{what}: {figure}"), &strategies, digits);
    }
}

fn add_row(table: &mut Table, label: String, strategies: &[&Vec<f64>], digits: usize) {
    let medians = strategies.iter().map(|blocks| format!("{:.digits$}", stats::median(blocks)));
    let ratios = strategies.chunks(2).map(|pair| Ratio::told(Ratio::paired(pair[0], pair[1])));
    table.row([label].into_iter().chain(medians).chain(ratios));
}
