//! `redlock init`: lets new nodes grant locks at once. The operator confirms that nobody holds a
//! lock.

mod records;
mod state;
mod traces;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use redlock::node::{MemoryStatus, Node, NodeError, Stage};
use redlock::{BuildError, Locks, LocksBuilder, PeriodError, Quorum};

use crate::commands::doctor::codes;
use crate::duration::whole_seconds;
use crate::exit::{self, CliError};
use crate::listing::is_ensemble;
use crate::log;
use crate::output;
use crate::periods;
use crate::prompt::confirm;
use crate::source::{DEFAULT_MAX_TTL, SHUTDOWN_TIMEOUT, Source, stored_max_ttl};
use records::RecordSearch;
use state::State;
use traces::Traces;

/// The pause between two searches for held locks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Let new nodes grant locks immediately, by confirming that nobody holds one
///
/// A restarted or flushed node may have forgotten locks, so it does not grant new ones until the
/// longest TTL (maxExpiration) has passed. New servers wait too, once. This command skips the wait.
/// Use it in development, and to change maxExpiration or the list of nodes while all clients are
/// stopped. In production and in deploy scripts, use `redlock wait`, which admits new and restarted
/// nodes safely.
///
/// The command changes nothing while it sees a held lock. It waits up to maxExpiration for such
/// locks to end, and then fails. It cannot see locks that all nodes have forgotten, locks under
/// other prefixes, or any on memcached or without the Redis permission +scan. A second client could
/// acquire such a lock.
///
/// Nodes that are already admitted with the same settings stay unchanged, so the command can be
/// repeated. Unless a maxExpiration is given, it keeps a stored value above 30 s. Directories do
/// not need init. Like `redlock wait`, it copies the records of --once-per to nodes that lack them.
/// On ZooKeeper it admits only the configured prefix.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes and --config, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. Other users of this machine can read the \
command line, so put passwords in a file or in the environment.

Examples:
  redlock init --nodes redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3
  redlock init --config etc/etc.toml --yes

Exit codes: 0 all nodes are admitted, 1 not confirmed or a held lock prevents it, 64 usage (also: no terminal and no --yes), 69 not every node \
reached, 78 the configuration is wrong or missing")]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,
    /// Confirm that no client holds a lock, without being prompted
    #[arg(long)]
    yes: bool,
    /// Change the nodes even if they show a held lock, which can then get a second holder
    #[arg(long)]
    force: bool,
}

/// Shows the nodes, asks, and admits them.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let builder = self.source.builder()?;
        let nodes = builder.look().await?;
        check_reached(&nodes).await?;
        let states = State::of_each(&builder, &nodes).await?;
        check_guarded(&states)?;

        output::line("These nodes will be admitted immediately, as one fleet:");
        state::print(&states);
        report_larger_quorum(&nodes);
        let mut traces = Traces::find(&builder, &nodes).await?;
        traces.report(&states).await;

        let refused = "give --yes if no client holds a lock on these nodes";
        confirm(self.yes, "Are you sure that no client holds a lock on these nodes?", refused)?;
        if !self.yes {
            // A client may have acquired a lock or begun a period while the question was open.
            traces = Traces::find(&builder, &nodes).await?;
        }

        // An admission beside a held lock could give that lock a second holder.
        if !self.force {
            let max_ttl = self.longest_ttl(&nodes, &states)?;
            let fleet = await_holders(&builder, &nodes, max_ttl, &mut traces).await?;
            if fleet == Fleet::InUse {
                output::line("The nodes are already admitted, so nothing was changed.");
                return finish(builder.clone().build().await?, traces.records).await;
            }
        }

        let records = traces.records;
        drop(nodes);
        let locks = match builder.clone().init().await {
            Err(BuildError::LocksHeld { forced, .. }) if self.force => forced.init().await?,
            result => result?,
        };
        let states = State::of_each(&builder, locks.nodes()).await?;
        output::line("Admitted:");
        state::print(&states);
        finish(locks, records).await
    }

    /// The `maxExpiration` of the holders. A stored value comes first, because `init` may lower it.
    fn longest_ttl(&self, nodes: &[Arc<dyn Node>], states: &[State]) -> Result<Duration, CliError> {
        let stored = nodes.iter().filter_map(|node| stored_max_ttl(node.memory_status())).max();

        // An ensemble keeps no marker, but its state has the configured value.
        let configured = states.iter().filter_map(|state| stored_max_ttl(state.status)).max();
        let own = configured.or(self.source.stated_max_ttl()?).unwrap_or_default();

        // The holders may have had the default, which `init` is about to lower.
        Ok(stored.unwrap_or(own.max(DEFAULT_MAX_TTL)))
    }
}

/// Makes sure that the next restart loses no record of `--once-per`, and closes the client.
async fn finish(locks: Locks, records: RecordSearch) -> Result<ExitCode, CliError> {
    // `LocksBuilder::init` copies only after a change, and merely logs a failure.
    let copied = if records.needs_copy(locks.nodes()).await { locks.copy_periods().await } else { Ok(()) };

    // A ZooKeeper would otherwise keep the session until its timeout.
    locks.shutdown(SHUTDOWN_TIMEOUT).await;

    match copied {
        // Clients start no periods on nodes that cannot list them.
        Ok(()) | Err(PeriodError::CannotList { .. }) => Ok(ExitCode::SUCCESS),
        Err(error) => Err(periods::not_copied(&error)),
    }
}

