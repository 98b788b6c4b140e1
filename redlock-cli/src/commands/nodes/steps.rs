//! The numbered steps of a change. Clients are restarted between two steps.

use std::process::ExitCode;
use std::slice;
use std::sync::Arc;

use redlock::node::{MemoryStatus, Node};
use redlock::preflight::Severity;
use redlock::{NodeSetChange, Progress};

use crate::commands::doctor::codes;
use crate::duration::whole_seconds;
use crate::exit::{self, CliError};
use crate::listing;
use crate::output;
use crate::prompt::confirm;

/// The state of an operator's change.
pub(super) struct Position {
    /// The addition or removal that is under way, or comes first.
    pub(super) change: NodeSetChange,
    pub(super) progress: Progress,
    /// The step that opens `change`. The following one finishes it.
    pub(super) opening_step: u8,
    /// The addition of a replacement, which the step that finishes `change` opens.
    pub(super) following: Option<NodeSetChange>,
}

impl Position {
    /// The first step that is not complete, or else the last one.
    fn next_step(&self) -> u8 {
        match self.progress {
            Progress::NotBegun | Progress::Opening => self.opening_step,
            _ => self.opening_step + 1,
        }
    }

    /// Runs this step, or the next one. `yes` answers all questions.
    pub(super) async fn run(self, step: Option<u8>, yes: bool) -> Result<ExitCode, CliError> {
        let next = self.next_step();
        let step = step.unwrap_or(next);
        if step > next {
            return Err(self.too_early(step, next));
        }

        // The first step of a replacement gives up a node, so the new one is checked before that.
        if self.progress == Progress::NotBegun {
            refuse_unfit_server(self.following.as_ref().unwrap_or(&self.change)).await?;
        }

        listing::print(self.change.nodes());
        if step < next { self.repeat(step).await } else { self.advance(yes).await }
    }

    /// The error for a step that must wait for the step `next`.
    fn too_early(&self, step: u8, next: u8) -> CliError {
        let why = match self.progress {
            Progress::Opening => {
                ", because too few of the new set's nodes are reachable and accept its clients"
            }
            _ => "",
        };

        let down = self.change.new_nodes().filter(|node| node.memory_status() == MemoryStatus::Unknown);
        let down = down.map(|node| node.address()).collect::<Vec<_>>().join(", ");
        let repair = if down.is_empty() {
            String::new()
        } else {
            format!("{down} cannot be reached: start each, and ")
        };

        CliError::Usage(format!(
            "nothing was changed: step {step} is too early{why}; {repair}run this command with --step {next}"
        ))
    }

    /// Repeats a step that is complete. Shuts out no client.
    async fn repeat(&self, step: u8) -> Result<ExitCode, CliError> {
        let change = &self.change;
        let next = self.next_step();

        output::line(format_args!("Step {step} is complete."));
        match self.progress {
            Progress::Done if self.following.is_none() => {
                print_in_force(change);
                return Ok(ExitCode::SUCCESS);
            }
            Progress::Open => {
                if step == self.opening_step {
                    // This updates nodes that were away before.
                    change.open().await?;
                    copy_periods(change).await;
                }
                print_new_configuration(change, next);
            }
            _ => output::line(format_args!(
                "Step {next} has begun. Run this command again, with --step {next}."
            )),
        }
        Ok(exit::TRY_LATER.into())
    }

    /// Takes the change as far as possible without a restart of clients.
    async fn advance(&self, yes: bool) -> Result<ExitCode, CliError> {
        let change = &self.change;
        let next = self.next_step();

        let opened = match self.progress {
            Progress::NotBegun | Progress::Opening => {
                open(change, yes).await?;
                // A removed node may be stopped from now on.
                copy_periods(change).await;
                change
            }
            Progress::Open | Progress::Closing | Progress::Done => {
                self.finish(yes).await?;
                let Some(following) = &self.following else { return Ok(ExitCode::SUCCESS) };
                open(following, yes).await?;
                following
            }
            _ => {
                let unknown = "the nodes are in a state that this version does not know; upgrade redlock";
                return Err(CliError::Other(unknown.to_owned()));
            }
        };
        print_new_configuration(opened, next + 1);
        Ok(exit::TRY_LATER.into())
    }

    /// Shuts out the clients of the old set, after the operator has confirmed their restart.
    async fn finish(&self, yes: bool) -> Result<(), CliError> {
        let change = &self.change;
        let number = change.number();

        if self.progress == Progress::Open {
            output::line(
                "A takeover delay or a long step can keep a dead holder's lock for longer than maxExpiration. \
                 This step checks for such locks, except under other prefixes, on memcached, or without +scan. \
                 Let those end first.",
            );
            let hint = format!("--step {} prints its node list", self.opening_step);
            let question = format!("Have all clients been restarted with node set {number} ({hint})?");
            let advice =
                format!("give --yes when all clients have been restarted with node set {number} ({hint})");
            confirm(yes, &question, &advice)?;
        }

        if self.progress != Progress::Done {
            for node in removed_nodes(change).filter(|node| node.memory_status() == MemoryStatus::Unknown) {
                output::line(format_args!(
                    "{} cannot be reached: it must never come back with its data.",
                    node.address()
                ));
            }
            output::line(format_args!(
                "Clients of node set {} are shut out. Waiting for {} s, until their locks have expired ...",
                number - 1,
                whole_seconds(change.wait())
            ));
        }

        // If the change is done, this updates nodes that were away before.
        change.finish().await?;
        print_in_force(change);
        copy_periods(change).await;

        output::line(
            "Permanently stop every client that still has an old node list. If the nodes on that list \
             restart empty, that client can acquire locks that others already hold.",
        );
        for node in removed_nodes(change) {
            output::line(format_args!(
                "Shut {} down permanently. If it restarts empty, it can grant locks to clients that still \
                 have the old list.",
                node.address()
            ));
        }
        Ok(())
    }
}

