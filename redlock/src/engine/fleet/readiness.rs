//! Whether a quorum of nodes would grant a lock now, and otherwise which nodes prevent it, why, and
//! until when.
//!
//! Errors, events, `redlock status`, `doctor` and `run -v` all use this judgement. It is pure code;
//! callers provide what is known of the nodes.

mod prediction;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use crate::node::{MemoryStatus, NodeError, NodeErrorKind};
use crate::protocol::Quorum;
pub(crate) use prediction::{FleetSnapshot, NodeSnapshot, Usage};

/// Whether a quorum of nodes would grant a lock that nobody holds.
///
/// `Display` says why not, for example
/// `3 of 5 nodes are needed, 2 answer: 10.0.0.3, 10.0.0.4 and 10.0.0.5 refuse connections`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Readiness {
    /// How many nodes there are, and how many must grant.
    pub quorum: Quorum,
    /// The nodes that would not grant now.
    pub obstacles: Vec<Obstacle>,
    /// The nodes that had not replied when the others decided the round. They may or may not grant.
    pub pending: Vec<Arc<str>>,
    /// Why a new client with these settings would refuse to start, whatever the nodes would grant.
    /// Only [`LocksBuilder::view`](crate::LocksBuilder::view) and
    /// [`LocksBuilder::preflight`](crate::LocksBuilder::preflight) check that.
    pub start_error: Option<String>,
    /// The nodes' markers and clocks, for predicting when quarantines end. `None` without the
    /// restart guard, or if no quarantine is involved.
    pub(crate) snapshot: Option<Arc<FleetSnapshot>>,
}

/// A node that would not grant now. `Display` formats it as a sentence without a full stop.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Obstacle {
    /// The node's address, without credentials.
    pub node: Arc<str>,
    /// The reason.
    pub kind: ObstacleKind,
}

/// Why a node would not grant now.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObstacleKind {
    /// The node does not reply, refuses the client, or its vote does not count.
    Failed(NodeError),
    /// The node has lost its data, and may have forgotten locks that are still held.
    Quarantined {
        /// The remaining quarantine time. Zero if it is over, and the node only waits for other
        /// nodes to reply.
        left: Duration,
        /// The time until the node grants again if too few other nodes reply. A node normally needs
        /// their replies to learn the highest fencing token before it leaves quarantine. `None` if
        /// it waits for them indefinitely.
        alone: Option<Duration>,
    },
    /// The node is new or has lost its data, and has no marker. Its quarantine begins with the next
    /// client.
    Unmarked {
        /// Whether it was in use before, and was restarted or flushed.
        forgot: bool,
    },
}

impl Readiness {
    /// Creates a `Readiness` from the `known` obstacles. If a node has several, only the first is
    /// kept.
    pub(crate) fn new(quorum: Quorum, known: impl IntoIterator<Item = Obstacle>) -> Self {
        let mut obstacles: Vec<Obstacle> = Vec::new();
        for obstacle in known {
            if obstacles.iter().all(|earlier| earlier.node != obstacle.node) {
                obstacles.push(obstacle);
            }
        }

        // Clocks can only be compared if a quorum replies. Without one, clock problems are only a
        // symptom, so leave them out.
        let other_causes = obstacles.iter().filter(|obstacle| !obstacle.is_clock()).count();
        if quorum.blocked_by(other_causes) {
            obstacles.retain(|obstacle| !obstacle.is_clock());
        }

        Self { quorum, obstacles, pending: Vec::new(), start_error: None, snapshot: None }
    }

    /// Attaches a snapshot of the nodes. If it shows that waiting will not end a quarantine, clears
    /// that quarantine's predicted end (`alone`).
    pub(crate) fn with_snapshot(mut self, snapshot: Option<Arc<FleetSnapshot>>) -> Self {
        self.snapshot = snapshot;

        let waits = self.waits();
        for (obstacle, wait) in self.obstacles.iter_mut().zip(waits) {
            if wait.is_none()
                && let ObstacleKind::Quarantined { alone, .. } = &mut obstacle.kind
            {
                *alone = None;
            }
        }
        self
    }

    pub(crate) fn usage(&self) -> Usage {
        self.snapshot.as_ref().map_or(Usage::Unknown, |snapshot| snapshot.usage)
    }

    pub(crate) fn has_guarded_node(&self) -> bool {
        let Some(snapshot) = &self.snapshot else { return false };
        snapshot.nodes.iter().any(|node| node.status != MemoryStatus::Unguarded)
    }

    /// Whether a quorum would grant.
    pub fn is_ready(&self) -> bool {
        !self.is_blocked() && self.start_error.is_none()
    }

    /// Whether the node with this address would not grant now.
    pub(crate) fn has_obstacle(&self, address: &str) -> bool {
        self.obstacles.iter().any(|obstacle| *obstacle.node == *address)
    }

    /// Whether the nodes without an obstacle are too few for a quorum.
    fn is_blocked(&self) -> bool {
        self.quorum.blocked_by(self.obstacles.len())
    }

    /// How many nodes are known to grant.
    pub fn granting(&self) -> usize {
        self.unhindered().saturating_sub(self.pending.len())
    }

    /// How many nodes have no known obstacle.
    pub(crate) fn unhindered(&self) -> usize {
        self.quorum.nodes().saturating_sub(self.obstacles.len())
    }