/// Points out a stored quorum above a majority. Lowering it would lock its clients out.
fn report_larger_quorum(nodes: &[Arc<dyn Node>]) {
    for node in nodes {
        let MemoryStatus::Marked(marker) = node.memory_status() else { continue };

        let quorum = marker.node_set.quorum;
        let Ok(majority) = Quorum::majority(marker.node_set.nodes as usize) else { continue };
        if quorum as usize > majority.size() {
            return output::line(format!(
                "Their clients use a quorum of {quorum}. It is kept only if this command has a \
                 configuration file with quorum = {quorum}."
            ));
        }
    }
}

/// The states in which the command succeeds.
#[derive(PartialEq)]
enum Fleet {
    /// No node shows a lock.
    Idle,
    /// Locks may be held, and no node needs a change.
    InUse,
}

/// Waits while the nodes need a change and show a lock. Fails if the lock outlasts the longest TTL.
async fn await_holders<'a>(
    builder: &LocksBuilder,
    nodes: &'a [Arc<dyn Node>],
    max_ttl: Duration,
    traces: &mut Traces<'a>,
) -> Result<Fleet, CliError> {
    let mut waiting_since: Option<Instant> = None;
    let mut is_last_search = false;

    loop {
        let Some(obstacle) = traces.obstacle() else { return Ok(Fleet::Idle) };
        if are_admitted(builder, nodes).await? {
            return Ok(Fleet::InUse);
        }

        if is_last_search {
            let message = format!(
                "nothing was changed: {obstacle}. `redlock wait` admits new and restarted nodes while \
                 clients run. To change a setting, stop all clients first. A takeover delay or a long step \
                 keeps a lock after its holder has gone: `redlock list` shows for how long. --force continues \
                 anyway, at the risk of a second holder"
            );
            let is_held = traces.held().is_some();
            return Err(if is_held { CliError::Other(message) } else { CliError::Unavailable(message) });
        }

        if waiting_since.is_none() {
            log::info(format_args!("waiting up to {} s: {obstacle}", whole_seconds(max_ttl)));
            waiting_since = Some(Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;

        // The last search begins after the longest TTL, when the validity of a dead holder is over.
        is_last_search = waiting_since.is_some_and(|since| since.elapsed() > max_ttl);
        *traces = Traces::find(builder, nodes).await?;
    }
}

/// Whether every node is admitted, and votes for a client with these settings.
async fn are_admitted(builder: &LocksBuilder, nodes: &[Arc<dyn Node>]) -> Result<bool, CliError> {
    let report = builder.preflight(nodes).await?;
    if !State::of_each(builder, nodes).await?.iter().all(|state| needs_no_change(state.status)) {
        return Ok(false);
    }

    let can_start = report.readiness().start_error.is_none();
    let has_unusable = report.findings().iter().any(|found| found.code() == codes::UNUSABLE);
    Ok(can_start && !has_unusable)
}

/// Whether a node is admitted to a settled node set, or has no restart guard.
fn needs_no_change(status: MemoryStatus) -> bool {
    match status {
        MemoryStatus::Marked(marker) => marker.floor.is_some() && marker.node_set.stage == Stage::Settled,
        status => status == MemoryStatus::Unguarded,
    }
}

/// An error if no node has the restart guard.
fn check_guarded(nodes: &[State]) -> Result<(), CliError> {
    if nodes.iter().any(|node| node.status != MemoryStatus::Unguarded) {
        return Ok(());
    }
    let why = if nodes.iter().all(|node| node.address.starts_with("file://")) {
        "a directory needs no init"
    } else {
        "these nodes have no restart guard (restartGuard = false)"
    };
    Err(CliError::Misconfigured(format!(
        "nothing to initialise: {why}; there is no wait before the first lock"
    )))
}

/// An error unless every node can be reached.
async fn check_reached(nodes: &[Arc<dyn Node>]) -> Result<(), CliError> {
    let mut unreached: Vec<NodeError> = Vec::new();
    for node in nodes.iter().filter(|node| node.memory_status() == MemoryStatus::Unknown || is_ensemble(node))
    {
        unreached.extend(Arc::clone(node).probe().await.err());
    }
    if unreached.is_empty() {
        return Ok(());
    }
    let reasons: Vec<String> = unreached.iter().map(ToString::to_string).collect();
    let why = format!("nothing was changed: init must reach every node: {}", reasons.join("; "));
    if unreached.iter().all(|error| error.kind.is_transient()) {
        let message = format!("{why}. Start the servers, or correct their addresses");
        return Err(CliError::Unavailable(exit::with_hints(message, &unreached)));
    }
    Err(CliError::Misconfigured(exit::with_hints(why, &unreached)))
}
