//! `redlock nodes status`: which node set is in force.

use std::process::ExitCode;
use std::sync::Arc;

use redlock::Obstacle;
use redlock::node::{MemoryStatus, Node, NodeSetConfig, Stage};

use crate::commands::doctor::codes;
use crate::exit::CliError;
use crate::listing;
use crate::output;
use crate::readiness::is_foreign;
use crate::source::Source;

/// The findings that concern a change of the node set.
const SHOWN_FINDINGS: [&str; 3] = [codes::NODE_SET_CONFLICT, codes::PENDING_CHANGE, codes::NO_RESTART_GUARD];

/// Show the active node list and the progress of any change
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    source: Source,
}

impl Args {
    pub(super) async fn run(&self) -> Result<ExitCode, CliError> {
        let builder = self.source.builder()?;
        let nodes = builder.look().await?;
        listing::print(&nodes);
        let configs = nodes.iter().filter_map(|node| match node.memory_status() {
            MemoryStatus::Marked(marker) => Some(marker.node_set),
            _ => None,
        });
        let configs: Vec<NodeSetConfig> = configs.collect();

        // A minority may have missed the latest change.
        let reached = nodes.iter().filter(|node| node.memory_status() != MemoryStatus::Unknown).count();
        if reached <= nodes.len() / 2 {
            let s = if nodes.len() == 1 { "" } else { "s" };
            let why =
                format!("the current node set is unknown: {reached} of {} node{s} reached", nodes.len());
            return Err(CliError::Unavailable(why));
        }
        output::line(summary(&configs, nodes.len()));

        let report = builder.preflight(&nodes).await?;
        for finding in report.findings().iter() {
            if SHOWN_FINDINGS.contains(&finding.code()) {
                let advice = finding.advice().unwrap_or_default();
                output::line(format_args!("{}: {}; {advice}", finding.severity(), finding.text()));
            }
        }

        // These errors name the addresses of the right list.
        let obstacles = report.readiness().obstacles;
        let foreign: Vec<_> = obstacles.iter().filter(|obstacle| is_foreign(obstacle)).collect();
        for obstacle in &foreign {
            output::line(describe(obstacle, &foreign, &nodes));
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Explains one of the `foreign` obstacles. Each advises the node set in its own node's marker, so
/// that advice is left out if another one names a later set of the same fleet.
fn describe(obstacle: &Obstacle, foreign: &[&Obstacle], nodes: &[Arc<dyn Node>]) -> String {
    let advice = format!("This configuration cannot use {obstacle}");
    let Some(own) = stored_set(nodes, obstacle) else { return advice };

    let sets = foreign.iter().filter_map(|other| stored_set(nodes, other));
    let latest = sets.filter(|set| set.fleet == own.fleet).map(|set| set.epoch).fold(own.epoch, u64::max);
    if latest == own.epoch {
        return advice;
    }

    format!(
        "{} has stayed at node set {}. If node set {latest} is in force and does not list it, shut it down \
         permanently.",
        obstacle.node, own.epoch
    )
}

/// The node set in the marker of this obstacle's node.
fn stored_set(nodes: &[Arc<dyn Node>], obstacle: &Obstacle) -> Option<NodeSetConfig> {
    let node = nodes.iter().find(|node| node.address() == &*obstacle.node)?;
    let MemoryStatus::Marked(marker) = node.memory_status() else { return None };
    Some(marker.node_set)
}

/// Describes the latest state that any marker has. `listed` is the number of configured nodes.
fn summary(configs: &[NodeSetConfig], listed: usize) -> String {
    let Some(latest) = configs.iter().max_by_key(|config| (config.epoch, rank(config.stage))) else {
        return "No node set is stored: these nodes are new, were restarted, or have no restart guard."
            .to_owned();
    };
    let NodeSetConfig { epoch, nodes, quorum, stage, .. } = *latest;
    let s = if nodes == 1 { "" } else { "s" };
    let alike = configs.iter().filter(|config| **config == *latest).count();
    let before = epoch.saturating_sub(1);

    match stage {
        // An added node may be open too, without being listed.
        Stage::Open { .. } if alike + (nodes as usize).saturating_sub(listed) < quorum as usize => format!(
            "Node set {epoch} ({nodes} node{s}) is being rolled out, but only {alike} of the listed nodes \
             confirmed that, and its clients need {quorum}. Bring missing nodes back, and run the command \
             that began the change again."
        ),
        Stage::Open { .. } => format!(
            "Node set {epoch} ({nodes} node{s}) is being rolled out: clients of node sets {before} and \
             {epoch} work. Restart all clients with node set {epoch}; then run the command that began the \
             change again."
        ),
        Stage::Settled if alike < quorum as usize && configs.len() == alike => format!(
            "Node set {epoch} ({nodes} node{s}) is the latest one found, but only {alike} of its nodes can confirm it."
        ),
        // Without a quorum the new set is not in force yet.
        _ if alike < quorum as usize || stage == Stage::Closed => format!(
            "Clients of node set {before} are being shut out: run the command that began the change to node \
             set {epoch} ({nodes} node{s}) again, and let it finish."
        ),
        _ => format!("Node set {epoch} ({nodes} node{s}) is in force: clients have nodeSet = {epoch}."),
    }
}

/// The order in which a change passes its stages.
fn rank(stage: Stage) -> u8 {
    match stage {
        Stage::Open { .. } => 0,
        Stage::Closed => 1,
        Stage::Settled => 2,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn summary_names_the_set_and_the_next_step() {
        let four = NodeSetConfig::new(1, 1, 4, 3, Duration::from_secs(30));
        let five = NodeSetConfig::new(1, 0, 5, 3, Duration::from_secs(30));
        let open = four.at(Stage::Open { nodes: 5, quorum: 3 });
        for (configs, expected) in [
            (&[][..], "No node set"),
            (&[five; 2], "only 2 of its nodes can confirm it"),
            (&[five; 5], "Node set 0 (5 nodes) is in force"),
            (&[five, open, open, open, open], "clients of node sets 0 and 1 work"),
            (&[five, open, open], "its clients need 3"),
            (&[five, four.at(Stage::Closed), four.at(Stage::Closed)], "node set 0 are being shut out"),
            (&[four.at(Stage::Closed), four.at(Stage::Closed), four], "node set 0 are being shut out"),
            (&[four; 3], "Node set 1 (4 nodes) is in force"),
        ] {
            assert!(summary(configs, 5).contains(expected), "{}", summary(configs, 5));
        }
    }
}
