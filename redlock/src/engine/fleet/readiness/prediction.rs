//! Predicts when nodes leave their quarantine, by applying the monitor's rules to their markers.
//!
//! A client admits a node by setting its floor, which is the minimum for its fencing counters.

use std::sync::Arc;
use std::time::Duration;

use super::{Obstacle, ObstacleKind};
use crate::id::{Marker, MemoryStatus, NodeSetConfig, Stage};
use crate::node::NodeErrorKind;
use crate::protocol::Quorum;
use crate::protocol::safety::restart::{self, Action, NodeSets, ObservedNode};

/// Whether the nodes are brand new, or have been used for locks before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    /// There is no evidence either way. For example, all quarantines were started by a client that
    /// was already running.
    Unknown,
    /// The nodes were empty when this client, or the one that created the fleet, first saw them.
    /// This client has not seen them used since.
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
    /// Whether clients admit a restarted node at once if its AOF has kept every lock.
    pub(crate) trusts_aof: bool,
    pub(crate) nodes: Vec<NodeSnapshot>,
}

/// The state of one node in a [`FleetSnapshot`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeSnapshot {
    pub(crate) address: Arc<str>,
    pub(crate) status: MemoryStatus,
    /// The node's own time in microseconds.
    pub(crate) clock: Option<u64>,
    /// Whether its clock is trusted, which is required for its quarantine to end.
    pub(crate) is_clock_trusted: bool,
}

impl NodeSnapshot {
    /// The obstacle that follows from its marker.
    pub(crate) fn obstacle(&self) -> Option<ObstacleKind> {
        ObstacleKind::of_marker(self.status, self.clock)
    }

    /// The node as the monitor would see it. `failure` is the kind of its error, if it has one.
    fn observed(&self, failure: Option<NodeErrorKind>, wanted: &NodeSetConfig) -> ObservedNode {
        // Only the presence of a counter bound matters for the prediction, not its value.
        let replies = matches!(failure, None | Some(NodeErrorKind::Clock));
        if replies && self.status != MemoryStatus::Unknown {
            return ObservedNode { status: self.status, counter_bound: Some(0) };
        }

        // Keep a node with conflicting settings visible, because it can stop this client from
        // admitting other nodes.
        if failure == Some(NodeErrorKind::Foreign) && self.has_other_settings(wanted) {
            return ObservedNode { status: self.status, counter_bound: None };
        }

        ObservedNode { status: MemoryStatus::Unknown, counter_bound: None }
    }

    /// Whether its marker conflicts with the client's configuration in anything but the fleet.
    fn has_other_settings(&self, wanted: &NodeSetConfig) -> bool {
        let Some(theirs) = self.status.stored() else { return false };
        restart::mismatch_except_fleet(&theirs, wanted, NodeSets::Compared).is_some()
    }

    /// The kind of this node's error among the obstacles, if it has one.
    fn failure(&self, obstacles: &[Obstacle]) -> Option<NodeErrorKind> {
        let obstacle = obstacles.iter().find(|obstacle| obstacle.node == self.address)?;
        obstacle.kind.failure()
    }
}

impl FleetSnapshot {
    /// For each node, an upper bound on the time until it can grant. Assumes that a client is
    /// running to end the quarantines, and that nothing else changes. `None` if that is not enough,
    /// or if the node's quarantine has not begun.
    pub(super) fn waits(&self, quorum: Quorum, obstacles: &[Obstacle]) -> Vec<Option<Duration>> {
        let mut seen = Vec::new();
        let mut waits = Vec::new();
        for node in &self.nodes {
            seen.push(node.observed(node.failure(obstacles), &self.wanted));
            let grants_now = node.status != MemoryStatus::Unknown && node.obstacle().is_none();
            waits.push(grants_now.then_some(Duration::ZERO));
        }

        for at in self.deadlines() {
            // Simulate the admissions one at a time, which is the worst case. Once one node is
            // admitted, the next may have to wait for the fencing counters of nodes that are not
            // replying.
            while let Some((node, marker)) = self.next_admission(quorum, &seen, at) {
                seen[node].status = MemoryStatus::Marked(marker);
                waits[node].get_or_insert(at);
            }
        }

        // Predict no end for a node that has failed or has an untrusted clock, because it could not
        // vote even after its admission.
        for (node, wait) in self.nodes.iter().zip(&mut waits) {
            if node.failure(obstacles).is_some() || !node.is_clock_trusted {
                *wait = None;
            }
        }
        waits
    }

    /// The delays from now at which some node may become ready for admission, shortest first.
    fn deadlines(&self) -> Vec<Duration> {
        let mut deadlines = vec![Duration::ZERO];
        for node in &self.nodes {
            if let Some(ObstacleKind::Quarantined { left, alone }) = node.obstacle() {
                deadlines.push(left);
                deadlines.extend(alone);
            }
        }

        deadlines.sort_unstable();
        deadlines
    }

    /// Finds a node that the monitor would admit, or whose provisional floor it would make final,
    /// once `at` has elapsed. Returns the node's index and its new marker.
    fn next_admission(&self, quorum: Quorum, seen: &[ObservedNode], at: Duration) -> Option<(usize, Marker)> {
        let agreed = restart::agree(self.wanted, seen, NodeSets::Compared);
        let may_write_markers = agreed.marks.is_some();
        if !may_write_markers {
            return None;
        }

        let actions = restart::actions(seen, agreed, NodeSets::Compared);
        for (index, node) in self.nodes.iter().enumerate() {
            let MemoryStatus::Marked(marker) = seen[index].status else { continue };
            if !node.is_clock_trusted {
                continue;
            }

            let may_admit_alone = match actions[index] {
                // This node was already admitted with a provisional floor, so the only step left is
                // to give it a final floor.
                Action::Confirm => false,
                Action::Wait | Action::Join(_) => {
                    let Some(ObstacleKind::Quarantined { left, alone }) = node.obstacle() else { continue };
                    let is_admitted = marker.floor.is_some();
                    if is_admitted || at < left {
                        continue;
                    }
                    // `alone` is the time after which the node stops waiting for the counters of
                    // silent nodes.
                    alone.is_some_and(|alone| alone <= at)
                }
                _ => continue,
            };

            // A final floor needs the counters of enough other nodes. After a longer wait, a
            // provisional one is enough.
            let has_final_floor = restart::floor(index, seen, quorum, agreed).is_some();
            if has_final_floor
                || (may_admit_alone && restart::provisional_floor(index, seen, agreed).is_some())
            {
                let config = NodeSetConfig { fleet: agreed.ours.fleet, ..marker.node_set };
                // Only the presence of a floor matters for the prediction, so 0 stands for any
                // value.
                let admitted =
                    Marker { node_set: config, floor: Some(0), provisional: !has_final_floor, ..marker };
                return Some((index, admitted));
            }
        }

        None
    }

    /// Whether a marker shows a change of the node set that is not finished.
    pub(crate) fn is_changing(&self) -> bool {
        self.nodes.iter().filter_map(|node| node.status.stored()).any(|config| config.stage != Stage::Settled)
    }
}
