//! Findings about the nodes' memory: which fleet they belong to, and which of them grant no new locks yet.

use std::sync::Arc;

use redlock::node::{MemoryStatus, Node};
use redlock::preflight::{Finding, FindingKind, Severity};

use crate::nodes::listing;

/// The evidence of earlier use, for all nodes together.
#[derive(Clone, Copy)]
enum Fleet {
    /// A quorum replies, and stores nothing.
    New,
    /// No node that replies has a marker, but silent nodes may have one, or locks or periods are stored.
    Unmarked,
    /// A node has a marker, or had one.
    Marked,
}

/// A finding for each node that has a marker of its memory, or should have one. `is_new` is the library's judgement.
pub(super) fn findings(nodes: &[Arc<dyn Node>], is_new: bool) -> Vec<Finding> {
    let fleet = match nodes.iter().any(|node| was_used(node.standing())) {
        true => Fleet::Marked,
        false if is_new => Fleet::New,
        false => Fleet::Unmarked,
    };
    let finding = |node: &Arc<dyn Node>| {
        let (severity, advice) = judge(node.standing(), fleet)?;
        let what = listing::describe(node.standing(), node.clock());
        let advice = advice.map(str::to_owned);
        Some(Finding::new(Some(node.address().into()), FindingKind::Other { severity, what, advice }))
    };
    nodes.iter().filter_map(finding).collect()
}

fn was_used(memory: MemoryStatus) -> bool {
    matches!(memory, MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_)))
}

fn judge(memory: MemoryStatus, fleet: Fleet) -> Option<(Severity, Option<&'static str>)> {
    const WAIT: &str = "keep the other nodes up until `redlock wait` ends, and find out why this one lost \
         its data";
    Some(match memory {
        MemoryStatus::Marked(marker) if marker.floor.is_some() => (Severity::Good, None),
        MemoryStatus::Unmarked(None) if matches!(fleet, Fleet::New) => {
            let advice = "run `redlock init`, or the first client waits for maxExpiration (30 s by default)";
            (Severity::Note, Some(advice))
        }
        MemoryStatus::Unmarked(None) if matches!(fleet, Fleet::Unmarked) => (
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
    fn a_node_that_forgot_is_a_warning_and_a_new_fleet_is_not() {
        let config = NodeSetConfig::new(1, 0, 3, 2, Duration::from_secs(30));
        let marked = |floor| MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 0, floor));
        let severity = |memory, fleet| judge(memory, fleet).map(|(severity, _)| severity);
        assert_eq!(severity(marked(Some(1)), Fleet::Marked), Some(Severity::Good));
        assert_eq!(severity(marked(None), Fleet::Marked), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(Some(config)), Fleet::Marked), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), Fleet::Marked), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), Fleet::New), Some(Severity::Note));
        assert_eq!(severity(MemoryStatus::Unguarded, Fleet::Marked), None);
        assert_eq!(severity(MemoryStatus::Unknown, Fleet::Marked), None);
    }
}
