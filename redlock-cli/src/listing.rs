//! Describes nodes and their markers.

use std::sync::Arc;

use redlock::Instant;
use redlock::node::{ClockReading, Durability, Marker, MemoryStatus, Node, NodeSetConfig, Stage};

use crate::duration::whole_seconds;
use crate::output;

/// Prints a line for each node.
pub(crate) fn print(nodes: &[Arc<dyn Node>]) {
    let width = nodes.iter().map(|node| node.address().len()).max().unwrap_or(0);
    for node in nodes {
        output::line(format_args!(
            "  {:width$}  {}",
            node.address(),
            describe(node.memory_status(), node.clock())
        ));
    }
}

/// The node's clock tells how much of a quarantine is left.
pub(crate) fn describe(status: MemoryStatus, clock: Option<ClockReading>) -> String {
    match status {
        MemoryStatus::Unmarked(None) => "new".to_owned(),
        // With `trustAof`, the next client may find the data complete.
        MemoryStatus::Unmarked(Some(config)) => {
            format!(
                "may have lost its data (restarted, flushed or promoted); it was in {}",
                describe_fleet(config)
            )
        }
        MemoryStatus::Marked(marker) => describe_marker(marker, clock),
        MemoryStatus::Unguarded => "without a restart guard".to_owned(),
        _ => "not reached".to_owned(),
    }
}

fn describe_marker(marker: Marker, clock: Option<ClockReading>) -> String {
    let fleet = describe_fleet(marker.node_set);
    let now = clock.map_or(0, |clock| clock.at(Instant::now()));

    // The admission of a node sets its counter floor.
    if marker.floor.is_some() {
        if marker.provisional {
            return format!("admitted while others were unreachable, in {fleet}");
        }
        return format!("admitted in {fleet}");
    }

    let Some(left) = marker.grants_nothing_for(now).map(whole_seconds) else {
        return format!("at the end of its quarantine in {fleet}");
    };
    if marker.until > now {
        return format!("quarantined for another {left} s in {fleet}");
    }
    format!("at the end of its quarantine ({left} s more if other nodes are unreachable) in {fleet}")
}

fn describe_fleet(config: NodeSetConfig) -> String {
    let NodeSetConfig { fleet, epoch, nodes, max_ttl, stage, .. } = config;
    let set = match (epoch, stage) {
        (0, Stage::Settled) => String::new(),
        (_, Stage::Settled) => format!("node set {epoch}, "),
        (_, Stage::Open { .. }) => {
            format!("node set {epoch}, also open to clients of set {}, ", epoch.saturating_sub(1))
        }
        (_, Stage::Closed) => format!("node set {epoch}, not settled yet, "),
    };
    let s = if nodes == 1 { "" } else { "s" };
    format!("fleet {fleet:016x} ({set}{nodes} node{s}, maxExpiration {max_ttl:?})")
}

/// Whether a client has used any of the nodes.
pub(crate) fn has_markers(nodes: &[Arc<dyn Node>]) -> bool {
    nodes
        .iter()
        .any(|node| matches!(node.memory_status(), MemoryStatus::Marked(_) | MemoryStatus::Unmarked(Some(_))))
}

/// Whether the node is an etcd or a ZooKeeper.
pub(crate) fn is_ensemble(node: &Arc<dyn Node>) -> bool {
    let has_no_marker = node.memory_status() == MemoryStatus::Unguarded;
    has_no_marker
        && node.abilities().durability == Durability::Durable
        && !node.address().starts_with("file://")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use redlock::node::{Incarnation, Marker};

    use super::*;

    #[test]
    fn every_state_has_a_description() {
        let config = NodeSetConfig::new(0xabc, 0, 3, 2, Duration::from_secs(30));
        let marker =
            |until, floor| MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, until, floor));
        let now = Instant::now();
        let clock = Some(ClockReading::new(1_000_000, now, now));
        let fleet = "fleet 0000000000000abc (3 nodes, maxExpiration 30s)";

        for (status, words) in [
            (MemoryStatus::Unknown, "not reached".to_owned()),
            (MemoryStatus::Unguarded, "without a restart guard".to_owned()),
            (MemoryStatus::Unmarked(None), "new".to_owned()),
            (marker(0, Some(1)), format!("admitted in {fleet}")),
            (
                marker(0, None),
                "at the end of its quarantine (29 s more if other nodes are unreachable)".to_owned(),
            ),
            (
                MemoryStatus::Marked(Marker::new(Incarnation::new(1), config, 0, None)),
                "at the end".to_owned(),
            ),
            // Some of it may have passed since.
            (marker(3_600_000_000, None), "quarantined for another 3".to_owned()),
        ] {
            let found = describe(status, clock);
            assert!(found.starts_with(&words), "{found} instead of {words}");
        }

        let second = NodeSetConfig::new(0xabc, 2, 3, 2, Duration::from_secs(30));
        for (config, set) in [
            (second, "node set 2, 3 nodes"),
            (second.at(Stage::Closed), "node set 2, not settled yet, 3 nodes"),
            (
                second.at(Stage::Open { nodes: 4, quorum: 3 }),
                "node set 2, also open to clients of set 1, 3 nodes",
            ),
        ] {
            assert!(describe_fleet(config).contains(set), "{} instead of {set}", describe_fleet(config));
        }

        let lost = describe(MemoryStatus::Unmarked(Some(config)), clock);
        assert!(lost.contains("may have lost its data") && lost.ends_with(fleet), "{lost}");
    }
}
