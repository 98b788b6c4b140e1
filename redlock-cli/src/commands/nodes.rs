//! `redlock nodes`: changes which servers are the nodes while locks are held.

mod abandon;
mod change;
mod replacement;
mod server;
mod status;
mod steps;

use std::process::ExitCode;

use clap::Subcommand;
use redlock::{BuildError, NodeSetError};

use crate::exit::{self, CliError};

/// Add, remove or replace nodes while locks are held
///
/// Each change adds or removes one node, and gives the list of nodes a new number (nodeSet). The
/// clients have both in their configuration. A change has two steps:
///
/// 1. Run the command with --step 1. From now on, the nodes accept clients with either the old list
///    or the new one. Restart the clients, one at a time, with the list and number that the command
///    prints.
///
/// 2. Run the same command with --step 2. Now the nodes refuse clients that still have the old
///    list.
///
/// A replacement is two changes, and has three steps. An interrupted step can be repeated, since
/// its state is stored on the nodes. Without --step, each run takes the next step.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Pass the configuration that the clients had before the change, or have now: --config, --nodes with --node-set, REDLOCK_CONFIG, or \
REDLOCK_NODES with REDLOCK_NODE_SET. Never edit the list of running clients without this command. Clients with different lists \
can hold the same lock.

The command must reach every node of the old list once, so that it refuses old clients. If a node will never come back with its data, \
declare it with --gone. For the node that is removed, this is assumed. Never start such a node again with its old data.

The nodes store the plan of a change, and refuse any other change until it is finished. If a step was interrupted before it \
opened a node, --abandon deletes the plan.

Example of replacing a dead server:
  redlock nodes replace redis://10.0.0.3 redis://10.0.0.6 --config old.toml --step 1   (exits with 75)
      restart the clients with the list and number that it prints
  redlock nodes replace redis://10.0.0.3 redis://10.0.0.6 --config old.toml --step 2   (exits with 75)
      restart the clients with the next list and number
  redlock nodes replace redis://10.0.0.3 redis://10.0.0.6 --config old.toml --step 3   (exits with 0: done)

Exit codes: 0 done, 75 restart the clients, then run the command again, 1 not confirmed, 64 usage (also: no terminal and no \
--yes, or a step that is too early), 69 too few nodes reached, or a dead holder's lock must end first, 78 the configuration is wrong or missing")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the active node list and the progress of any change
    Status(status::Args),
    /// Add a server
    Add(change::Add),
    /// Remove a server, which may be dead
    Remove(change::Remove),
    /// Replace a server, which may be dead, with another one
    Replace(change::Replace),
}

/// Runs one of its subcommands.
pub(crate) fn run(args: Args) -> ExitCode {
    exit::block_on(async move {
        match args.action {
            Action::Status(args) => args.run().await,
            Action::Add(args) => args.run().await,
            Action::Remove(args) => args.run().await,
            Action::Replace(args) => args.run().await,
        }
    })
}

impl From<NodeSetError> for CliError {
    fn from(error: NodeSetError) -> Self {
        match error {
            NodeSetError::Build(error) => BuildError::into(error),
            NodeSetError::StillServing { .. } | NodeSetError::LongLock { .. } => {
                Self::Unavailable(error.to_string())
            }
            NodeSetError::TooFew { ref nodes, .. } => {
                Self::Unavailable(exit::with_hints(error.to_string(), nodes))
            }
            error => Self::Misconfigured(error.to_string()),
        }
    }
}
