//! `redlock wait`: waits until every node can grant.

mod progress;
mod state;
mod watcher;

use std::process::ExitCode;
use std::time::Duration;

use redlock::node::NodeErrorKind;
use redlock::{ListError, LockName, Locks, PeriodError};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use crate::duration::{self, millis, readable};
use crate::exit::{self, CliError};
use crate::hints;
use crate::log;
use crate::output;
use crate::periods;
use crate::permits::readable_name;
use crate::source::Source;
use progress::ProgressDisplay;
use state::{FleetState, NodeState};
use watcher::Watcher;

/// The pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest pause between two searches for long locks, each of which scans all keys.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// The part of the default timeout in which servers can start.
const TIME_TO_START: Duration = Duration::from_secs(60);

/// Wait until every node can grant locks, for example between two restarts
///
/// A node can grant locks if it replies, is a member of the node set, and is not in quarantine.
/// Each configured member of an etcd or ZooKeeper ensemble must be serving too. The command acts as
/// a client: it starts the quarantine of a new or restarted node, and admits the node afterwards.
/// It never shortens a quarantine or takes a lock, and you can interrupt it at any time.
///
/// At the end it copies the records of --once-per to each node that lacks them, and removes the
/// keys of releases that a node has missed. It also waits while one more restart could free a lock
/// that outlasts maxExpiration, as with a long --takeover-delay. It cannot find such keys and locks
/// on memcached; `redlock revoke --force` removes the keys there.
///
/// If two host names resolve to the same server, the command waits up to a minute for that to
/// change, because one may be stale after a restart.
///
/// On a terminal, progress is shown live. Otherwise a line is written to stderr whenever a node's
/// state changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes and --config, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. Use the clients' configuration, especially their maxExpiration and trustAof.

Examples:
  redlock wait --config etc/etc.toml
  redlock wait --timeout 10m
  redlock wait --timeout 0 --json

Exit codes: 0 every node can grant, 64 usage, 69 a node cannot grant after the timeout, or another restart is not safe yet, \
78 the configuration is wrong or missing, or a node cannot be used until a setting is changed")]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,
    /// Give up after this time: 90s, 10m; a plain number is seconds, and 0 checks once
    /// [default: twice maxExpiration, plus a minute]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
    /// Print one JSON object at the end, which `redlock man wait` describes
    #[arg(long)]
    json: bool,
}

/// Waits, and prints the result.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(async {
        tokio::select! {
            code = Box::pin(args.run()) => code,
            error = interrupted() => Err(error),
        }
    })
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let started = Instant::now();
        let mut watcher = Watcher::new(self.source.builder()?, self.source.reads_max_ttl());
        let (fleet, limit) = self.poll(&mut watcher, started).await?;
        let error = match failure(&fleet, limit) {
            Some(error) => Some(error),
            None => prepare_restart(&watcher, started, limit).await.err(),
        };
        let waited = started.elapsed();
        watcher.close().await;

        if self.json {
            output::line(format_args!("{:#}", to_json(&fleet, waited, limit, error.as_ref())));
        } else if error.is_none() {
            output::line(format_args!(
                "Every node can grant: {}, after {}.",
                fleet.count(),
                readable(waited)
            ));
        }
        error.map_or(Ok(ExitCode::SUCCESS), Err)
    }

    /// Checks the nodes until all can grant, waiting cannot help, or the time is up. Returns their
    /// state and the timeout.
    async fn poll(
        &self,
        watcher: &mut Watcher,
        started: Instant,
    ) -> Result<(FleetState, Duration), CliError> {
        let mut progress = ProgressDisplay::new();
        // The first check is never cut short, so that every node has a reason.
        let mut fleet = watcher.check().await?;

        loop {
            // A node that comes back may bring another maxExpiration.
            let default_limit = watcher.max_ttl().saturating_mul(2).saturating_add(TIME_TO_START);
            let limit = self.timeout.unwrap_or(default_limit);

            progress.warn(&fleet.warnings);
            let left = limit.saturating_sub(started.elapsed());
            if fleet.is_ready() || fleet.refusal.is_some() || left.is_zero() {
                return Ok((fleet, limit));
            }

            progress.show(&fleet, started.elapsed(), limit);
            let next = async {
                sleep(POLL_INTERVAL).await;
                watcher.check().await
            };
            match timeout(left, next).await {
                Ok(next) => fleet = next?,
                Err(_) => return Ok((fleet, limit)),
            }
        }
    }
}