/// Fails if this change adds a server that would get no vote. Clients would only warn about it.
async fn refuse_unfit_server(change: &NodeSetChange) -> Result<(), CliError> {
    let is_addition = removed_nodes(change).next().is_none();
    if !is_addition || !change.was_given_the_old_list() {
        return Ok(());
    }

    // A node that is not in the given list comes last.
    let Some(new) = change.nodes().last() else { return Ok(()) };
    let report = change.after().preflight(slice::from_ref(new)).await?;
    for finding in report.of(Severity::Error) {
        if [codes::EVICTION, codes::NOT_PERMITTED].contains(&finding.code()) {
            let message = format!("nothing was changed: the new node cannot be used: {finding}");
            return Err(CliError::Misconfigured(message));
        }
    }
    Ok(())
}

/// Lets the clients of the new set work beside those of the old one, after the operator's
/// confirmation.
async fn open(change: &NodeSetChange, yes: bool) -> Result<(), CliError> {
    let number = change.number();
    let before = number - 1;
    let takes = change.time_to_open().await?;

    output::line(format_args!(
        "Node set {number} will replace node set {before}. Clients keep working meanwhile."
    ));
    if let Some(node) = needed_as_gone(change) {
        output::line(format_args!(
            "{node} cannot be reached, and the remaining nodes do not form a majority. Shut it down \
             permanently now, before you continue: if it is only cut off, another change can run on it, and \
             a lock can get two holders."
        ));
    }
    confirm(yes, "Open the nodes to clients of the new set?", "give --yes to begin")?;

    if !takes.is_zero() {
        output::line(format_args!(
            "Clients of node set {number} need the new node, which cannot grant locks yet. Waiting for {} s ...",
            whole_seconds(takes)
        ));
    }
    change.open().await?;
    output::line(format_args!("Opened: clients of node sets {before} and {number} work side by side."));
    Ok(())
}

/// Copies the records of `--once-per` to the new set. A failure only prints advice.
async fn copy_periods(change: &NodeSetChange) {
    match change.copy_periods().await {
        Ok(0) => {}
        Ok(1) => output::line("Its nodes now have the record of 1 --once-per job."),
        Ok(jobs) => output::line(format_args!("Its nodes now have the records of {jobs} --once-per jobs.")),
        Err(error) => output::line(format_args!(
            "Not all --once-per records could be copied: {error}. If you use --once-per with any prefix on \
             these nodes, correct that, and run `redlock wait` with node set {} before you stop or remove a \
             server.",
            change.number()
        )),
    }
}

fn removed_nodes(change: &NodeSetChange) -> impl Iterator<Item = &Arc<dyn Node>> {
    change.nodes().iter().filter(|node| change.new_nodes().all(|new| new.address() != node.address()))
}

/// The removed node, if the plan excludes other changes only because that node is assumed to be
/// gone.
fn needed_as_gone(change: &NodeSetChange) -> Option<&str> {
    let removed = removed_nodes(change).find(|node| node.memory_status() == MemoryStatus::Unknown)?;

    let admitted = change.new_nodes().filter(|node| is_admitted(node.memory_status())).count();
    if admitted > change.nodes().len() / 2 {
        // The other nodes are a majority of the old set by themselves.
        return None;
    }

    Some(removed.address())
}

fn is_admitted(status: MemoryStatus) -> bool {
    matches!(status, MemoryStatus::Marked(marker) if marker.floor.is_some())
}

fn print_in_force(change: &NodeSetChange) {
    output::line(format_args!("Node set {} is in force.", change.number()));
}

/// Prints the configuration that clients need before the step `next`. The list is no TOML on
/// purpose: an address has no scheme, so a pasted list could turn TLS off.
fn print_new_configuration(change: &NodeSetChange, next: u8) {
    output::line("Restart the clients, one after the other, with this number:");
    output::line(format_args!("  nodeSet = {}", change.number()));
    output::line(
        "and with the URLs of these nodes. Keep the scheme (such as rediss://), user and password of each:",
    );
    change.new_nodes().for_each(|node| output::line(format_args!("  {}", node.address())));
    output::line("If a configuration sets `quorum`, remove that key: the new set has its own majority.");
    output::line(format_args!("Then run this command again, with --step {next}."));
}
