//! Free locks, contended locks and cold starts on the recommended set-up, beside rslock and etcd's own lock API.

use std::time::Duration;

use redlock::Instant;
use redlock::testing::servers::EtcdEnsemble;

use super::Result;
use super::contention::client::{Order, Strategy};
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
    /// How long each client starts new cycles in a block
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

/// Round trips in milliseconds, the shortest first.
const LAYOUTS: [(&str, [u64; NODES]); 3] =
    [("2 ms", [2; NODES]), ("40 ms", [40; NODES]), ("2+2+80 ms", [2, 2, 80])];

const TASKS_IN_TURN: u32 = 4;
/// The library passes a lock on through the nodes after a hold of this length.
const LONG_HOLD: Duration = Duration::from_millis(120);

const CLIENTS: &[(Strategy, &str)] = &[
    (Strategy::Synced, "redlock"),
    (Strategy::Rslock, "rslock"),
    #[cfg(feature = "etcd")]
    (Strategy::Etcd, "etcd"),
];

pub fn run(effort: &Effort) -> Result<Section> {
    let Effort { blocks, lasts, processes, .. } = *effort;
    let names = || CLIENTS.iter().map(|(_, name)| (*name).to_owned());
    let ratios = names().skip(1).map(|name| format!("redlock/{name}"));
    let waits = ["median acquire, ms", "p99 acquire, ms"].map(String::from);
    let mut table = Table::new(["cycles/s".to_owned()].into_iter().chain(names()).chain(ratios).chain(waits));
    let (lasts_millis, hold_micros): (u64, u64) =
        (lasts.as_millis().try_into()?, HOLD.as_micros().try_into()?);
    let free = |&tasks: &u32| (counted(tasks as usize, "task"), 1, Order::Free { tasks, lasts_millis });
    let contended = Order::Always { name: "contended".to_owned(), lasts_millis, hold_micros };
    let mut loads: Vec<_> = effort.tasks.iter().map(free).collect();
    // A block must be long enough for several of the pauses that let other processes ask.
    let in_turn = Order::InTurn { tasks: TASKS_IN_TURN, lasts_millis: 2 * lasts_millis, hold: LONG_HOLD };
    loads.push(("next task".to_owned(), 1, in_turn));
    loads.push(("one lock".to_owned(), usize::from(processes), contended));
    loads.push(("cold start".to_owned(), 1, Order::Cold { lasts_millis }));
    let only = effort.only.as_deref().unwrap_or_default();
    let rows = |layout: &'static str| {
        let all = loads.iter().map(move |(load, count, order)| (format!("{layout}, {load}"), *count, order));
        all.filter(|(label, ..)| label.contains(only))
    };
    let layouts: Vec<_> = LAYOUTS.into_iter().filter(|(layout, _)| rows(layout).next().is_some()).collect();
    if layouts.is_empty() {
        return Err(format!("no row's label contains `{only}`; try `cold` or `2+2+80`").into());
    }
    // The fixture's timeouts are shorter than etcd's defaults.
    let etcd =
        EtcdEnsemble::options().args(["--heartbeat-interval=100", "--election-timeout=1000"]).start(NODES)?;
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
        let (mut size, mut crowds) = (1, start(1)?);
        std::thread::sleep(FLOOR_LEAD);
        for (label, count, order) in rows(layout) {
            if count != size {
                (size, crowds) = (count, start(count)?);
            }
            table.row(row(label, blocks, &mut crowds, order)?);
        }
    }
    let about_etcd = match cfg!(feature = "etcd") {
        true => {
            "\"etcd\" is its own lock API on three members, with a reused lease. The set-up favours it: clients reach its leader \
                 over the shortest round trip, and links between members have no delay."
        }
        false => "**etcd was left out**: it needs the feature `etcd`.",
    };
    Ok(Section::new("The recommended set-up")
        .text(format!(
            "{NODES} Redis have `appendfsync always`, and redlock has `trustAof`. Proxies add the round trips. \
             Rates are medians of {blocks} blocks of {lasts:?}. The times are those of redlock, rslock and etcd."
        ))
        .text(format!(
            "- **Tasks** take free locks.\n\
             - **One lock** is wanted by {processes} processes, and held for {HOLD:?}.\n\
             - **Next task:** {TASKS_IN_TURN} tasks of one process hold one lock for {LONG_HOLD:?} each. Only the time from a \
             release to the next holder counts.\n\
             - **A cold start** builds a client for each lock, on etcd with a lease. It includes the TCP connect, which the \
             proxies do not delay."
        ))
        .text(about_etcd)
        .table(table))
}

fn row(label: String, blocks: u32, crowds: &mut [Crowd], order: &Order) -> Result<Vec<String>> {
    let (mut rates, mut waits) = (vec![Vec::new(); crowds.len()], vec![Vec::new(); crowds.len()]);
    in_blocks(&label, blocks, crowds, |index, crowd, _| {
        let started = Instant::now();
        let accounts = crowd.all(order)?;
        let ended = Instant::from_nanos(accounts.iter().map(|account| account.at).max().unwrap_or_default());
        let micros = accounts.iter().flat_map(|account| &account.waits_micros);
        let took = match order {
            Order::InTurn { .. } => Duration::from_micros(micros.clone().sum()),
            _ => ended.saturating_since(started),
        };
        rates[index].push(micros.clone().count() as f64 / took.as_secs_f64());
        waits[index].extend(micros.map(|&micros| micros as f64 / 1e3));
        Ok(())
    })?;
    let number = |value: f64| format!("{value:.*}", usize::from(value < 20.0));
    let medians = rates.iter().map(|blocks| number(stats::median(blocks)));
    let ratios = rates[1..].iter().map(|theirs| Ratio::told(Ratio::paired(&rates[0], theirs)));
    let times =
        |share| waits.iter().map(|millis| number(stats::share(millis, share))).collect::<Vec<_>>().join("/");
    Ok([label].into_iter().chain(medians).chain(ratios).chain([0.5, 0.99].map(times)).collect())
}
