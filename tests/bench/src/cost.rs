//! The cost of a lock on a node and in the client, and the rate that five nodes can serve.

use std::time::Duration;

use futures::StreamExt as _;
use redlock::Locks;
use redlock::testing::servers::RedisFleet;
use tokio::runtime::Runtime;

use super::Result;
use super::progress::Progress;
use super::section::Section;
use super::table::Table;
use super::usage::{Served, process_cpu};

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// Locks that are acquired, extended and released
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1_000..))]
    pub locks: u32,
}

pub fn run(effort: &Effort) -> Result<Section> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    Ok(Model::measure(&runtime, effort.locks as usize)?.describe())
}

/// The cost of one lock operation.
struct Operation {
    name: &'static str,
    /// The cost on one node.
    served: Served,
    /// The client's CPU time, in seconds.
    client: f64,
}

struct Model {
    operations: Vec<Operation>,
    /// Bytes that a held lock takes on a node, its counter included.
    held: f64,
    /// Bytes that its counter takes on a node.
    counter: f64,
}

const NODES: usize = 5;
const AT_ONCE: usize = 64;

impl Model {
    fn measure(runtime: &Runtime, count: usize) -> Result<Self> {
        let _progress = Progress::start(format!("cost model: {count} locks"), 1_u64);
        let fleet = RedisFleet::start(NODES)?;
        // None of them is renewed meanwhile.
        let ttl = Duration::from_secs(600);
        let builder = Locks::builder().nodes(fleet.urls()).ttl(ttl).max_ttl(ttl);
        let locks = runtime.block_on(builder.init())?;
        runtime.block_on(async {
            let warm = futures::stream::iter(0..AT_ONCE * 4).map(|name| {
                let lock = locks.lock(format!("warm:{name}"));
                async move { lock.acquire().await?.release().await.map_err(Box::from) }
            });
            warm.buffer_unordered(AT_ONCE)
                .collect::<Vec<Result<()>>>()
                .await
                .into_iter()
                .collect::<Result<()>>()
        })?;
        let mut operations = Vec::new();
        let per_lock = (count * NODES) as f64;
        let start = Served::by_all(&fleet)?;
        let mut last = (start, process_cpu());
        let mut note = |name| -> Result<Served> {
            // Let the replies that nobody awaits arrive.
            std::thread::sleep(Duration::from_millis(50));
            let now = (Served::by_all(&fleet)?, process_cpu());
            let client = now.1.saturating_sub(last.1).as_secs_f64() / count as f64;
            operations.push(Operation { name, served: now.0.since(last.0, per_lock), client });
            // Exclude the cost of this reading from the next operation.
            last = (Served::by_all(&fleet)?, process_cpu());
            Ok(now.0)
        };
        let acquiring = futures::stream::iter(0..count).map(|name| {
            let lock = locks.lock(format!("invoice:{name:08}"));
            async move { lock.acquire().await }
        });
        let guards: Vec<_> = runtime.block_on(acquiring.buffer_unordered(AT_ONCE).collect());
        let guards = guards.into_iter().collect::<Result<Vec<_>, _>>()?;
        let holding = note("acquire")?;
        let extending = futures::stream::iter(&guards).map(|guard| guard.extend());
        let extended: Vec<_> = runtime.block_on(extending.buffer_unordered(AT_ONCE).collect());
        extended.into_iter().collect::<Result<Vec<_>, _>>()?;
        note("extend")?;
        let releasing = futures::stream::iter(guards).map(redlock::LockGuard::release);
        let released: Vec<_> = runtime.block_on(releasing.buffer_unordered(AT_ONCE).collect());
        released.into_iter().collect::<Result<Vec<_>, _>>()?;
        let left = note("release")?;
        Ok(Self {
            operations,
            held: holding.since(start, per_lock).memory,
            counter: left.since(start, per_lock).memory,
        })
    }

    fn describe(&self) -> Section {
        let mut table = Table::new([
            "a lock and node, five nodes",
            "script calls",
            "commands within",
            "bytes to the node",
            "bytes back",
            "CPU us, node",
            "CPU us, client, all nodes",
        ]);
        for Operation { name, served, client } in &self.operations {
            table.row([
                (*name).to_owned(),
                format!("{:.3}", served.scripts),
                format!("{:.2}", served.commands - served.scripts),
                format!("{:.0}", served.bytes_in),
                format!("{:.0}", served.bytes_out),
                format!("{:.2}", served.cpu * 1e6),
                format!("{:.1}", client * 1e6),
            ]);
        }
        Section::new("What a lock costs")
            .text(format!(
                "{AT_ONCE} operations run at once, on 16-byte names. A held lock takes {:.0} bytes on a node. Its fencing \
                 counter stays for `fencingRetention`, and takes {:.0} of them.",
                self.held, self.counter
            ))
            .text(self.capacity())
            .table(table)
    }

    /// The paragraph on what one group of nodes can serve.
    fn capacity(&self) -> String {
        /// The usable share of a core. Requests would queue above it.
        const BUSY: f64 = 0.6;
        const RETENTION: f64 = 600.0;

        let per_cycle = |get: fn(&Operation) -> f64| -> f64 {
            self.operations.iter().filter(|one| one.name != "extend").map(get).sum()
        };
        let rate = BUSY / per_cycle(|one| one.served.cpu);
        let bytes = NODES as f64 * per_cycle(|one| one.served.bytes_in + one.served.bytes_out);
        format!(
            "**Five servers that are {:.0} % busy** would serve about {:.0} cycles a second, for which the clients need {:.1} cores. \
             The network would carry {:.0} Mbit/s, without headers. If no name repeats, the counters of {:.0} minutes take {:.1} GB on each \
             node. This is computed from the table, for free locks without renewals. Lower concurrency costs more.",
            BUSY * 100.0,
            (rate / 100.0).round() * 100.0,
            rate * per_cycle(|one| one.client),
            rate * bytes * 8.0 / 1e6,
            RETENTION / 60.0,
            rate * RETENTION * self.counter / 1e9,
        )
    }
}
