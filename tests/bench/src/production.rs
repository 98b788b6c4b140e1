//! Free locks, contended locks and cold starts on the recommended setup, beside rslock and etcd's
//! own lock API, and on a single server beside redissun.

mod results;
mod rows;
mod site;

use std::path::PathBuf;
use std::time::Duration;

use redlock::Instant;

use super::Result;
use super::contention::client::{PAUSE, Strategy};
use super::contention::{Crowd, check_exclusion, in_blocks};
use super::layout::NODES;
use super::section::Section;
use results::{Measured, Samples};
use rows::{LONG_HOLD, PAUSE_BETWEEN_CALLS, Row, TASKS};
use site::Site;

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
    /// Processes that want one lock in the row with the most of them
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(2..))]
    pub crowd: u16,
    /// The Redis or Valkey to run [default: the newest Redis that .ci/redis-servers has installed,
    /// or else the system's]
    #[arg(long, value_name = "PROGRAM")]
    pub server: Option<PathBuf>,
    /// Measure only the row with this label, or else those whose label contains it; can be repeated
    #[arg(long, value_name = "TEXT", conflicts_with = "write")]
    pub only: Vec<String>,
    /// Also measure the library in another build of this benchmark, such as that of the last
    /// release
    #[arg(long, value_name = "PROGRAM", conflicts_with = "write")]
    pub baseline: Option<PathBuf>,
}

/// A column of the tables.
#[derive(PartialEq)]
struct Client {
    name: &'static str,
    strategy: Strategy,
    /// The build of this benchmark that runs it.
    program: PathBuf,
}

/// The clients of a row. The library comes first.
fn clients(effort: &Effort, row: Row) -> Result<Vec<Client>> {
    let program = std::env::current_exe()?;
    let client = |name, strategy| Client { name, strategy, program: program.clone() };
    let mut clients = vec![client("redlock", row.ours)];

    match (row.layout.is_single(), row.load) {
        (true, rows::Load::Free { .. }) => clients.push(client("redissun", Strategy::RedissunFenced)),
        (true, _) => clients.push(client("redissun", Strategy::RedissunFair)),
        _ => clients.push(client("rslock", Strategy::Rslock)),
    }

    // The rows without fairness or fencing only explain the difference to rslock.
    if row.ours != Strategy::Synced {
        return Ok(clients);
    }

    if !row.layout.is_single() {
        clients.push(client("etcd", Strategy::Etcd));
    }

    // The benchmark of 0.3.0 would silently run only one task in each process.
    if let Some(program) = effort.baseline.clone()
        && !row.has_rival_tasks()
    {
        clients.push(Client { name: "baseline", strategy: row.ours, program });
    }
    Ok(clients)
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

    let rows = rows::chosen(effort);
    if rows.is_empty() {
        let only = effort.only.join("` or `");
        return Err(format!("no row's label contains `{only}`; try `cold` or `2+2+80`").into());
    }

    let options = site::server_options(effort.server.as_deref());
    let mut server = String::new();
    let mut has_bulk_writes = false;
    let mut on_quorum = Vec::new();
    let mut on_single = Vec::new();
    for rows in rows.chunk_by(|first, second| first.layout == second.layout) {
        let layout = rows[0].layout;
        let site = Site::start(layout, &options)?;
        let table = if layout.is_single() { &mut on_single } else { &mut on_quorum };
        table.extend(measure_rows(effort, &site, rows)?);
        server = site.server_name()?;
        has_bulk_writes |= site.has_bulk_writes()?;
    }

    let hold_millis = results::median_hold(on_quorum.iter().chain(&on_single));
    let mut section = describe(effort, &server, has_bulk_writes, hold_millis);
    let mut latencies = Section::new("Latencies of the recommended setup").text(format!(
        "These are the times to acquire in the rows of [performance.md](../../docs/performance.md#the-recommended-setup), on {server}. \
         Every wait of a block runs to its end, but no call starts after the block, which limits the longest wait."
    ));
    for table in [on_quorum, on_single].iter().filter(|table| !table.is_empty()) {
        section = section.table(results::rates(table));
        latencies = latencies.table(results::latencies(table));
    }
    Ok(section.appendix(latencies))
}

