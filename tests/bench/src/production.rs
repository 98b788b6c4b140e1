//! Free locks, contended locks and cold starts on the recommended set-up, beside rslock and etcd's own lock API.

use std::time::Duration;

use redlock::Instant;
use redlock::testing::servers::EtcdEnsemble;

use super::Result;
use super::contention::client::{Account, Order, Strategy};
use super::contention::{Crowd, HOLD, in_blocks};
use super::figures::counted;
use super::layout::{FLOOR_LEAD, NODES, SyncedFleet, delayed};
use super::section::Section;
use super::stats::{self, Ratio};
use super::table::Table;

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Interleaved blocks
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub blocks: u32,
    /// How long each client starts new cycles in a block. Blocks of contended locks last several times as long
    #[arg(long = "for", default_value = "750ms", value_parser = humantime::parse_duration)]
    pub lasts: Duration,
    /// Numbers of tasks that take free locks
    #[arg(long, value_delimiter = ',', default_value = "1,64,1000", value_parser = clap::value_parser!(u32).range(1..))]
    pub tasks: Vec<u32>,
    /// Processes that want one lock
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(2..))]
    pub processes: u16,
    /// Measure only the rows whose label contains this text
    #[arg(long, value_name = "TEXT", conflicts_with = "write")]
    pub only: Option<String>,
}

const NEAR: [u64; NODES] = [2; NODES];
/// Round trips in milliseconds, the shortest first.
const LAYOUTS: [(&str, [u64; NODES]); 3] =
    [("2 ms", NEAR), ("40 ms", [40; NODES]), ("2+2+80 ms", [2, 2, 80])];

/// The blocks of contended locks are so many times as long as the others.
const CONTENDED_FACTOR: u32 = 2;
/// Pollers need dozens of round trips to reach a steady rate.
const DISTANT_FACTOR: u32 = 8;
/// The library's tasks leave a gap only every few seconds. A block without several of those would flatter it.
const FACTOR_WITH_GAPS: u32 = 12;

const TASKS_IN_TURN: u32 = 4;
/// The library passes a lock on through the nodes after a hold of this length.
const LONG_HOLD: Duration = Duration::from_millis(120);

const CLIENTS: &[(Strategy, &str)] = &[
    (Strategy::Synced, "redlock"),
    (Strategy::Rslock, "rslock"),
    #[cfg(feature = "etcd")]
    (Strategy::Etcd, "etcd"),
];

/// The workload of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Free { tasks: u32 },
    NextTask,
    OneLock,
    ColdStart,
}

impl Load {
    fn label(self, layout: &str) -> String {
        let name = match self {
            Self::Free { tasks } => &counted(tasks as usize, "task"),
            Self::NextTask => "next task",
            Self::OneLock => "one lock",
            Self::ColdStart => "cold start",
        };
        format!("{layout}, {name}")
    }

    /// The length of a block, in multiples of [`Effort::lasts`].
    fn block_factor(self, strategy: Strategy, round_trips: [u64; NODES]) -> u32 {
        match self {
            Self::Free { .. } | Self::ColdStart => 1,
            Self::NextTask if strategy == Strategy::Synced => FACTOR_WITH_GAPS,
            Self::OneLock if round_trips != NEAR => DISTANT_FACTOR,
            Self::NextTask | Self::OneLock => CONTENDED_FACTOR,
        }
    }

    fn order(self, lasts: Duration) -> Result<Order> {
        let lasts_millis = lasts.as_millis().try_into()?;
        let hold_micros = HOLD.as_micros().try_into()?;
        Ok(match self {
            Self::Free { tasks } => Order::Free { tasks, lasts_millis },
            Self::NextTask => Order::InTurn { tasks: TASKS_IN_TURN, lasts_millis, hold: LONG_HOLD },
            Self::OneLock => Order::Always { name: "contended".to_owned(), lasts_millis, hold_micros },
            Self::ColdStart => Order::Cold { lasts_millis },
        })
    }

