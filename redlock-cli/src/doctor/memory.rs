//! Findings about the nodes' memory: which fleet they belong to, and which of them grant no new locks yet.

use std::sync::Arc;

use redlock::node::{MemoryStatus, Node};
use redlock::preflight::{Finding, FindingKind, Severity};

use crate::nodes::listing;

/// A finding for each node that has a marker of its memory, or should have one.
pub(super) fn findings(nodes: &[Arc<dyn Node>]) -> Vec<Finding> {
    let has_markers = nodes.iter().any(|node| was_used(node.standing()));
    let finding = |node: &Arc<dyn Node>| {
        let (severity, advice) = judge(node.standing(), has_markers)?;
        let what = listing::describe(node.standing(), node.clock());
        let advice = advice.map(str::to_owned);
        Some(Finding::new(Some(node.address().into()), FindingKind::Other { severity, what, advice }))
    };
    nodes.iter().filter_map(finding).collect()
}

fn was_used(memory: MemoryStatus) -> bool {
    matches!(memory, MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_)))
}

fn judge(memory: MemoryStatus, has_markers: bool) -> Option<(Severity, Option<&'static str>)> {
    const WAIT: &str = "keep the other nodes up until `redlock wait` ends, and find out whether this one \
         was restarted, flushed or promoted";
    Some(match memory {
        MemoryStatus::Marked(marker) if marker.floor.is_some() => (Severity::Good, None),
        MemoryStatus::Unmarked(None) if !has_markers => (
            Severity::Note,
            Some("run `redlock wait`, or the first client waits for maxExpiration (30 s by default)"),
        ),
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
    fn data_loss_warns_but_a_new_fleet_does_not() {
        let config = NodeSetConfig::new(1, 0, 3, 2, Duration::from_secs(30));
        let marked = |floor| MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 0, floor));
        let severity = |memory, has_markers| judge(memory, has_markers).map(|(severity, _)| severity);
        assert_eq!(severity(marked(Some(1)), true), Some(Severity::Good));
        assert_eq!(severity(marked(None), true), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(Some(config)), true), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), true), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), false), Some(Severity::Note));
        assert_eq!(severity(MemoryStatus::Unguarded, true), None);
        assert_eq!(severity(MemoryStatus::Unknown, true), None);
    }
}
