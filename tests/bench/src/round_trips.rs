//! Counts the round trips of each call of the library and of each subcommand.
//!
//! A slow machine raises only the rows with many locks, because flow control then admits fewer
//! requests at once. A longer `--round-trip` makes up for that.

mod calls;
mod crowds;
mod handovers;
mod scans;
mod subcommands;

use std::cell::RefCell;
use std::path::PathBuf;
use std::time::Duration;

use redlock::testing::servers::{RedisFleet, RedisServer};
use redlock::{Lock, Locks, LocksBuilder};
use redlock_testkit::network::{Network, RoundTrips};
use tempfile::NamedTempFile;
use tokio::runtime::Builder;
use tokio::time::sleep;

use super::Result;
use super::layout::{FLOOR_LEAD, NODES};
use super::section::Section;
use super::table::Table;

/// The number of locks that are held, unless a row names another.
const FEW: usize = 3;
/// How long those locks stay held without a renewal.
const HOLD_TIME: Duration = Duration::from_secs(3_600);
const PERIOD: Duration = Duration::from_secs(3_600);

/// How much to measure.
#[derive(Clone, Debug, clap::Args)]
pub struct Effort {
    /// How often each row is counted; the table shows the median
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// The delay of the proxies, in which a client must be able to send a whole pipeline
    #[arg(long, default_value = "100ms", value_parser = humantime::parse_duration)]
    round_trip: Duration,
    /// The number of locks in the rows with many locks
    #[arg(long, default_value_t = 10_000)]
    locks: usize,
    /// The number of other keys in the rows with many keys
    #[arg(long, default_value_t = 100_000)]
    keys: usize,
    /// The build of the command to measure [default: `redlock` beside this program]
    #[arg(long, value_name = "PROGRAM")]
    command: Option<PathBuf>,
    /// Only the rows that contain one of these texts
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
}

impl Effort {
    /// The default, or five round trips as the manual advises for distant nodes.
    fn node_timeout(&self) -> Duration {
        (5 * self.round_trip).max(Duration::from_millis(500))
    }
}

pub fn run(effort: &Effort) -> Result<Section> {
    let bench = Bench::start(effort)?;
    Builder::new_current_thread().enable_all().build()?.block_on(bench.count_all())?;

    let mut section = Section::new("Round trips").text(format!(
        "Proxies in front of {NODES} Redis servers count sequential round trips, each of which takes {:?}. \
         {FEW} locks are held unless stated. A subcommand includes its start and its release, but no TCP or TLS handshake. \
         The servers have passwords and no TLS, which costs each new client one round trip.",
        effort.round_trip
    ));
    if bench.command.is_none() {
        section = section.text("The subcommands are missing, because `redlock` was not built.");
    }
    Ok(section.table(bench.table.into_inner()))
}

/// The servers behind their proxies, and the rows that were counted so far.
struct Bench<'a> {
    effort: &'a Effort,
    command: Option<PathBuf>,
    urls: Vec<String>,
    /// The configuration file of the command.
    config: NamedTempFile,
    round_trips: RoundTrips,
    table: RefCell<Table>,
    network: Network,
    servers: RedisFleet,
}

impl<'a> Bench<'a> {
    fn start(effort: &'a Effort) -> Result<Self> {
        let servers = RedisFleet::start(NODES)?;
        let network = Network::start(&servers.iter().map(RedisServer::address).collect::<Vec<_>>(), 1)?;
        let proxies = servers.iter().zip(network.reached_at(0));
        let urls: Vec<_> =
            proxies.map(|(server, proxy)| server.url().replace(&server.address(), &proxy)).collect();

        let config = NamedTempFile::new()?;
        let timeout = effort.node_timeout().as_millis();
        std::fs::write(&config, format!("[lock.redlock]\nnodes = {urls:?}\nnodeTimeout = '{timeout}ms'\n"))?;

        let built = std::env::current_exe()?.with_file_name("redlock");
        let command = effort.command.clone().or(built.exists().then_some(built));

        let table = RefCell::new(Table::new(["", "round trips"]));
        Ok(Self {
            effort,
            command,
            urls,
            config,
            round_trips: RoundTrips::of(&network),
            table,
            network,
            servers,
        })
    }

    async fn count_all(&self) -> Result<()> {
        self.builder().init().await?;
        sleep(FLOOR_LEAD).await;
        self.set_round_trip(self.effort.round_trip);
        scans::count_init(self).await?;

        self.hold(0..FEW).await?;
        calls::count(self).await?;
        handovers::count(self).await?;
        subcommands::count(self).await?;
        scans::count(self).await?;
        crowds::count(self).await
    }

    fn builder(&self) -> LocksBuilder {
        Locks::builder().nodes(&self.urls).node_timeout(self.effort.node_timeout())
    }

    fn set_round_trip(&self, round_trip: Duration) {
        for proxy in self.network.proxies() {
            proxy.delay(Some(round_trip / 2..round_trip / 2), 0);
        }
    }

    /// Leaves locks with these numbers on all nodes. They cause no traffic.
    async fn hold(&self, numbers: std::ops::Range<usize>) -> Result<()> {
        let locks = self.builder().takeover_delay(HOLD_TIME).build().await?;
        // This waits for every node, while `build` returns with a quorum.
        locks.preflight().await;

        for chunk in Vec::from_iter(numbers).chunks(100) {
            let chunk: Vec<_> = chunk.iter().map(|number| locks.lock(format!("held-{number}"))).collect();
            for guard in Lock::acquire_each(chunk).await? {
                guard.let_expire();
            }
        }
        Ok(())
    }

    fn wants(&self, label: &str) -> bool {
        self.effort.only.is_empty() || self.effort.only.iter().any(|text| label.contains(text))
    }

    fn add(&self, label: &str, count: u32) {
        self.table.borrow_mut().row([label.to_owned(), count.to_string()]);
    }

    /// Adds the median of several runs to the table. Each run gets a name that was never used.
    async fn row(&self, label: &str, run: impl AsyncFn(&str) -> Result<u32>) -> Result<()> {
        if !self.wants(label) {
            return Ok(());
        }

        let mut counts = Vec::new();
        for _ in 0..self.effort.runs {
            let name = format!("job-{}", rand::random::<u64>());
            counts.push(run(&name).await.map_err(|error| format!("{label}: {error}"))?);
        }
        eprintln!("{label}: {counts:?}");

        counts.sort_unstable();
        self.add(label, counts[counts.len() / 2]);
        Ok(())
    }

    /// The round trips of a call.
    async fn count<T, E>(&self, call: impl Future<Output = Result<T, E>>) -> Result<u32>
    where
        E: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.reset_when_quiet().await;
        call.await.map_err(Into::into)?;
        Ok(self.round_trips.count())
    }

    /// Waits until earlier calls have ended on all nodes, and waiters have set their watches. Then
    /// counts from zero.
    async fn reset_when_quiet(&self) {
        let round_trip = self.effort.round_trip;
        sleep(round_trip).await;
        while self.round_trips.quiet_for() < round_trip {
            sleep(round_trip / 10).await;
        }

        self.round_trips.reset();
    }
}
