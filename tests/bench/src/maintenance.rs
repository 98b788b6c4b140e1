//! Restarts of the nodes under a running service, beside etcd: failed requests, and time without a
//! leader.

#[cfg(feature = "etcd")]
mod etcd;
mod event;
mod history;
mod manifest;
mod redis;
mod replicas;
mod servers;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use super::Result;
use super::progress::Progress;
use super::section::Section;
use super::table::Table;
use event::Event;
use history::Outcome;
use redis::{Persistence, Redis, Upgrade};
use replicas::{NAMES, REPLICAS, Replicas, WORK};
use servers::{NODES, Servers};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Runs of each row, each on new servers
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub runs: u32,
    /// Runs at the same time; they mostly sleep
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    pub parallel: u32,
    /// Requests a second, of all replicas together
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub rate: u32,
    /// How long a request waits for its lock; with 0s it makes one attempt
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub wait: Duration,
    /// How long a node is down in a slow rolling restart
    #[arg(long, default_value = "12s", value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub down: Duration,
    /// The TTL and maxExpiration, instead of the defaults; nodeTimeout is then half of it
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    pub ttl: Option<Duration>,
    /// Only the rows whose name contains this text
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub only: String,
}

/// The servers of a row.
#[derive(Clone, Copy)]
enum Store {
    Redis(Persistence),
    #[cfg(feature = "etcd")]
    Etcd,
}

struct Row {
    store: Store,
    event: Event,
}

impl Row {
    fn name(&self) -> String {
        let store = match self.store {
            Store::Redis(Persistence::Shipped) => "Redis",
            Store::Redis(Persistence::Off) => "Redis without persistence",
            #[cfg(feature = "etcd")]
            Store::Etcd => "etcd",
        };
        format!("{}: {store}", self.event)
    }

    /// One run on new servers.
    fn measure(&self, effort: &Effort) -> Result<Outcome> {
        // Many servers that start at once would make the first connections time out.
        static SET_UP: Mutex<()> = Mutex::new(());
        let turn = SET_UP.lock();
        let servers: Box<dyn Servers> = match self.store {
            Store::Redis(persistence) => Box::new(Redis::start(persistence, effort.ttl)?),
            #[cfg(feature = "etcd")]
            Store::Etcd => Box::new(etcd::Etcd::start(effort.ttl)?),
        };
        let replicas = Replicas::start(&*servers, effort.rate, effort.wait)?;
        drop(turn);
        replicas.warm_up();
        let returned = self.event.carry_out(&*servers)?;
        replicas.finish(returned)
    }
}

/// The rows, and a sentence for each one that this machine cannot measure.
fn rows(effort: &Effort) -> (Vec<Row>, Vec<String>) {
    let (mut rows, mut left_out) = (Vec::new(), Vec::new());
    let beside_etcd = [
        Event::Rolling { down: Duration::ZERO },
        Event::Rolling { down: effort.down },
        Event::OneDead,
        Event::AllDown,
    ];
    let shipped = |event| Row { store: Store::Redis(Persistence::Shipped), event };
    for event in beside_etcd {
        rows.push(shipped(event.clone()));
        #[cfg(feature = "etcd")]
        rows.push(Row { store: Store::Etcd, event });
    }
    if cfg!(not(feature = "etcd")) {
        left_out.push("**etcd was left out**: it needs `--features etcd`.".to_owned());
    }
    match Upgrade::find() {
        Ok(upgrade) => rows.push(shipped(Event::Upgrade(upgrade))),
        Err(why) => left_out.push(format!("**The upgrade was left out**: {why}.")),
    }
    let forgetful = |event| Row { store: Store::Redis(Persistence::Off), event };
    match std::env::current_exe().map(|program| program.with_file_name("redlock")) {
        Ok(command) if command.exists() => rows.push(forgetful(Event::Paced { command })),
        _ => left_out.push(
            "**`redlock wait` was left out**: `cargo build --release -p redlock-cli` builds it.".to_owned(),
        ),
    }
    rows.push(forgetful(Event::Rolling { down: Duration::ZERO }));
    rows.retain(|row| row.name().contains(&effort.only));
    (rows, left_out)
}

