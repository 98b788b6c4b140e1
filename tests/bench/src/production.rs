//! Free locks, contended locks and cold starts on the recommended setup, beside rslock and etcd's
//! own lock API.

use std::path::PathBuf;
use std::time::Duration;

use redlock::Instant;
use redlock::testing::servers::EtcdEnsemble;

use super::Result;
use super::contention::client::{Account, Order, PAUSE, Strategy};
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
    /// How long each client starts new cycles in a block. Blocks of contended locks last several
    /// times as long
    #[arg(long = "for", default_value = "750ms", value_parser = humantime::parse_duration)]
    pub lasts: Duration,
    /// Numbers of tasks that take free locks
    #[arg(long, value_delimiter = ',', default_value = "1,64,1000", value_parser = clap::value_parser!(u32).range(1..))]
    pub tasks: Vec<u32>,
    /// Processes that want one lock
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(2..))]
    pub processes: u16,
    /// Measure only the rows whose label contains this text; can be repeated
    #[arg(long, value_name = "TEXT", conflicts_with = "write")]
    pub only: Vec<String>,
    /// Also measure the library in another build of this benchmark, such as that of the last
    /// release
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    pub baseline: Option<PathBuf>,
}

const NEAR: [u64; NODES] = [2; NODES];
const FAR: [u64; NODES] = [40; NODES];
/// Round trips in milliseconds, the shortest first.
const LAYOUTS: [(&str, [u64; NODES]); 3] = [("2 ms", NEAR), ("40 ms", FAR), ("2+2+80 ms", [2, 2, 80])];

/// The blocks of contended locks are so many times as long as the others.
const CONTENDED_FACTOR: u32 = 2;
/// Pollers need dozens of round trips to reach a steady rate.
const DISTANT_FACTOR: u32 = 8;
/// The library's tasks leave a gap only every few seconds. A block without several of those would
/// flatter it.
const FACTOR_WITH_GAPS: u32 = 12;

const TASKS_IN_TURN: u32 = 4;
/// The library passes a lock on through the nodes after a hold of this length.
const LONG_HOLD: Duration = Duration::from_millis(120);

/// The quantiles of the time to acquire that each client gets a column for.
const QUANTILES: [(&str, f64); 2] = [("median", 0.5), ("p99", 0.99)];

/// A column of the tables.
struct Client {
    name: &'static str,
    strategy: Strategy,
    /// The build of this benchmark that runs it.
    program: PathBuf,
}

/// The clients of a row in which the library uses this strategy. The library comes first.
fn clients(effort: &Effort, ours: Strategy) -> Result<Vec<Client>> {
    let program = std::env::current_exe()?;
    let client = |name, strategy| Client { name, strategy, program: program.clone() };
    let mut clients = vec![client("redlock", ours), client("rslock", Strategy::Rslock)];

    // The rows without fairness or fencing only explain the difference to rslock.
    if ours != Strategy::Synced {
        return Ok(clients);
    }

    #[cfg(feature = "etcd")]
    clients.push(client("etcd", Strategy::Etcd));
    if let Some(program) = effort.baseline.clone() {
        clients.push(Client { name: "baseline", strategy: ours, program });
    }
    Ok(clients)
}

/// The workload of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Free { tasks: u32 },
    NextTask,
    OneLock,
    ColdStart,
}

impl Load {
    /// The library's strategy in each row of this workload. Where rslock is faster than the
    /// defaults, a second row leaves out the feature that rslock lacks.
    fn strategies(self, effort: &Effort, round_trips: [u64; NODES]) -> &'static [Strategy] {
        let most_tasks = effort.tasks.iter().copied().max();
        match (self, round_trips) {
            (Self::Free { tasks }, NEAR) if Some(tasks) == most_tasks => {
                &[Strategy::Synced, Strategy::Unfenced]
            }
            (Self::OneLock, NEAR | FAR) => &[Strategy::Synced, Strategy::TryAcquire],
            _ => &[Strategy::Synced],
        }
    }

    fn label(self, layout: &str, ours: Strategy) -> String {
        let name = match self {
            Self::Free { tasks } => &counted(tasks as usize, "task"),
            Self::NextTask => "next task",
            Self::OneLock => "one lock",
            Self::ColdStart => "cold start",
        };
        match ours {
            Strategy::Unfenced => format!("{layout}, {name}, no fencing"),
            Strategy::TryAcquire => format!("{layout}, {name}, `try_acquire`"),
            _ => format!("{layout}, {name}"),
        }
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

/// Leaves out the first quarter of a block, in which pollers are in step, and the turns after its
/// end, which have fewer rivals.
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
    if let Some(baseline) = &effort.baseline
        && !baseline.is_file()
    {
        return Err(format!(
            "{} is not a file; --baseline needs the path of a redlock-bench",
            baseline.display()
        )
        .into());
    }

    let columns = clients(effort, Strategy::Synced)?;
    let names = || columns.iter().map(|client| client.name.to_owned());
    let ratios = names().skip(1).map(|name| format!("redlock/{name}"));
    let mut rates = Table::new(["cycles/s".to_owned()].into_iter().chain(names()).chain(ratios));

    let mut headings = vec!["acquire, ms".to_owned()];
    for (quantile, _) in QUANTILES {
        headings.extend(names().map(|name| format!("{name} {quantile}")));
    }
    let mut latencies = Table::new(headings);

    let layouts: Vec<_> = LAYOUTS
        .into_iter()
        .filter(|&(layout, round_trips)| !chosen_rows(effort, layout, round_trips).is_empty())
        .collect();
    if layouts.is_empty() {
        let only = effort.only.join("` or `");
        return Err(format!("no row's label contains `{only}`; try `cold` or `2+2+80`").into());
    }

    // The fixture's timeouts are shorter than etcd's defaults.
    let etcd =
        EtcdEnsemble::options().args(["--heartbeat-interval=100", "--election-timeout=1000"]).start(NODES)?;
    let mut holds_millis = Vec::new();
    for (layout, round_trips) in layouts {
        let fleet = SyncedFleet::start(round_trips)?;
        let to_etcd = delayed(&[etcd.member(etcd.leader()?).address()], &round_trips)?;
        let etcd_urls = to_etcd.reached_at(0);
        let start = |client: &Client, processes| {
            let urls = if client.name == "etcd" { &etcd_urls } else { &fleet.urls };
            Crowd::start_with(&client.program, client.strategy, &[], processes, urls)
        };
        std::thread::sleep(FLOOR_LEAD);

        // Consecutive rows share their processes if they can.
        let mut crowds = Vec::new();
        let mut started_for = None;
        for (load, ours) in chosen_rows(effort, layout, round_trips) {
            let clients = clients(effort, ours)?;
            let processes = if load == Load::OneLock { effort.processes.into() } else { 1 };
            if started_for != Some((ours, processes)) {
                crowds = clients.iter().map(|client| start(client, processes)).collect::<Result<_>>()?;
                started_for = Some((ours, processes));
            }

            let label = load.label(layout, ours);
            let samples = measure(effort, &label, load, round_trips, &clients, &mut crowds)?;
            rates.row(row_of_rates(&label, load, &samples, columns.len()));
            latencies.row(row_of_latencies(&label, &samples, columns.len()));
            holds_millis.extend(samples.into_iter().flat_map(|client| client.holds_millis));
        }
    }
    Ok(describe(effort, &holds_millis).table(rates).table(latencies))
}

