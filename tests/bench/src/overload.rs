//! More calls than can be served: how many still are, and what happens to a leader and a quiet lock
//! beside them.

mod bursts;
pub mod bystander;
mod load;
pub mod readers;

use std::time::Duration;

use futures::future::try_join_all;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use tokio::runtime::Runtime;

use super::Result;
use super::layout::{NODES, SyncedFleet};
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
    /// The calls of a burst; 0 leaves the bursts out
    #[arg(long, default_value_t = 5_000)]
    pub burst: u32,
    /// The loads to measure [default: all]
    #[arg(long, value_delimiter = ',')]
    pub loads: Vec<Load>,
}

/// The offered rates, as multiples of the highest rate that was served before.
const FACTORS: [f64; 3] = [1.0, 2.0, 10.0];
/// The bytes a second of a link. So the nodes are the limit, and the callers have CPU time for ten
/// times as much.
const BANDWIDTH: u32 = 400_000;

struct Layout {
    name: &'static str,
    /// In milliseconds.
    round_trips: [u64; NODES],
    /// The bandwidth of the last node.
    last: u32,
}

const LAYOUTS: [Layout; 4] = [
    Layout { name: "2 ms", round_trips: [2; NODES], last: BANDWIDTH },
    Layout { name: "80 ms", round_trips: [80; NODES], last: BANDWIDTH },
    Layout { name: "2+2+80 ms", round_trips: [2, 2, 80], last: BANDWIDTH },
    Layout { name: "one weak", round_trips: [2; NODES], last: BANDWIDTH / 10 },
];

impl Layout {
    /// Starts the servers and a client. The links narrow after that, so that the weak node is
    /// connected too.
    async fn start(&self) -> Result<(SyncedFleet, Locks)> {
        let fleet = SyncedFleet::start(self.round_trips)?;
        let locks = fleet.builder().node_timeout(NODE_TIMEOUT).init().await?;
        let limits = fleet.network.proxies().zip([BANDWIDTH, BANDWIDTH, self.last]);
        limits.for_each(|(proxy, limit)| proxy.limit_bandwidth(limit));
        Ok((fleet, locks))
    }
}

/// The clients of one fleet.
struct Bench<'a> {
    effort: &'a Effort,
    runtime: &'a Runtime,
    urls: Vec<String>,
    clients: Vec<Locks>,
}

pub fn run(effort: &Effort) -> Result<Section> {
    use Load::*;
    let Effort { lasts, wait, burst, .. } = *effort;
    let runtime = &start_runtime()?;
    let mut section = Section::new("Overload")
        .text(format!(
            "One process calls at 1, 2 and 10 times the capacity, for {lasts:?} each, with a wait limit of {wait:?}. The peak is the best rate. \
             This process and another each have a leader with a TTL of {LEADER_TTL:?}, and make 50 quiet calls a second. \
             `nodeTimeout` is {NODE_TIMEOUT:?}."
        ))
        .text(format!(
            "Four layouts have {NODES} Redis with `appendfsync always`, behind links of {} KB/s; the weak node has a tenth. \
             Their calls want free names, and `acquire_each` two. On loopback, callers take the servers' CPU, and may offer less than intended.",
            BANDWIDTH / 1_000
        ));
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
    let fleet = RedisFleet::start(NODES)?;
    let builder = Locks::builder().nodes(fleet.admin_urls()).node_timeout(NODE_TIMEOUT);
    drop(runtime.block_on(builder.clone().init())?);
    let clients = runtime.block_on(try_join_all((0..CLIENTS).map(|_| builder.clone().build())))?;
    let bench = Bench { effort, runtime, urls: fleet.admin_urls(), clients };
    if burst > 0 {
        section = section
            .text(readers::describe(burst, &bench.urls)?)
            .text(runtime.block_on(bursts::describe(burst))?);
    }
    for (index, layout) in LAYOUTS.iter().enumerate() {
        let (fleet, locks) = runtime.block_on(layout.start())?;
        let clients = vec![locks];
        let loads: &[_] = if index == 0 { &[Names, NamesTry, Pairs] } else { &[Names, Pairs] };
        Bench { effort, runtime, urls: fleet.urls.clone(), clients }.add_rows(
            layout.name,
            loads,
            &mut table,
        )?;
    }
    let loads = [OneName, OneNameTry, OneNameRetries, Readers, ReadersOfClients, Permits, Names];
    bench.add_rows("loopback", &loads, &mut table)?;
    Ok(section.table(table))
}

fn start_runtime() -> Result<Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?)
}

impl Bench<'_> {
    fn add_rows(&self, layout: &str, loads: &[Load], table: &mut Table) -> Result<()> {
        let Effort { lasts, wait, loads: ref chosen, .. } = *self.effort;
        for &load in loads.iter().filter(|load| chosen.is_empty() || chosen.contains(load)) {
            let label = format!("{layout}, {}", load.label());
            let mut progress = Progress::start(&label, FACTORS.len());
            let bystanders = Bystanders::start(self.runtime, &self.clients[0], &self.urls)?;
            let capacity = self.runtime.block_on(load.capacity(&self.clients, lasts / 2))?;
            let mut peak = 1.0_f64;
            let offered = FACTORS.map(|factor| {
                let one = self.runtime.block_on(load.offer(
                    &self.clients,
                    capacity.max(peak) * factor,
                    wait,
                    lasts,
                ));
                peak = peak.max(one.served);
                progress.step();
                one
            });
            let ([same, other], [.., highest]) = (bystanders.stop(self.runtime)?, &offered);
            let busy: u64 = offered.iter().map(|one| one.busy).sum();
            table.row([
                label,
                format!("{peak:.0}"),
                format!("{:.1}", highest.started / peak),
                format!("{:.2}", highest.served / peak),
                if load.is_free() { busy.to_string() } else { "-".to_owned() },
                offered.iter().map(|one| one.blamed).sum::<u64>().to_string(),
                (same.lost + other.lost).to_string(),
                (same.calls + other.calls).to_string(),
                (same.failed + other.failed).to_string(),
            ]);
        }
        Ok(())
    }
}