    /// The cycles a second in one block.
    fn rate(self, accounts: &[Account], started: Instant, lasts: Duration) -> f64 {
        let waits = accounts.iter().flat_map(|account| &account.waits_micros);
        let took = match self {
            Self::OneLock => return steady_rate(accounts, started, lasts),
            Self::NextTask => Duration::from_micros(waits.clone().sum()),
            Self::Free { .. } | Self::ColdStart => {
                let ended = accounts.iter().map(|account| account.at).max().unwrap_or_default();
                Instant::from_nanos(ended).saturating_since(started)
            }
        };
        waits.count() as f64 / took.as_secs_f64()
    }
}

/// Leaves out the first quarter of a block, in which pollers are in step, and the turns after its end, which have fewer rivals.
fn steady_rate(accounts: &[Account], started: Instant, lasts: Duration) -> f64 {
    let warm_up = lasts / 4;
    let window = started.saturating_add(warm_up).as_nanos()..started.saturating_add(lasts).as_nanos();
    let holds = accounts.iter().flat_map(|account| &account.holds);
    holds.filter(|hold| window.contains(&hold.start)).count() as f64 / (lasts - warm_up).as_secs_f64()
}

/// The results of one client in one row.
#[derive(Clone, Default)]
struct Samples {
    /// One for each block.
    rates: Vec<f64>,
    waits_millis: Vec<f64>,
    holds_millis: Vec<f64>,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let names = || CLIENTS.iter().map(|(_, name)| (*name).to_owned());
    let ratios = names().skip(1).map(|name| format!("redlock/{name}"));
    let waits = ["median acquire, ms", "p99 acquire, ms"].map(String::from);
    let mut table = Table::new(["cycles/s".to_owned()].into_iter().chain(names()).chain(ratios).chain(waits));

    let layouts: Vec<_> =
        LAYOUTS.into_iter().filter(|(layout, _)| !chosen_loads(effort, layout).is_empty()).collect();
    if layouts.is_empty() {
        let only = effort.only.as_deref().unwrap_or_default();
        return Err(format!("no row's label contains `{only}`; try `cold` or `2+2+80`").into());
    }

    // The fixture's timeouts are shorter than etcd's defaults.
    let etcd =
        EtcdEnsemble::options().args(["--heartbeat-interval=100", "--election-timeout=1000"]).start(NODES)?;
    let mut holds_millis = Vec::new();
    for (layout, round_trips) in layouts {
        let fleet = SyncedFleet::start(round_trips)?;
        let to_etcd = delayed(&[etcd.member(etcd.leader()?).address()], &round_trips)?;
        let urls = [&fleet.urls, &fleet.urls, &to_etcd.reached_at(0)];
        let start = |count| -> Result<Vec<_>> {
            CLIENTS
                .iter()
                .zip(urls)
                .map(|((strategy, _), urls)| Crowd::start(*strategy, count, urls))
                .collect()
        };
        let mut size = 1;
        let mut crowds = start(size)?;
        std::thread::sleep(FLOOR_LEAD);

        for load in chosen_loads(effort, layout) {
            let processes = if load == Load::OneLock { effort.processes.into() } else { 1 };
            if processes != size {
                size = processes;
                crowds = start(size)?;
            }

            let label = load.label(layout);
            let samples = measure(effort, &label, load, round_trips, &mut crowds)?;
            table.row(row(label, load, &samples));
            holds_millis.extend(samples.into_iter().flat_map(|client| client.holds_millis));
        }
    }
    Ok(describe(effort, &holds_millis).table(table))
}

fn chosen_loads(effort: &Effort, layout: &str) -> Vec<Load> {
    let only = effort.only.as_deref().unwrap_or_default();
    let free = effort.tasks.iter().map(|&tasks| Load::Free { tasks });
    let all = free.chain([Load::NextTask, Load::OneLock, Load::ColdStart]);
    all.filter(|load| load.label(layout).contains(only)).collect()
}