    /// An upper bound on the time until a quorum can grant, assuming that nothing changes except
    /// that quarantines end. Zero if it can grant now. `None` if the end of the quarantines is not
    /// enough, for example because too many nodes are down. Waiting may still help in that case,
    /// since nodes can come back.
    ///
    /// It takes a client to end a quarantine. A running client does so promptly, and otherwise the
    /// next one does at startup. So the result is also zero if the nodes are only waiting for a
    /// client.
    pub fn ready_in(&self) -> Option<Duration> {
        if self.start_error.is_some() {
            return None;
        }
        if !self.is_blocked() {
            return Some(Duration::ZERO);
        }

        let mut waits: Vec<Duration> = self.waits().into_iter().flatten().collect();
        waits.extend(self.waits_of_unhindered());

        // A quorum of n nodes is ready after the n-th shortest wait.
        waits.sort_unstable();
        waits.get(self.quorum.size().saturating_sub(1)).copied()
    }

    /// The time until each node without a listed obstacle can grant, where that can be predicted.
    /// It is not always zero: a node whose reply has not arrived has no obstacle listed, but may be
    /// in quarantine.
    fn waits_of_unhindered(&self) -> Vec<Duration> {
        let Some(snapshot) = &self.snapshot else { return vec![Duration::ZERO; self.unhindered()] };

        let mut waits = Vec::new();
        for (node, wait) in snapshot.nodes.iter().zip(snapshot.waits(self.quorum, &self.obstacles)) {
            if !self.has_obstacle(&node.address) {
                waits.extend(wait);
            }
        }
        waits
    }

    /// For each obstacle, the longest time until it ends. `None` if waiting does not end it.
    pub(crate) fn waits(&self) -> Vec<Option<Duration>> {
        let predicted = match &self.snapshot {
            Some(snapshot) => snapshot.waits(self.quorum, &self.obstacles),
            None => Vec::new(),
        };

        self.obstacles.iter().map(|obstacle| self.wait_for(obstacle, &predicted)).collect()
    }

    /// The longest time until one obstacle ends. `predicted` has the wait of each node of the
    /// snapshot.
    fn wait_for(&self, obstacle: &Obstacle, predicted: &[Option<Duration>]) -> Option<Duration> {
        let ObstacleKind::Quarantined { left, alone } = obstacle.kind else { return None };

        if let Some(snapshot) = &self.snapshot {
            for (node, &wait) in snapshot.nodes.iter().zip(predicted) {
                if node.address == obstacle.node && node.status != MemoryStatus::Unguarded {
                    return wait;
                }
            }
        }

        // Without markers, rely on what the node itself reported. Leaving quarantine needs the
        // other nodes' fencing counters, so assume the longer wait if any node has failed.
        let has_failures = self.obstacles.iter().any(|other| other.kind.failure().is_some());
        if has_failures { alone } else { Some(left) }
    }

    /// Whether somebody must change a setting or a key before a quorum can grant, so that waiting
    /// does not help.
    pub fn needs_people(&self) -> bool {
        let permanent = self.obstacles.iter().filter(|obstacle| obstacle.needs_people()).count();
        self.start_error.is_some() || self.quorum.blocked_by(permanent)
    }

    /// Whether the nodes look brand new: a quorum replies, and none of those that reply has been
    /// used by a client yet. `false` if they store locks or periods, or if this client has seen
    /// them in use.
    pub fn is_new(&self) -> bool {
        if self.start_error.is_some() || self.usage() == Usage::Used {
            return false;
        }

        let mut new = 0;
        let mut failed = 0;
        for obstacle in &self.obstacles {
            match obstacle.kind {
                ObstacleKind::Unmarked { forgot: false } => new += 1,
                ObstacleKind::Failed(_) => failed += 1,
                ObstacleKind::Unmarked { forgot: true } | ObstacleKind::Quarantined { .. } => {}
            }
        }

        new >= self.quorum.size() && new + failed == self.quorum.nodes()
    }
}

impl Obstacle {
    pub(crate) fn failed(error: &NodeError) -> Self {
        Self { node: Arc::clone(&error.node), kind: ObstacleKind::Failed(error.clone()) }
    }

    /// Whether this obstacle lasts until somebody changes a setting or a key.
    pub(crate) fn needs_people(&self) -> bool {
        match &self.kind {
            // `Foreign` and `Protocol` errors may be temporary: an operator may be running
            // `redlock nodes` or `redlock init`, and a malformed reply may be a one-off.
            ObstacleKind::Failed(error) => {
                !error.kind.is_transient()
                    && !matches!(error.kind, NodeErrorKind::Foreign | NodeErrorKind::Protocol)
            }
            ObstacleKind::Quarantined { .. } | ObstacleKind::Unmarked { .. } => false,
        }
    }

    pub(crate) fn is_clock(&self) -> bool {
        self.kind.failure() == Some(NodeErrorKind::Clock)
    }
}

impl ObstacleKind {
    /// The kind of the error, if the node has failed.
    pub(crate) fn failure(&self) -> Option<NodeErrorKind> {
        if let Self::Failed(error) = self { Some(error.kind) } else { None }
    }

    /// The obstacle that follows from the marker of a node. `clock` is the node's own time in
    /// microseconds.
    pub(crate) fn of_marker(status: MemoryStatus, clock: Option<u64>) -> Option<Self> {
        match status {
            // A marker without a floor is still in quarantine, even if its end time (`until`) has
            // passed. A client has to admit the node by setting the floor.
            MemoryStatus::Marked(marker) if marker.floor.is_none() => {
                // If the node's time is unknown, assume that the quarantine has just run out.
                let now = clock.unwrap_or(marker.until);
                let left = Duration::from_micros(marker.until.saturating_sub(now));
                let alone = marker.latest_admission().map(|at| Duration::from_micros(at.saturating_sub(now)));
                Some(Self::Quarantined { left, alone })
            }
            MemoryStatus::Unmarked(earlier) => Some(Self::Unmarked { forgot: earlier.is_some() }),
            MemoryStatus::Marked(_) | MemoryStatus::Unguarded | MemoryStatus::Unknown => None,
        }
    }
}
