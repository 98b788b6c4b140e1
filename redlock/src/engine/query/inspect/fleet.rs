//! The state of all nodes, for operators.

use std::sync::Arc;
use std::time::Duration;

use super::LockView;
use crate::engine::fleet::readiness::{ObstacleKind, Readiness};
use crate::engine::period::{Period, PeriodError};
use crate::env::Env;
use crate::node::{IdStatus, Identity, Incarnation, Marker, MemoryStatus, Node, NodeError, NodeSetConfig};
use crate::protocol::Quorum;

/// The state of all nodes, and what they say about some locks. Returned by
/// [`LocksBuilder::view`](crate::LocksBuilder::view).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FleetView {
    /// How many nodes there are, and how many must grant.
    pub quorum: Quorum,
    /// The configured number of the node set.
    pub node_set: u64,
    /// Every node, in the order in which the nodes were given.
    pub nodes: Vec<NodeState>,
    /// The locks that were asked about, in the same order.
    pub locks: Vec<LockView>,
    /// The running [periods](crate::Lock::once_per) of those locks, sorted by name.
    pub periods: Result<Vec<Period>, PeriodError>,
    /// Whether a quorum of nodes would grant a lock now.
    pub readiness: Readiness,
}

/// The state of one node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NodeState {
    /// The node's address, without credentials.
    pub address: Arc<str>,
    /// The node's identity, or why it cannot be reached.
    pub identity: Result<Identity, NodeError>,
    /// The known state of the node's data, which decides whether it may grant. etcd and ZooKeeper
    /// keep no marker, so their restart guard is shown as a marker with this client's settings.
    pub memory_status: MemoryStatus,
    /// The remaining quarantine time, by its own clock; `None` if it is not in quarantine.
    pub quarantined_for: Option<Duration>,
    /// How far its clock is ahead of this machine's wall clock, in microseconds. The error is up to
    /// half a round trip. `None` if the node does not report the time of day.
    pub clock_ahead: Option<i64>,
}

impl FleetView {
    /// How many nodes have replied.
    pub fn reached(&self) -> usize {
        self.nodes.iter().filter(|node| node.identity.is_ok()).count()
    }

    /// Whether a quorum of nodes has replied.
    pub fn has_quorum(&self) -> bool {
        self.reached() >= self.quorum.size()
    }

    /// The nodes that refuse clients with this configuration, because they belong to another node
    /// set. Either the configuration was not updated after a change of the set, or the nodes were
    /// unreachable during it.
    pub fn of_other_sets(&self) -> impl Iterator<Item = &NodeState> {
        self.nodes.iter().filter(|node| node.is_of_another_set(self.node_set))
    }
}

impl NodeState {
    /// The number of the node set in the node's marker; `None` if it has no marker.
    pub fn node_set(&self) -> Option<u64> {
        Some(self.memory_status.marker()?.node_set.epoch)
    }

    /// Whether the node refuses clients that are configured with this node set.
    pub fn is_of_another_set(&self, node_set: u64) -> bool {
        self.memory_status.marker().is_some_and(|marker| !marker.node_set.serves(node_set))
    }

    /// Combines the result of a probe with the node's known marker and clock.
    pub(crate) fn of(node: &dyn Node, identity: Result<Identity, NodeError>, env: &dyn Env) -> Self {
        let memory_status = node.memory_status();
        let reading = node.clock();
        let now = env.now();
        let time = reading.map(|reading| reading.at(now));

        let quarantined_for = match ObstacleKind::of_marker(memory_status, time) {
            Some(ObstacleKind::Quarantined { left, .. }) => Some(left),
            _ => None,
        };

        // Only compare settable clocks with our wall clock, because the others do not show the time
        // of day.
        let is_comparable = node.abilities().settable_clock && identity.is_ok();
        let clock_ahead = match time {
            Some(time) if is_comparable => Some(lead_over_wall_clock(time, env)),
            _ => None,
        };

        Self { address: node.address().into(), identity, memory_status, quarantined_for, clock_ahead }
    }

    /// Shows the restart guard of an etcd or ZooKeeper in the terms of a marker.
    pub(crate) fn with_id_status(self, settings: NodeSetConfig) -> Self {
        let marked = |floor| MemoryStatus::Marked(Marker::new(Incarnation::new(0), settings, 0, floor));

        match self.identity.as_ref().ok().and_then(|identity| identity.id_status) {
            None | Some(IdStatus::Ignored) => self,
            Some(IdStatus::Missing) => Self { memory_status: MemoryStatus::Unmarked(None), ..self },
            Some(IdStatus::Lost) => Self { memory_status: MemoryStatus::Unmarked(Some(settings)), ..self },
            Some(IdStatus::Young(left)) => {
                Self { memory_status: marked(None), quarantined_for: Some(left), ..self }
            }
            Some(IdStatus::Old) => Self { memory_status: marked(Some(0)), ..self },
        }
    }
}

/// How many microseconds a node's time is ahead of this machine's wall clock. Negative if it is
/// behind.
fn lead_over_wall_clock(time: u64, env: &dyn Env) -> i64 {
    let theirs = i64::try_from(time).unwrap_or(i64::MAX);
    let ours = i64::try_from(env.wall_micros()).unwrap_or(i64::MAX);
    theirs.saturating_sub(ours)
}