fn measure(
    effort: &Effort,
    label: &str,
    load: Load,
    round_trips: [u64; NODES],
    crowds: &mut [Crowd],
) -> Result<Vec<Samples>> {
    let mut samples = vec![Samples::default(); crowds.len()];
    in_blocks(label, effort.blocks, crowds, |index, crowd, _| {
        let (strategy, _) = CLIENTS[index];
        let lasts = effort.lasts * load.block_factor(strategy, round_trips);
        let started = Instant::now();
        let accounts = crowd.all(&load.order(lasts)?)?;

        let client = &mut samples[index];
        client.rates.push(load.rate(&accounts, started, lasts));
        for account in accounts {
            client.waits_millis.extend(account.waits_micros.iter().map(|&micros| micros as f64 / 1e3));
            client.holds_millis.extend(account.holds.iter().map(|hold| (hold.end - hold.start) as f64 / 1e6));
        }
        Ok(())
    })?;
    Ok(samples)
}

fn row(label: String, load: Load, samples: &[Samples]) -> Vec<String> {
    let mut cells = vec![label];
    for client in samples {
        let rate = stats::median(&client.rates);
        cells.push(if load == Load::NextTask {
            format!("{} ms", rounded(1e3 / rate))
        } else {
            rounded(rate)
        });
    }
    for peer in &samples[1..] {
        cells.push(Ratio::told(Ratio::paired(&samples[0].rates, &peer.rates)));
    }
    for share in [0.5, 0.99] {
        let waits: Vec<_> =
            samples.iter().map(|client| rounded(stats::share(&client.waits_millis, share))).collect();
        cells.push(waits.join("/"));
    }
    cells
}

fn rounded(value: f64) -> String {
    format!("{value:.*}", usize::from(value < 20.0))
}

fn describe(effort: &Effort, holds_millis: &[f64]) -> Section {
    let Effort { blocks, lasts, processes, .. } = *effort;
    let contended = lasts * CONTENDED_FACTOR;
    let distant = lasts * DISTANT_FACTOR;
    let with_gaps = lasts * FACTOR_WITH_GAPS;
    let hold = match holds_millis {
        [] => "briefly".to_owned(),
        holds => format!("for {:.1}ms (the measured median)", stats::median(holds)),
    };
    let about_etcd = match cfg!(feature = "etcd") {
        true => {
            "\"etcd\" is its own lock API on three members, with a reused lease. The set-up favours it: clients reach its leader \
                 over the shortest round trip, and links between members have no delay."
        }
        false => "**etcd was left out**: it needs the feature `etcd`.",
    };

    Section::new("The recommended set-up")
        .text(format!(
            "{NODES} Redis have `appendfsync always`, and redlock has `trustAof`. Proxies add the round trips. \
             Rates are medians of {blocks} blocks of {lasts:?}. A ratio above 1 means that redlock is faster. \
             The last two columns show redlock, rslock and etcd."
        ))
        .text(format!(
            "- **Tasks** take free locks.\n\
             - **One lock** is wanted by {processes} processes, and held {hold}. A block lasts {contended:?}, or {distant:?} \
             with a distant node. The rate leaves out its first quarter.\n\
             - **Next task:** {TASKS_IN_TURN} tasks of one process hold one lock for {LONG_HOLD:?} each. The row shows the mean \
             time from a release to the next holder. A block lasts {contended:?}, or {with_gaps:?} for redlock, to include its \
             gaps for other libraries.\n\
             - **A cold start** builds a client for each lock, on etcd with a lease. It includes the TCP connect, which the \
             proxies do not delay."
        ))
        .text(about_etcd)
}

#[test]
fn steady_rate_ignores_the_start_and_the_last_turns() {
    let mut account = Account::default();
    for millis in [0, 999, 1_000, 2_000, 3_999, 4_000] {
        account.holds.push(millis * 1_000_000..(millis + 1) * 1_000_000);
    }
    assert_eq!(steady_rate(&[account], Instant::from_nanos(0), Duration::from_secs(4)), 1.0);
}
