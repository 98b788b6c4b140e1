//! `redlock init`: lets new nodes grant locks at once. The operator confirms that nobody holds a lock.

mod traces;

use std::process::ExitCode;
use std::sync::Arc;

use redlock::node::{Durability, MemoryStatus, Node, NodeError};

use crate::exit::{self, CliError};
use crate::nodes::{confirm, listing};
use crate::output;
use crate::source::Source;

/// Let new nodes grant locks at once: you confirm that nobody holds one
///
/// A restarted or flushed node may have forgotten locks. So it grants nothing until the longest TTL (maxExpiration) has passed. New servers
/// wait too, once. This command ends the wait. Use it on new servers, or while all clients are stopped. It is also the way to change
/// maxExpiration or the list of nodes while all clients are stopped.
///
/// If somebody does hold a lock, a second client can get it. The command shows the markers, locks and holders that it finds, but it
/// cannot see locks of other prefixes, or those that restarted nodes have forgotten. So do not use it to shorten an outage while clients run.
///
/// Nodes that are already admitted with the same settings stay unchanged, so the command can be repeated.
/// Unless a maxExpiration is given, it keeps a stored one above 30 s. Directories, etcd and ZooKeeper need no init.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --nodes and --config, the nodes come from REDLOCK_CONFIG or REDLOCK_NODES. Other users of this machine can read the \
command line, so give passwords in a file or in the environment.

Examples:
  redlock init --nodes redis://10.0.0.1,redis://10.0.0.2,redis://10.0.0.3
  redlock init --config etc/etc.toml --yes

Exit codes: 0 all nodes are admitted, 1 not confirmed, 64 usage (also: no terminal and no --yes), 69 not every node \
reached, 78 the configuration is wrong or missing")]
pub(crate) struct Args {
    #[command(flatten)]
    source: Source,
    /// Confirm that no client holds a lock, instead of being asked
    #[arg(long)]
    yes: bool,
}

/// Shows the nodes, asks, and admits them.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(args.run())
}

impl Args {
    async fn run(&self) -> Result<ExitCode, CliError> {
        let builder = self.source.builder()?;
        let nodes = builder.look().await?;
        check_guarded(&nodes)?;
        check_reached(&nodes).await?;
        output::line("To be admitted at once, as one fleet:");
        listing::print(&nodes);
        traces::report(&builder, &nodes).await?;
        let refused = "give --yes if no client holds a lock on these nodes";
        confirm(self.yes, "No client holds a lock on these nodes?", refused)?;
        drop(nodes);
        let locks = builder.init().await?;
        output::line("Admitted:");
        listing::print(locks.nodes());
        Ok(ExitCode::SUCCESS)
    }
}

/// An error if no node keeps a marker of its memory.
fn check_guarded(nodes: &[Arc<dyn Node>]) -> Result<(), CliError> {
    if nodes.iter().any(|node| node.standing() != MemoryStatus::Unguarded) {
        return Ok(());
    }
    let why = if nodes.iter().all(|node| node.address().starts_with("file://")) {
        "a directory needs no init"
    } else if nodes.iter().all(|node| node.abilities().durability == Durability::Durable) {
        "etcd and ZooKeeper keep their locks over a restart, and need no init"
    } else {
        "these nodes have no restart guard (restartGuard = false, a Redis Cluster, or a sharded memcached)"
    };
    Err(CliError::Misconfigured(format!(
        "nothing to initialise: {why}; there is no wait before the first lock"
    )))
}

/// An error unless every node can be reached.
async fn check_reached(nodes: &[Arc<dyn Node>]) -> Result<(), CliError> {
    let mut unreached: Vec<NodeError> = Vec::new();
    for node in nodes.iter().filter(|node| node.standing() == MemoryStatus::Unknown) {
        unreached.extend(Arc::clone(node).probe().await.err());
    }
    if unreached.is_empty() {
        return Ok(());
    }
    let reasons: Vec<String> = unreached.iter().map(ToString::to_string).collect();
    let why = format!("nothing was changed: init needs every node: {}", reasons.join("; "));
    match unreached.iter().all(|error| error.kind.is_transient()) {
        true => Err(CliError::Unavailable(format!("{why}. Start the servers, or correct their addresses"))),
        false => Err(CliError::Misconfigured(why)),
    }
}