/// The outcomes of each row. The first error ends the benchmark.
fn measure_all(rows: &[Row], effort: &Effort) -> Result<Vec<Vec<Outcome>>> {
    // The last rows take longest, so they start first.
    let runs: Vec<usize> = (0..rows.len()).rev().flat_map(|row| (0..effort.runs).map(move |_| row)).collect();
    let mut progress = Progress::start("maintenance", runs.len());
    let mut outcomes: Vec<Vec<Outcome>> = rows.iter().map(|_| Vec::new()).collect();
    let next = AtomicUsize::new(0);
    thread::scope(|scope| -> Result<()> {
        let (sender, results) = mpsc::channel();
        for _ in 0..runs.len().min(effort.parallel as usize) {
            let (sender, runs, next) = (sender.clone(), &runs, &next);
            scope.spawn(move || {
                while let Some(&row) = runs.get(next.fetch_add(1, Ordering::Relaxed))
                    && sender.send((row, rows[row].measure(effort))).is_ok()
                {}
            });
        }
        drop(sender);
        for (row, outcome) in results {
            outcomes[row].push(outcome.map_err(|error| format!("{}: {error}", rows[row].name()))?);
            progress.step();
        }
        Ok(())
    })?;
    Ok(outcomes)
}

/// Fails if a lock ever had two holders.
pub fn run(effort: &Effort) -> Result<Section> {
    let (rows, left_out) = rows(effort);
    if rows.is_empty() {
        return Err(format!("no row's name contains {:?}", effort.only).into());
    }
    let outcomes = measure_all(&rows, effort)?;
    let mut table = Table::new([
        "",
        "requests",
        "failed",
        "s without a leader",
        "changes of leader",
        "s to the next lock",
    ]);
    for (row, runs) in rows.iter().zip(&outcomes) {
        if let Some(error) = runs.iter().find_map(|run| run.first_error.as_ref()) {
            eprintln!("{}: the first failed request: {error}", row.name());
        }
        table.row([
            row.name(),
            range(runs, 0, |run| run.requests as f64),
            range(runs, 0, |run| run.failed as f64),
            range(runs, 1, |run| run.leaderless.as_secs_f64()),
            range(runs, 0, |run| run.changes as f64),
            range(runs, 2, |run| run.next_lock.as_secs_f64()),
        ]);
    }
    let section = method(effort)
        .into_iter()
        .chain(left_out)
        .fold(Section::new("Maintenance of the nodes"), Section::text);
    Ok(section.table(table))
}

/// The least and the greatest value of the runs.
fn range(runs: &[Outcome], decimals: usize, value: impl Fn(&Outcome) -> f64) -> String {
    let values: Vec<f64> = runs.iter().map(value).collect();
    let [least, most] = [0.0, 1.0].map(|share| format!("{:.decimals$}", super::stats::share(&values, share)));
    if least == most { least } else { format!("{least} to {most}") }
}

fn method(effort: &Effort) -> [String; 3] {
    let settings = effort
        .ttl
        .map_or_else(|| "default settings".to_owned(), |ttl| format!("a TTL and `maxExpiration` of {ttl:?}"));
    let patience = match effort.wait {
        Duration::ZERO => "its one attempt finds no quorum".to_owned(),
        wait => format!("it gets no lock within {wait:?}"),
    };
    let rate = effort.rate;
    let build = if cfg!(debug_assertions) { " The build is not optimised." } else { "" };
    [
        format!(
            "{REPLICAS} replicas with {settings} elect a leader, and make {rate} requests a second together. Each request holds one of \
             {NAMES} locks for {WORK:?}. It fails if {patience}, or loses its lock. No lock had two holders, and fencing tokens rose."
        ),
        format!(
            "\"Redis\" is {NODES} servers with the configuration and users of `examples/deploy/kubernetes/redis.yaml`, and `trustAof`. \
             \"etcd\" is this library on {NODES} members with etcd's default timeouts. A restart sends SIGTERM; dead nodes get SIGKILL. \
             A rolling restart continues once the last node answers `PING`, or etcd's health check."
        ),
        format!(
            "The time to the next lock counts from the last server's start, so it includes etcd's election. A run ends \
             one TTL after that lock. Cells show the range of {} on new servers. Up to {} run at once.{build}",
            super::figures::counted(effort.runs as usize, "run"),
            effort.parallel
        ),
    ]
}
