//! More calls than can be served: how many still are, and what happens to a leader and a quiet lock
//! beside them.
//!
//! It shows what CPU time limits. The tests `saturation` and `narrow_links` cover slow links.

pub mod bystander;
mod load;
mod queries;

use std::time::Duration;

use clap::ValueEnum as _;
use futures::future::try_join_all;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use tokio::runtime::Runtime;

use super::Result;
use super::layout::NODES;
use super::progress::Progress;
use super::section::Section;
use super::table::Table;
use bystander::{Bystanders, LEADER_TTL, NODE_TIMEOUT};
use load::{CLIENTS, Load};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// How long each rate is measured
    #[arg(long = "for", default_value = "1500ms", value_parser = humantime::parse_duration)]
    pub lasts: Duration,
    /// The wait limit of each call
    #[arg(long, default_value = "800ms", value_parser = humantime::parse_duration)]
    pub wait: Duration,
    /// The queries of the burst; 0 leaves it out
    #[arg(long, default_value_t = 5_000)]
    pub burst: u32,
    /// The loads to measure [default: all]
    #[arg(long, value_delimiter = ',')]
    pub loads: Vec<Load>,
}

/// The offered rates, as multiples of the highest rate that was served before.
const FACTORS: [f64; 3] = [1.0, 2.0, 10.0];

pub fn run(effort: &Effort) -> Result<Section> {
    let Effort { lasts, wait, burst, .. } = *effort;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let mut section = Section::new("Overload").text(format!(
        "One process calls {NODES} Redis at 1, 2 and 10 times the capacity, for {lasts:?} each, with a wait limit of {wait:?}. \
         The peak is the best rate. Callers take the servers' CPU, and may offer less than intended. \
         This process and another each have a leader with a TTL of {LEADER_TTL:?}, and make 50 quiet calls a second. \
         `nodeTimeout` is {NODE_TIMEOUT:?}."
    ));
    if burst > 0 {
        section = section.text(runtime.block_on(queries::describe(burst))?);
    }

    let fleet = RedisFleet::start(NODES)?;
    let urls = fleet.admin_urls();
    let builder = Locks::builder().nodes(&urls).node_timeout(NODE_TIMEOUT);
    drop(runtime.block_on(builder.clone().init())?);
    let clients = runtime.block_on(try_join_all((0..CLIENTS).map(|_| builder.clone().build())))?;

    let mut table = Table::new([
        "",
        "peak, calls/s",
        "offered/peak",
        "served/peak",
        "busy though free",
        "errors that blame nodes",
        "leaders lost",
        "quiet calls",
        "quiet calls failed",
    ]);
    let loads = if effort.loads.is_empty() { Load::value_variants() } else { &effort.loads };
    for &load in loads {
        table.row(measure(load, effort, &runtime, &clients, &urls)?);
    }
    Ok(section.table(table))
}

/// Offers a load at each rate, and returns its row.
fn measure(
    load: Load,
    effort: &Effort,
    runtime: &Runtime,
    clients: &[Locks],
    urls: &[String],
) -> Result<[String; 9]> {
    let Effort { lasts, wait, .. } = *effort;
    let mut progress = Progress::start(load.label(), FACTORS.len());
    let bystanders = Bystanders::start(runtime, &clients[0], urls)?;
    let capacity = runtime.block_on(load.capacity(clients, lasts / 2))?;

    let mut peak = 1.0_f64;
    let offered = FACTORS.map(|factor| {
        let one = runtime.block_on(load.offer(clients, capacity.max(peak) * factor, wait, lasts));
        peak = peak.max(one.served);
        progress.step();
        one
    });

    let [same, other] = bystanders.stop(runtime)?;
    let [.., highest] = &offered;
    let busy: u64 = offered.iter().map(|one| one.busy).sum();
    Ok([
        load.label(),
        format!("{peak:.0}"),
        format!("{:.1}", highest.started / peak),
        format!("{:.2}", highest.served / peak),
        if load == Load::Names { busy.to_string() } else { "-".to_owned() },
        offered.iter().map(|one| one.blamed).sum::<u64>().to_string(),
        (same.lost + other.lost).to_string(),
        (same.calls + other.calls).to_string(),
        (same.failed + other.failed).to_string(),
    ])
}