/// Makes sure that the next restart loses neither a record of `--once-per` nor a long lock.
async fn prepare_restart(watcher: &Watcher, started: Instant, limit: Duration) -> Result<(), CliError> {
    let Some(client) = watcher.client() else { return Ok(()) };

    // Copy the records, because the client that has admitted a node may have exited before it
    // could. The search scans all keys too, so both share their round trips.
    let (copied, found) = tokio::join!(client.copy_periods(), client.lock_without_spare_node());
    match copied {
        Ok(()) => {}
        // Clients with the same configuration start no periods, but those of another user may.
        Err(PeriodError::CannotList { nodes, .. }) => {
            if nodes.iter().any(|node| node.kind == NodeErrorKind::Denied) {
                log::warn(
                    "no --once-per records were copied; if any client has such jobs, or locks that outlast \
                     maxExpiration, grant this user +scan",
                );
            }

            // The search is incomplete anyway, so wait only for a lock that it has found.
            if found.is_err() {
                return Ok(());
            }
        }
        Err(error) => return Err(periods::not_copied(&error)),
    }

    await_long_locks(client, found, started, limit).await
}

/// Waits until each lock that outlasts a quarantine has a node to spare. `found` is the result of the
/// first search.
async fn await_long_locks(
    client: &Locks,
    mut found: Result<Option<(LockName, Duration)>, ListError>,
    started: Instant,
    limit: Duration,
) -> Result<(), CliError> {
    let mut has_reported = false;
    loop {
        let obstacle = match found {
            Ok(None) => return Ok(()),
            Ok(Some((name, time))) => format!(
                "only some nodes have the lock {}, so another restart within {} could free it early or block \
                 it (`redlock status` shows its holder; if a node's clock was set back, empty that node)",
                readable_name(&name),
                readable(time)
            ),
            Err(error) => format!("another restart could free a lock early, because {error}"),
        };

        let left = limit.saturating_sub(started.elapsed());
        if left.is_zero() {
            return Err(CliError::Unavailable(format!(
                "every node can grant, but {obstacle}. Do not restart another node yet: run this command \
                 again with a longer --timeout"
            )));
        }

        if !has_reported {
            log::info(format_args!("waiting: {obstacle}"));
            has_reported = true;
        }
        sleep(left.min(SEARCH_INTERVAL)).await;
        found = client.lock_without_spare_node().await;
    }
}

fn failure(fleet: &FleetState, limit: Duration) -> Option<CliError> {
    if let Some(refusal) = &fleet.refusal {
        return Some(CliError::Misconfigured(format!("waiting does not help: {refusal}")));
    }
    if fleet.is_ready() {
        return None;
    }

    if let Some(finding) = &fleet.same_server {
        return Some(CliError::Misconfigured(format!("after {}, {finding}", readable(limit))));
    }

    let reasons: Vec<&str> = fleet.nodes.iter().filter_map(|node| node.why.as_deref()).collect();
    let message =
        format!("{} nodes can grant after {}: {}", fleet.count(), readable(limit), reasons.join("; "));
    Some(CliError::Unavailable(hints::append(message, fleet.advised_keys.clone())))
}

fn to_json(fleet: &FleetState, waited: Duration, limit: Duration, error: Option<&CliError>) -> Value {
    let node = |node: &NodeState| {
        json!({
            "address": &*node.address,
            "ready": node.is_ready(),
            "state": node.phase.name(),
            "quarantined_for_ms": node.quarantined_for.map(millis),
            "why": node.why,
        })
    };
    json!({
        "ok": error.is_none(),
        "waited_ms": millis(waited),
        "timeout_ms": millis(limit),
        "error": error.map(CliError::message),
        "nodes": fleet.nodes.iter().map(node).collect::<Vec<_>>(),
    })
}

/// Completes on SIGINT or SIGTERM in the first process of a container, which ignores signals
/// without a handler. Any other process must die of the signal: only then does a shell leave its
/// loop of restarts.
async fn interrupted() -> CliError {
    if std::process::id() != 1 {
        return std::future::pending().await;
    }

    tokio::select! {
        error = interrupted_by(SignalKind::interrupt()) => error,
        error = interrupted_by(SignalKind::terminate()) => error,
    }
}

async fn interrupted_by(kind: SignalKind) -> CliError {
    let Ok(mut signals) = signal(kind) else { return std::future::pending().await };

    signals.recv().await;
    CliError::Interrupted(exit::signal_code(kind.as_raw_value()))
}