fn measure_rows(effort: &Effort, site: &Site, rows: &[Row]) -> Result<Vec<Measured>> {
    let mut measured = Vec::new();
    let mut crowds = Vec::new();
    let mut started_for = (Vec::new(), 0);
    for &row in rows {
        // Consecutive rows share their processes if they can.
        let wanted = (clients(effort, row)?, row.processes(effort));
        if started_for != wanted {
            crowds.clear();
            for client in &wanted.0 {
                let urls = site.urls(client.name);
                crowds.push(Crowd::start(&client.program, client.strategy, wanted.1, &urls)?);
            }
            started_for = wanted;
        }

        measured.push(measure(effort, row, &started_for.0, &mut crowds)?);
    }
    Ok(measured)
}

fn measure(effort: &Effort, row: Row, clients: &[Client], crowds: &mut [Crowd]) -> Result<Measured> {
    let label = row.label(effort);
    let mut samples: Vec<_> = clients.iter().map(|client| Samples::of(client.name)).collect();

    // The clients of a group run at the same time, and the groups take turns.
    let mut members: Vec<_> = clients.iter().zip(crowds).zip(&mut samples).collect();
    let group_size = if row.is_simultaneous() { clients.len() } else { 1 };
    let mut groups: Vec<_> = members.chunks_mut(group_size).collect();

    in_blocks(&label, effort.blocks, &mut groups, |_, group, _| {
        let started = Instant::now();
        for ((client, crowd), _) in group.iter_mut() {
            crowd.send_all(&row.order(client.name, row.block_length(effort, client.strategy))?)?;
        }

        for ((client, crowd), samples) in group.iter_mut() {
            let accounts = crowd.accounts()?;
            check_exclusion(client.name, &accounts)?;
            samples.add_block(row.load, &accounts, started, row.block_length(effort, client.strategy));
        }
        Ok(())
    })?;
    Ok(Measured { label, load: row.load, samples })
}

fn describe(effort: &Effort, server: &str, has_bulk_writes: bool, hold_millis: Option<f64>) -> Section {
    let Effort { blocks, lasts, processes, .. } = *effort;
    let [shortest, longest] = rows::contended_blocks(effort);
    let hold = hold_millis.map_or_else(|| "briefly".to_owned(), |millis| format!("for {millis:.1}ms"));
    let batches = if has_bulk_writes { "writes batches with" } else { "does not use" };

    Section::new("The recommended setup")
        .text(format!(
            "The {NODES} servers run {server} with `appendfsync always`. redlock uses `trustAof`, and {batches} `MSETEX`. \
             Proxies add the network latency. Rates are medians of {blocks} blocks of {lasts:?}, or {shortest:?} to {longest:?} \
             under contention. A ratio above 1 means that redlock is faster."
        ))
        .text(format!(
            "- **Tasks** acquire and release uncontended locks. \"No fencing\" sets `fencing = false`.\n\
             - **One lock:** {processes} processes compete for a lock, and hold it {hold}. Each task calls again at once, or after \
             {PAUSE_BETWEEN_CALLS:?} with \"pauses\". With `try_acquire`, redlock polls in the same loop as rslock, every 0 to {PAUSE:?}.\n\
             - **Next task:** {TASKS} tasks in one process take turns holding a lock for {LONG_HOLD:?}. The row shows the mean \
             time from a release to the next holder.\n\
             - **Cold start:** each lock uses a new client, and on etcd a new lease. This includes the TCP handshake, which the \
             proxies do not delay."
        ))
        .text(
            "\"etcd\" is its own lock API on three members, with a reused lease. The setup favours it: clients reach its leader \
             over the shortest round trip, and links between members have no delay.",
        )
        .text(
            "\"Single\" rows use one server. redissun, a port of Redisson, uses its fenced lock for uncontended names, and \
             otherwise its fair lock.",
        )
}
