//! Plans `init`, so that it can be repeated and run by several clients at once.

use super::{admitted, most_frequent};
use crate::id::{MemoryStatus, NodeSetConfig};

/// The next step of `init`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum InitStep {
    /// All nodes are admitted in one fleet with the wanted settings.
    Done,
    /// Create a fleet on this node alone. Of several clients only the first succeeds.
    Create(usize),
    /// Admit these nodes to a fleet that exists.
    Admit(Vec<usize>, NodeSetConfig),
}

/// `nodes` has the index and state of every node, in an order that is the same for all clients.
pub(crate) fn init_step(wanted: NodeSetConfig, nodes: &[(usize, MemoryStatus)]) -> InitStep {
    let guarded = || nodes.iter().copied().filter(|&(_, standing)| standing != MemoryStatus::Unguarded);
    let fitting: Vec<_> = guarded()
        .filter_map(|(_, standing)| admitted(standing))
        .filter(|theirs| theirs.has_settings_of(&wanted))
        .collect();
    let Some(fleet) = most_frequent(&fitting) else {
        return guarded().next().map_or(InitStep::Done, |(node, _)| InitStep::Create(node));
    };
    let charter = NodeSetConfig { fleet, ..wanted };
    let missing: Vec<_> = guarded()
        .filter(|&(_, standing)| admitted(standing) != Some(charter))
        .map(|(node, _)| node)
        .collect();
    if missing.is_empty() { InitStep::Done } else { InitStep::Admit(missing, charter) }
}
