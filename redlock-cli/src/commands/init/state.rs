//! The state of each node's restart guard, whether it rests on a marker or on an ensemble's id.

use std::sync::Arc;

use redlock::node::{MemoryStatus, Node};
use redlock::{LocksBuilder, NodeState};

use crate::duration::whole_seconds;
use crate::exit::CliError;
use crate::listing::{self, is_ensemble};
use crate::output;

pub(super) struct State {
    pub(super) address: String,
    pub(super) status: MemoryStatus,
    /// Whether the node shows that clients have used it.
    pub(super) was_used: bool,
    description: String,
}

impl State {
    pub(super) async fn of_each(
        builder: &LocksBuilder,
        nodes: &[Arc<dyn Node>],
    ) -> Result<Vec<Self>, CliError> {
        let mut states: Vec<_> = nodes.iter().map(Self::of_marker).collect();
        if !nodes.iter().any(is_ensemble) {
            return Ok(states);
        }

        // An ensemble keeps no marker, so only a view shows its restart guard.
        for (index, viewed) in builder.view(&[]).await?.nodes.into_iter().enumerate() {
            if is_ensemble(&nodes[index]) {
                states[index] = Self::of_ensemble(&viewed);
            }
        }
        Ok(states)
    }

    fn of_marker(node: &Arc<dyn Node>) -> Self {
        let status = node.memory_status();
        Self {
            address: node.address().to_owned(),
            status,
            was_used: listing::has_markers(std::slice::from_ref(node)),
            description: listing::describe(status, node.clock()),
        }
    }

    fn of_ensemble(node: &NodeState) -> Self {
        let status = if node.identity.is_ok() { node.memory_status } else { MemoryStatus::Unknown };
        let description = match (node.quarantined_for, status) {
            (Some(left), _) => format!("quarantined for another {} s", whole_seconds(left)),
            (None, MemoryStatus::Marked(_)) => "admitted".to_owned(),
            (None, status) => listing::describe(status, None),
        };

        let was_used = node.identity.as_ref().is_ok_and(|identity| identity.ceiling > Some(0));
        Self { address: node.address.to_string(), status, was_used, description }
    }
}

/// Prints a line for each node.
pub(super) fn print(states: &[State]) {
    let width = states.iter().map(|state| state.address.len()).max().unwrap_or(0);
    for State { address, description, .. } in states {
        output::line(format_args!("  {address:width$}  {description}"));
    }
}
