//! Findings about the nodes' markers: which fleet they belong to, and which of them grant no new
//! locks yet.

use std::sync::Arc;

use redlock::node::{MemoryStatus, Node, Stage};
use redlock::preflight::{Finding, Severity};
use redlock::{ObstacleKind, Readiness};

use super::codes;
use crate::duration::whole_seconds;
use crate::listing;

const FIRST_WAIT: &str =
    "run `redlock wait`, or the first client will wait for maxExpiration (30 s by default)";

/// A finding for each node that has a marker, or should have one. `is_brief` leaves out the details
/// of normal states.
pub(super) fn findings(nodes: &[Arc<dyn Node>], is_brief: bool) -> Vec<Finding> {
    let has_markers = listing::has_markers(nodes);
    nodes.iter().filter_map(|node| finding(node.as_ref(), has_markers, is_brief)).collect()
}

/// A finding for each node that is new or in quarantine, but keeps no marker, as on etcd and
/// ZooKeeper.
pub(super) fn findings_without_marker(nodes: &[Arc<dyn Node>], readiness: &Readiness) -> Vec<Finding> {
    let mut findings = Vec::new();
    for node in nodes.iter().filter(|node| node.memory_status() == MemoryStatus::Unguarded) {
        let Some(obstacle) = readiness.obstacles.iter().find(|one| *one.node == *node.address()) else {
            continue;
        };

        let (code, severity, what) = match obstacle.kind {
            ObstacleKind::Unmarked { .. } if readiness.is_new() => {
                (codes::NEW_NODE, Severity::Note, "is new, and grants no locks yet".to_owned())
            }
            ObstacleKind::Unmarked { .. } => {
                let what = "has no id for the restart guard, so it may have lost its data";
                (codes::QUARANTINE, Severity::Warning, what.to_owned())
            }
            ObstacleKind::Quarantined { left, .. } => {
                let what = format!(
                    "is new or has lost its data, and is quarantined for up to {} s",
                    whole_seconds(left)
                );
                (codes::QUARANTINE, Severity::Warning, what)
            }
            _ => continue,
        };
        findings.push(codes::finding(code, severity, Some(node.address()), what, Some(FIRST_WAIT)));
    }
    findings
}

fn finding(node: &dyn Node, has_markers: bool, is_brief: bool) -> Option<Finding> {
    let (code, severity, advice) = judge(node.memory_status(), has_markers)?;
    let what = match brief(node.memory_status(), has_markers) {
        Some(text) if is_brief => text.to_owned(),
        _ => listing::describe(node.memory_status(), node.clock()),
    };

    Some(codes::finding(code, severity, Some(node.address()), what, advice))
}

/// The short text of a normal state: a new fleet, or a fully admitted node.
fn brief(status: MemoryStatus, has_markers: bool) -> Option<&'static str> {
    match status {
        MemoryStatus::Unmarked(None) if !has_markers => Some("is new, and grants no locks yet"),
        MemoryStatus::Marked(marker) if marker.floor.is_some() && !marker.provisional => {
            (marker.node_set.stage == Stage::Settled).then_some("ready to grant locks")
        }
        _ => None,
    }
}

/// The code, the severity and the advice. A node without a marker is normal only in a fleet that
/// was never used.
fn judge(status: MemoryStatus, has_markers: bool) -> Option<(&'static str, Severity, Option<&'static str>)> {
    const WAIT: &str = "keep the other nodes up until `redlock wait` returns, and find out whether this one \
         was restarted, flushed or promoted";
    Some(match status {
        MemoryStatus::Marked(marker) if marker.floor.is_some() => (codes::ADMITTED, Severity::Good, None),
        MemoryStatus::Unmarked(None) if !has_markers => (codes::NEW_NODE, Severity::Note, Some(FIRST_WAIT)),
        MemoryStatus::Marked(_) | MemoryStatus::Unmarked(_) => {
            (codes::QUARANTINE, Severity::Warning, Some(WAIT))
        }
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
        let severity = |status, has_markers| judge(status, has_markers).map(|(_, severity, _)| severity);
        assert_eq!(severity(marked(Some(1)), true), Some(Severity::Good));
        assert_eq!(severity(marked(None), true), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(Some(config)), true), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), true), Some(Severity::Warning));
        assert_eq!(severity(MemoryStatus::Unmarked(None), false), Some(Severity::Note));
        assert_eq!(severity(MemoryStatus::Unguarded, true), None);
        assert_eq!(severity(MemoryStatus::Unknown, true), None);
    }
}
