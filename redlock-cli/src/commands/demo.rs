//! `redlock demo`: contenders in several processes increment a counter that only the lock protects,
//! while nodes are killed.

mod client;
mod clients;
mod contest;
mod counter;
mod event;
mod fleet;
mod report;
mod screen;
mod view;
mod votes;
mod without;
mod worker;

use std::process::ExitCode;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use rustix::process::Signal;

use crate::exit;
use crate::output;
use crate::parse::Lenient;
use crate::supervise::Signals;
use client::Workload;
use clients::Clients;
use contest::{Contest, Plan};
use counter::Counter;
use fleet::{Fleet, Started};
use report::Report;
use screen::{Screen, Tone, count};
use without::Without;

pub(crate) use worker::{Args as WorkerArgs, run as run_worker};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// See the lock in action: clients increment a counter while Redis servers are killed
///
/// The demo starts its own Redis servers on free ports. Contenders in several processes increment a
/// number in a file, which only the lock protects. Meanwhile a minority of the servers is killed.
/// The demo succeeds if no increment was lost, no two holders overlapped, and every contender has
/// finished. If redis-server is not installed, the demo uses in-process nodes.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  redlock demo
  redlock demo --contenders 20 --rounds 50
  redlock demo --nodes 3 --kill 2 --limit 10     (no majority is left: no progress, and no harm)

Exit codes: 0 success, 1 failure, 64 usage, 128 + N ended by signal N (Ctrl-C: 130)")]
pub(crate) struct Args {
    /// Total number of contenders across all processes
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = range(1, 10_000))]
    contenders: u32,
    /// Increments per contender
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = range(1, 100_000))]
    rounds: u32,
    /// Processes that share the contenders; with --in-process, clients in this process
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = range(1, 64))]
    processes: u32,
    /// Redis servers to start
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = range(1, 63))]
    nodes: u32,
    /// Nodes to kill during the run [default: 2, if they are a minority]
    #[arg(long, value_name = "N", value_parser = range(0, 63))]
    kill: Option<u32>,
    /// Seconds after which the demo gives up
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = range(1, 86_400))]
    limit: u32,
    /// Use in-process nodes, even if Redis is installed
    #[arg(long)]
    in_process: bool,
    /// Print plain lines instead of a live view
    #[arg(long)]
    plain: bool,
    /// Print the result as one JSON object, which `redlock man demo` describes; progress goes to
    /// stderr
    #[arg(long)]
    json: bool,
    /// Disable a safeguard, or the `lock` itself, to see what it is for
    #[arg(long, value_name = "WHAT", hide = true)]
    without: Option<Without>,
}

fn range(from: u64, to: u64) -> Lenient<RangedU64ValueParser<u32>> {
    Lenient(RangedU64ValueParser::new().range(from..=to))
}

/// Runs the demo and reports the result.
pub(crate) fn run(args: Args) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(4).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return exit::failure(error),
    };
    runtime.block_on(async { args.run().await.unwrap_or_else(exit::failure) })
}

