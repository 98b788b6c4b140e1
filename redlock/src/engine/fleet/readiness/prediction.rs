//! Predicts when nodes leave their quarantine, by applying the monitor's rules to their markers.

use std::sync::Arc;
use std::time::Duration;

use super::{Obstacle, ObstacleKind};
use crate::compact::SortFew as _;
use crate::id::{Marker, MemoryStatus, NodeSetConfig, Stage};
use crate::node::NodeErrorKind;
use crate::protocol::Quorum;
use crate::protocol::safety::restart::{self, NodeSets, ObservedNode, Step};

/// Whether the nodes were in use before their present state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    /// No evidence either way, for example if a client that was already running has begun all quarantines.
    Unknown,
    /// This client or their founder has found them empty, and this client has seen no use since.
    New,
    /// Clients may hold locks that the nodes have forgotten.
    Used,
}

/// A snapshot of what a client with the restart guard knows about its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FleetSnapshot {
    /// The client's own configuration.
    pub(crate) wanted: NodeSetConfig,
    pub(crate) usage: Usage,
    pub(crate) nodes: Vec<NodeSnapshot>,
}

/// The state of one node in a [`FleetSnapshot`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeSnapshot {
    pub(crate) address: Arc<str>,
    pub(crate) status: MemoryStatus,
    /// The node's own time in microseconds.
    pub(crate) clock: Option<u64>,
    /// A quarantine ends only by a clock that is trusted.
    pub(crate) is_clock_trusted: bool,
}

impl NodeSnapshot {
    /// The obstacle that follows from its marker.
    pub(crate) fn obstacle(&self) -> Option<ObstacleKind> {
        ObstacleKind::of_marker(self.status, self.clock)
    }

    /// The node as the monitor would see it. `failure` is the kind of its error, if it has one.
    fn observed(&self, failure: Option<NodeErrorKind>, wanted: &NodeSetConfig) -> ObservedNode {
        let is_opposed = self.status.stored().is_some_and(|theirs| {
            restart::mismatch_except_fleet(&theirs, wanted, NodeSets::Compared).is_some()
        });
        match failure {
            None | Some(NodeErrorKind::Clock) if self.status != MemoryStatus::Unknown => {
                ObservedNode { status: self.status, counter_bound: Some(0) }
            }
            // Its settings can keep this client from admitting any node.
            Some(NodeErrorKind::Foreign) if is_opposed => {
                ObservedNode { status: self.status, counter_bound: None }
            }
            _ => ObservedNode { status: MemoryStatus::Unknown, counter_bound: None },
        }
    }
}

impl FleetSnapshot {
    /// For each node, the longest time until it grants, if a client runs and nothing else changes. `None` if waiting
    /// is not enough, or if its quarantine has not begun.
    pub(super) fn waits(&self, quorum: Quorum, obstacles: &[Obstacle]) -> Vec<Option<Duration>> {
        let failure = |node: &NodeSnapshot| {
            obstacles.iter().find(|one| one.node == node.address).and_then(|one| one.kind.failure())
        };
        let mut seen: Vec<_> =
            self.nodes.iter().map(|node| node.observed(failure(node), &self.wanted)).collect();
        let grants_now =
            |node: &NodeSnapshot| node.status != MemoryStatus::Unknown && node.obstacle().is_none();
        let mut waits: Vec<_> =
            self.nodes.iter().map(|node| grants_now(node).then_some(Duration::ZERO)).collect();
        for at in self.deadlines() {
            // One node at a time is the worst case: each admission can make the next one wait for silent nodes.
            while let Some((node, marker)) = self.next_admission(quorum, &seen, at) {
                seen[node].status = MemoryStatus::Marked(marker);
                waits[node].get_or_insert(at);
            }
        }
        let counted = self.nodes.iter().zip(waits);
        counted
            .map(|(node, wait)| wait.filter(|_| failure(node).is_none() && node.is_clock_trusted))
            .collect()
    }

    /// The times at which a node can be admitted, in order.
    fn deadlines(&self) -> Vec<Duration> {
        let ends = self.nodes.iter().flat_map(|node| match node.obstacle() {
            Some(ObstacleKind::Quarantined { left, alone }) => [Some(left), alone],
            _ => [None; 2],
        });
        let mut deadlines: Vec<_> = ends.flatten().chain([Duration::ZERO]).collect();
        deadlines.sort_few();
        deadlines
    }

    /// A node that the monitor would admit or confirm after the time `at`, with its new marker.
    fn next_admission(&self, quorum: Quorum, seen: &[ObservedNode], at: Duration) -> Option<(usize, Marker)> {
        let agreed = restart::agree(self.wanted, seen, NodeSets::Compared);
        agreed.marks?;
        let steps = restart::steps(seen, agreed, NodeSets::Compared);
        self.nodes.iter().enumerate().filter(|(_, node)| node.is_clock_trusted).find_map(|(index, node)| {
            let MemoryStatus::Marked(marker) = seen[index].status else { return None };
            let is_late = match (steps[index], node.obstacle()) {
                (Step::Confirm, _) => false,
                (Step::Wait | Step::Join(_), Some(ObstacleKind::Quarantined { left, alone }))
                    if marker.floor.is_none() && left <= at =>
                {
                    alone.is_some_and(|alone| alone <= at)
                }
                _ => return None,
            };
            let provisional = restart::floor(index, seen, quorum, agreed).is_none();
            if provisional && !(is_late && restart::provisional_floor(index, seen, agreed).is_some()) {
                return None;
            }
            let config = NodeSetConfig { fleet: agreed.ours.fleet, ..marker.charter };
            Some((index, Marker { charter: config, floor: Some(0), provisional, ..marker }))
        })
    }

    /// Whether a marker shows a change of the node set that is not finished.
    pub(super) fn is_changing(&self) -> bool {
        self.nodes.iter().filter_map(|node| node.status.stored()).any(|config| config.stage != Stage::Settled)
    }
}
