//! `redlock nodes add`, `remove` and `replace`. Each run goes on until clients must be restarted.

use std::process::ExitCode;
use std::sync::Arc;

use redlock::node::{MemoryStatus, Node};
use redlock::{LocksBuilder, NodeChange, NodeSetChange, Progress};

use super::{confirm, listing};
use crate::duration::whole_seconds;
use crate::exit::{self, CliError};
use crate::output;
use crate::source::Source;

/// Add a server
#[derive(Debug, clap::Args)]
pub(super) struct Add {
    /// The server; without a user and password, those of the first node are used
    #[arg(value_name = "URL")]
    new: String,
    #[command(flatten)]
    options: Options,
}

/// Remove a server, which may be dead
#[derive(Debug, clap::Args)]
pub(super) struct Remove {
    /// The server, as a URL or host:port
    #[arg(value_name = "URL")]
    old: String,
    #[command(flatten)]
    options: Options,
}

/// Replace a server, which may be dead, with another one
#[derive(Debug, clap::Args)]
pub(super) struct Replace {
    /// The server to remove, as a URL or host:port
    #[arg(value_name = "OLD")]
    old: String,
    /// The server to add
    #[arg(value_name = "NEW")]
    new: String,
    #[command(flatten)]
    options: Options,
}

/// The options that all changes share.
#[derive(Debug, clap::Args)]
struct Options {
    #[command(flatten)]
    source: Source,
    /// Confirm the change, and in later runs that all clients have been restarted, instead of being asked
    #[arg(long)]
    yes: bool,
    /// A server that cannot be reached, and never comes back with its data
    #[arg(long, value_name = "HOST:PORT")]
    gone: Vec<String>,
}

/// What a run has achieved.
#[derive(PartialEq, Eq)]
enum Achieved {
    /// Clients must be restarted before the change can go on.
    Opened,
    Finished,
}

impl From<Achieved> for ExitCode {
    fn from(achieved: Achieved) -> Self {
        match achieved {
            Achieved::Opened => exit::TRY_LATER.into(),
            Achieved::Finished => Self::SUCCESS,
        }
    }
}

impl Add {
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        self.options.run(NodeChange::Add(self.new.clone())).await
    }
}

impl Remove {
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        self.options.run(NodeChange::Remove(self.old.clone())).await
    }
}

impl Replace {
    /// Removes the old node, then adds the new one.
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        let builder = self.options.source.builder()?;
        let addition = |builder: LocksBuilder| builder.change_nodes(NodeChange::Add(self.new.clone()));
        // If the list already has the new node, the removal is over.
        if let Ok(change) = addition(builder.clone()).await
            && !change.was_given_the_old_list()
        {
            return Ok(self.options.advance(change).await?.into());
        }
        let removal = builder.change_nodes(NodeChange::Remove(self.old.clone())).await?;
        let addition = addition(removal.after()).await?;
        if !addition.was_given_the_old_list() {
            return Err(CliError::Usage("OLD and NEW are both among the nodes".to_owned()));
        }
        // The addition can only have begun after the removal was finished.
        let is_removed = addition.progress().await.is_ok_and(|progress| progress != Progress::NotBegun);
        if !is_removed && self.options.advance(removal).await? == Achieved::Opened {
            return Ok(Achieved::Opened.into());
        }
        Ok(self.options.advance(addition).await?.into())
    }
}

impl Options {
    async fn run(&self, change: NodeChange) -> Result<ExitCode, CliError> {
        let change = self.source.builder()?.change_nodes(change).await?;
        Ok(self.advance(change).await?.into())
    }

    /// Takes the change as far as possible without a restart of clients.
    async fn advance(&self, mut change: NodeSetChange) -> Result<Achieved, CliError> {
        for gone in &self.gone {
            change = change.without(gone)?;
        }
        let (number, before) = (change.number(), change.number() - 1);
        let progress = change.progress().await?;
        listing::print(change.nodes());
        match progress {
            Progress::NotBegun | Progress::Opening => {
                output::line(format_args!(
                    "Node set {number} will replace node set {before}. Clients keep working meanwhile."
                ));
                confirm(self.yes, "Open the nodes to clients of the new set?", "give --yes to begin")?;
                let takes = change.time_to_open().await?;
                if !takes.is_zero() {
                    output::line(format_args!(
                        "Clients of node set {number} need the new node, which grants nothing at first. Waiting for {} s ...",
                        whole_seconds(takes)
                    ));
                }
                change.open().await?;
                output::line(format_args!(
                    "Opened: clients of node sets {before} and {number} work side by side."
                ));
                // A removed node may be stopped from now on.
                copy_periods(&change).await;
                print_new_configuration(&change);
                Ok(Achieved::Opened)
            }
            Progress::Open | Progress::Closing => {
                if progress == Progress::Open {
                    print_new_configuration(&change);
                    let question = format!("Have all clients been restarted with node set {number}?");
                    let advice =
                        format!("give --yes when all clients have been restarted with node set {number}");
                    confirm(self.yes, &question, &advice)?;
                }
                for node in unreached_removed_nodes(&change) {
                    output::line(format_args!(
                        "{node} cannot be reached: it must never come back with its data."
                    ));
                }
                output::line(format_args!(
                    "Clients of node set {before} are shut out. Waiting for {} s, until their locks have \
                     expired ...",
                    whole_seconds(change.wait())
                ));
                finish(&change).await
            }
            // This updates nodes that were away before.
            Progress::Done => finish(&change).await,
            _ => Err(CliError::Other(
                "the nodes are in a state that this version does not know; upgrade redlock".to_owned(),
            )),
        }
    }
}

async fn finish(change: &NodeSetChange) -> Result<Achieved, CliError> {
    change.finish().await?;
    output::line(format_args!("Node set {} is in force.", change.number()));
    copy_periods(change).await;
    Ok(Achieved::Finished)
}

async fn copy_periods(change: &NodeSetChange) {
    match change.copy_periods().await {
        Ok(0) => {}
        Ok(1) => output::line("Its nodes have the record of 1 job of --once-per."),
        Ok(jobs) => output::line(format_args!("Its nodes have the records of {jobs} jobs of --once-per.")),
        Err(error) => output::line(format_args!(
            "If you use --once-per with any prefix on these nodes, start each job once with node set {}, \
             before you stop or remove a server: a skipped run copies its record. This command could not copy \
             them all: {error}",
            change.number()
        )),
    }
}

/// The node that is removed, if it cannot be told so.
fn unreached_removed_nodes(change: &NodeSetChange) -> impl Iterator<Item = &str> {
    let is_removed = |node: &&Arc<dyn Node>| change.new_nodes().all(|new| new.address() != node.address());
    let removed = change.nodes().iter().filter(is_removed);
    removed.filter(|node| node.standing() == MemoryStatus::Unknown).map(|node| node.address())
}

/// Prints what clients must have in their configuration.
fn print_new_configuration(change: &NodeSetChange) {
    let list: Vec<String> = change.new_nodes().map(|node| format!("    {:?},", node.address())).collect();
    output::line("Restart the clients, one after the other, with this list (user and password as before):");
    output::line(format_args!("  nodeSet = {}", change.number()));
    output::line(format_args!("  nodes = [\n{}\n  ]", list.join("\n")));
    output::line("Then run this command again.");
}