impl Args {
    async fn run(&self) -> Result<ExitCode, Error> {
        let mut screen = if self.json { Screen::stderr(self.plain) } else { Screen::stdout(self.plain) };
        let shares = self.shares();
        let Started { fleet, fallback_reason } = self.start_nodes(shares.len())?;
        let mut signals = Signals::catch(&[Signal::INT, Signal::TERM, Signal::HUP])?;
        signals.catch_ignored()?;
        let directory = tempfile::Builder::new().prefix("redlock-demo-").tempdir()?;
        let counter = Counter::create(directory.path().join("counter"))?;
        let mut clients = Clients::start(self.workloads(&shares, &counter), &fleet)?;
        self.introduce(&mut screen, &fleet, fallback_reason.as_deref(), &clients, &counter);

        let mut contest = Contest::new(self.plan(), self.nodes as usize, clients.len());
        tokio::select! {
            () = contest.run(&mut clients, &fleet, &mut screen) => {}
            signal = signals.next() => {
                let number = signal.as_raw();
                screen.remove_view();
                screen.line(format_args!("Stopped by signal {number}. All workers and servers were stopped too."));
                return Ok(exit::signal_code(number).into());
            }
        }
        clients.stop().await;
        let report = Report {
            expected: self.plan().increments,
            counter: counter.read().map_err(|error| error.to_string()),
            addresses: fleet.addresses(),
            killed_state: fleet.killed_state(),
            contest,
        };
        if self.json {
            output::line(report.to_json());
        } else {
            report.print(&mut screen);
        }
        Ok(if report.is_success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    fn start_nodes(&self, clients: usize) -> Result<Started, fleet::FleetError> {
        let nodes = self.nodes as usize;
        if self.in_process {
            Started::in_process(nodes, clients)
        } else {
            Started::best(nodes, clients, fleet::start_servers)
        }
    }

    /// How many contenders each client has: as evenly as possible.
    fn shares(&self) -> Vec<u32> {
        let clients = self.processes.min(self.contenders);
        let share = self.contenders / clients;
        let rest = self.contenders % clients;
        (0..clients).map(|client| share + u32::from(client < rest)).collect()
    }

    fn workloads(&self, shares: &[u32], counter: &Counter) -> Vec<Workload> {
        let mut workloads = Vec::new();
        let mut first = 1;
        for &contenders in shares {
            workloads.push(Workload {
                counter: counter.clone(),
                first,
                contenders,
                rounds: self.rounds,
                without: self.without.unwrap_or_default(),
            });
            first += contenders;
        }
        workloads
    }

    fn plan(&self) -> Plan {
        let minority = (self.nodes - 1) / 2;
        Plan {
            contenders: self.contenders,
            rounds: self.rounds,
            increments: u64::from(self.contenders) * u64::from(self.rounds),
            kills: self.kill.unwrap_or(minority.min(2)).min(self.nodes) as usize,
            limit: Duration::from_secs(self.limit.into()),
        }
    }

    fn introduce(
        &self,
        screen: &mut Screen,
        fleet: &Fleet,
        fallback_reason: Option<&str>,
        clients: &Clients,
        counter: &Counter,
    ) {
        let Self { contenders, rounds, nodes, .. } = *self;
        let client_count = clients.len() as u64;
        let nodes = count(nodes, "node");
        let places = match fleet {
            Fleet::Redis(_) if client_count == 1 => "1 process".to_owned(),
            Fleet::Redis(_) => format!("{client_count} processes"),
            Fleet::InProcess(_) => format!("{} of one process", count(client_count, "client")),
        };
        let times = if rounds == 1 { "once".to_owned() } else { format!("{rounds} times") };
        let heading = format!(
            "{} in {places} increment a counter {times} each, under one lock on {nodes}.",
            count(contenders, "contender"),
        );
        screen.line(screen.paint(Tone::Heading, heading));

        if let Some(why) = fallback_reason {
            let warning = format!("In-process nodes instead of Redis servers: {why}.");
            screen.line(screen.paint(Tone::Warning, warning));
            screen.line("They are cut off instead of killed.");
        }
        if let Some(name) = self.without.unwrap_or_default().name() {
            screen.line(screen.paint(Tone::Warning, format!("Switched off: {name}.")));
        }
        screen.line("");

        Self::list_participants(screen, fleet, clients, counter);
    }

    /// Prints the servers, the workers and the file of the counter.
    fn list_participants(screen: &mut Screen, fleet: &Fleet, clients: &Clients, counter: &Counter) {
        let pids = match fleet {
            Fleet::Redis(servers) => servers.iter().map(|server| server.pid()).collect(),
            Fleet::InProcess(_) => Vec::new(),
        };
        for (index, address) in fleet.addresses().iter().enumerate() {
            let pid = pids.get(index).copied().flatten().map(|pid| format!("  redis-server, pid {pid}"));
            screen.line(format_args!("node {:<3} {address}{}", index + 1, pid.unwrap_or_default()));
        }
        let pids = clients.pids();
        if !pids.is_empty() {
            let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
            screen.line(format_args!("workers  pid {}", pids.join(" ")));
        }
        screen.line(format_args!("counter  {}", counter.file().display()));
        screen.line("");
    }
}