/// The workload and the library's strategy in each row that `--only` selects.
fn chosen_rows(effort: &Effort, layout: &str, round_trips: [u64; NODES]) -> Vec<(Load, Strategy)> {
    let free = effort.tasks.iter().map(|&tasks| Load::Free { tasks });

    let mut rows = Vec::new();
    for load in free.chain([Load::NextTask, Load::OneLock, Load::ColdStart]) {
        for &ours in load.strategies(effort, round_trips) {
            let label = load.label(layout, ours);
            if effort.only.is_empty() || effort.only.iter().any(|text| label.contains(text)) {
                rows.push((load, ours));
            }
        }
    }
    rows
}

fn measure(
    effort: &Effort,
    label: &str,
    load: Load,
    round_trips: [u64; NODES],
    clients: &[Client],
    crowds: &mut [Crowd],
) -> Result<Vec<Samples>> {
    let mut samples = vec![Samples::default(); crowds.len()];
    in_blocks(label, effort.blocks, crowds, |index, crowd, _| {
        let lasts = effort.lasts * load.block_factor(clients[index].strategy, round_trips);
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

fn row_of_rates(label: &str, load: Load, samples: &[Samples], client_count: usize) -> Vec<String> {
    let left_out = vec!["-".to_owned(); client_count - samples.len()];

    let mut cells = vec![label.to_owned()];
    for client in samples {
        let rate = stats::median(&client.rates);
        cells.push(if load == Load::NextTask {
            format!("{} ms", rounded(1e3 / rate))
        } else {
            rounded(rate)
        });
    }
    cells.extend_from_slice(&left_out);

    for peer in &samples[1..] {
        cells.push(Ratio::told(Ratio::paired(&samples[0].rates, &peer.rates)));
    }
    cells.extend(left_out);
    cells
}

fn row_of_latencies(label: &str, samples: &[Samples], client_count: usize) -> Vec<String> {
    let mut cells = vec![label.to_owned()];
    for (_, share) in QUANTILES {
        cells.extend(samples.iter().map(|client| rounded(stats::share(&client.waits_millis, share))));
        cells.extend(vec!["-".to_owned(); client_count - samples.len()]);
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
            "\"etcd\" is its own lock API on three members, with a reused lease. The setup favours it: clients reach its leader \
                 over the shortest round trip, and links between members have no delay."
        }
        false => "**etcd was left out**: it needs the feature `etcd`.",
    };

    Section::new("The recommended setup")
        .text(format!(
            "The {NODES} Redis servers run with `appendfsync always`, and redlock uses `trustAof`. Proxies add the network latency. \
             Rates are medians of {blocks} blocks of {lasts:?}. A ratio above 1 means that redlock is faster."
        ))
        .text(format!(
            "- **Tasks** acquire and release uncontended locks. \"No fencing\" sets `fencing = false`.\n\
             - **One lock:** {processes} processes compete for a lock, and hold it {hold}. A block lasts {contended:?}, or {distant:?} \
             with a distant node, and its first quarter is a warm-up. With `try_acquire`, redlock polls in the same loop as rslock, \
             pausing for up to {PAUSE:?}.\n\
             - **Next task:** {TASKS_IN_TURN} tasks in one process take turns holding a lock for {LONG_HOLD:?}. The row shows the mean \
             time from a release to the next holder. A block lasts {contended:?}, or {with_gaps:?} for redlock, to include its \
             gaps for other libraries.\n\
             - **Cold start:** each lock uses a new client, and on etcd a new lease. This includes the TCP handshake, which the \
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
