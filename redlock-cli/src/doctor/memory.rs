//! Findings about the nodes' memory: which fleet they belong to, and which of them grant no new locks yet.

use std::sync::Arc;

use redlock::node::{MemoryStatus, Node};
use redlock::preflight::{Finding, FindingKind, Severity};

use crate::nodes::listing;

/// A finding for each node that has a marker of its memory, or should have one.
pub(super) fn findings(nodes: &[Arc<dyn Node>]) -> Vec<Finding> {
    // Nodes that do not answer may be new, too.
    let all_are_new = !nodes.iter().any(|node| was_used(node.standing()));
    let finding = |node: &Arc<dyn Node>| {
        let (severity, advice) = judge(node.standing(), all_are_new)?;
        let what = listing::describe(node.standing(), node.clock());
        let advice = advice.map(str::to_owned);
        Some(Finding::new(Some(node.address().into()), FindingKind::Other { severity, what, advice }))
    };
    nodes.iter().filter_map(finding).collect()
}

fn was_used(memory: MemoryStatus) -> bool {
    matches!(memory, MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_)))
}

fn judge(memory: MemoryStatus, all_are_new: bool) -> Option<(Severity, Option<&'static str>)> {
    const WAIT: &str = "keep the other nodes up until the quarantine ends, and find out why this one lost \
         its data";
    Some(match memory {
        MemoryStatus::Marked(marker) if marker.floor.is_some() => (Severity::Good, None),
        MemoryStatus::Unmarked(None) if all_are_new => {
            let advice = "run `redlock init`, or the first client waits for maxExpiration (30 s by default)";
            (Severity::Note, Some(advice))
        }
        MemoryStatus::Marked(_) | MemoryStatus::Unmarked(_) => (Severity::Warning, Some(WAIT)),
        // The node keeps no marker, or another finding says what is wrong with it.
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use redlock::node::{Incarnation, Marker, NodeSetConfig};

    use super::*;

    #[test]
    fn a_node_that_forgot_is_a_warning_and_a_new_fleet_is_not() {
        let charter = NodeSetConfig::new(1, 0, 3, 2, Duration::from_secs(30));
        let marked = |floor| MemoryStatus::Marked(Marker::new(Incarnation::new(1), charter, 0, floor));
        let severity = |memory, all| judge(memory, all).map(|(severity, _)| severity);
        assert_eq!(severity(marked(Some(1)), false), Some(Severity::Good));
        assert_eq!(severity(marked(None), false), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(Some(charter)), false), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), false), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), true), Some(Severity::Note));
        assert_eq!(severity(MemoryStatus::Unguarded, false), None);
        assert_eq!(severity(MemoryStatus::Unknown, false), None);
    }
}
