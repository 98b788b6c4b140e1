//! Whether a quorum of nodes would grant a lock now, and otherwise which nodes prevent it, why, and until
//! when.
//!
//! Errors, events, `redlock status`, `doctor` and `run -v` all use this judgement. It is pure code; callers
//! provide what is known of the nodes.

mod display;
mod prediction;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use crate::compact::SortFew as _;
use crate::engine::fleet::voting::rejection::same_server;
use crate::node::{Finding, FindingKind, MemoryStatus, NodeError, NodeErrorKind};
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
    /// Why a new client with these settings would refuse to start, whatever the nodes would grant. Only
    /// [`LocksBuilder::view`](crate::LocksBuilder::view) and [`LocksBuilder::preflight`](crate::LocksBuilder::preflight)
    /// check that.
    pub start_error: Option<String>,
    /// `None` without the restart guard, or if no quarantine is involved.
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
        /// How long its quarantine still lasts. Zero if it is over, and the node only waits for other nodes
        /// to reply.
        left: Duration,
        /// How long it takes until the node grants even if too few other nodes reply. They would have to say
        /// how far fencing tokens have come. `None` if it waits for them without limit.
        alone: Option<Duration>,
    },
    /// The node is new or has lost its data, and has no marker. Its quarantine begins with the next client.
    Unmarked {
        /// Whether it was in use before, and was restarted or flushed.
        forgot: bool,
    },
}

impl Readiness {
    /// Built from what is known of the nodes. If there are several reasons for a node, the first one counts.
    pub(crate) fn new(quorum: Quorum, known: impl IntoIterator<Item = Obstacle>) -> Self {
        let mut obstacles: Vec<Obstacle> = Vec::new();
        for obstacle in known {
            if obstacles.iter().all(|earlier| earlier.node != obstacle.node) {
                obstacles.push(obstacle);
            }
        }
        // Clocks can only be compared if a quorum replies. If it does not, they are not the cause.
        let others = obstacles.iter().filter(|obstacle| !obstacle.is_clock()).count();
        if quorum.blocked_by(others) {
            obstacles.retain(|obstacle| !obstacle.is_clock());
        }
        Self { quorum, obstacles, pending: Vec::new(), start_error: None, snapshot: None }
    }

    /// Adds the state of the nodes, and withdraws the late admissions that it rules out.
    pub(crate) fn with_snapshot(mut self, snapshot: Option<Arc<FleetSnapshot>>) -> Self {
        self.snapshot = snapshot;
        let waits = self.waits();
        for (obstacle, wait) in self.obstacles.iter_mut().zip(waits) {
            if let (ObstacleKind::Quarantined { alone, .. }, None) = (&mut obstacle.kind, wait) {
                *alone = None;
            }
        }
        self
    }

    fn usage(&self) -> Usage {
        self.snapshot.as_ref().map_or(Usage::Unknown, |snapshot| snapshot.usage)
    }

    /// Whether a quorum would grant.
    pub fn is_ready(&self) -> bool {
        !self.is_blocked() && self.start_error.is_none()
    }

    fn is_blocked(&self) -> bool {
        self.quorum.blocked_by(self.obstacles.len())
    }

    /// How many nodes are known to grant.
    pub fn granting(&self) -> usize {
        self.unhindered().saturating_sub(self.pending.len())
    }

    /// How many nodes have no known obstacle.
    fn unhindered(&self) -> usize {
        self.quorum.nodes().saturating_sub(self.obstacles.len())
    }

    /// The longest time until a quorum would grant, if nothing changes except that quarantines end. Zero if
    /// it would grant now. `None` if the end of quarantines is not enough.
    ///
    /// A quarantine is ended by a client, within a moment of this time if one runs, and otherwise by the next one
    /// that starts. So the time is also zero while the nodes only wait for a client.
    pub fn ready_in(&self) -> Option<Duration> {
        if self.start_error.is_some() {
            return None;
        }
        if !self.is_blocked() {
            return Some(Duration::ZERO);
        }
        let mut waits: Vec<Duration> = self.waits().into_iter().flatten().collect();
        match &self.snapshot {
            // A node without an obstacle may not have replied yet, and be in quarantine too.
            Some(snapshot) => {
                let all = snapshot.nodes.iter().zip(snapshot.waits(self.quorum, &self.obstacles));
                let others =
                    all.filter(|(node, _)| self.obstacles.iter().all(|one| one.node != node.address));
                waits.extend(others.filter_map(|(_, wait)| wait));
            }
            None => waits.extend(std::iter::repeat_n(Duration::ZERO, self.unhindered())),
        }
        waits.sort_few();
        waits.get(self.quorum.size().saturating_sub(1)).copied()
    }

    /// For each obstacle, the longest time until it ends.
    fn waits(&self) -> Vec<Option<Duration>> {
        let predicted =
            self.snapshot.as_ref().map(|snapshot| (snapshot, snapshot.waits(self.quorum, &self.obstacles)));
        let has_failures = self.obstacles.iter().any(|one| one.kind.failure().is_some());
        let wait = |obstacle: &Obstacle| {
            let ObstacleKind::Quarantined { left, alone } = obstacle.kind else { return None };
            let known = predicted.as_ref().and_then(|(snapshot, waits)| {
                let mut nodes = snapshot.nodes.iter().zip(waits);
                nodes
                    .find(|(node, _)| node.address == obstacle.node && node.status != MemoryStatus::Unguarded)
            });
            // Without markers to compare, only the node's own statement is known.
            known.map_or(if has_failures { alone } else { Some(left) }, |(_, wait)| *wait)
        };
        self.obstacles.iter().map(wait).collect()
    }

    /// Whether somebody must change a setting or a key before a quorum can grant, so that waiting does not
    /// help.
    pub fn needs_people(&self) -> bool {
        self.start_error.is_some()
            || self.quorum.blocked_by(self.obstacles.iter().filter(|one| one.needs_people()).count())
    }

    /// Whether these nodes are all unused, as far as they reply, and a quorum of them does. A client only
    /// has to begin using them. `false` if they store locks or periods, or if this client has seen them in use.
    pub fn is_new(&self) -> bool {
        let count = |wanted: fn(&ObstacleKind) -> bool| {
            self.obstacles.iter().filter(|obstacle| wanted(&obstacle.kind)).count()
        };
        let new = count(|kind| matches!(kind, ObstacleKind::Unmarked { forgot: false }));
        let silent = count(|kind| matches!(kind, ObstacleKind::Failed(_)));
        self.start_error.is_none()
            && self.usage() != Usage::Used
            && new >= self.quorum.size()
            && new + silent == self.quorum.nodes()
    }
}

impl Obstacle {
    pub(crate) fn failed(error: &NodeError) -> Self {
        Self { node: Arc::clone(&error.node), kind: ObstacleKind::Failed(error.clone()) }
    }

    /// The obstacle that follows from a finding, if it keeps the node from granting.
    pub(crate) fn found(finding: &Finding) -> Option<Self> {
        if let FindingKind::SameServer { first, second } = &finding.kind {
            let error = NodeError::without_effect(second, NodeErrorKind::Foreign, same_server(first));
            return Some(Self::failed(&error));
        }
        let node = finding.node.as_ref()?;
        let full = "memory is full (maxmemory)";
        let (kind, detail) = match &finding.kind {
            FindingKind::Unreachable { error } | FindingKind::Unusable { error } => {
                return Some(Self::failed(error));
            }
            FindingKind::MemoryNearlyFull { used, maxmemory } if used >= maxmemory => {
                (NodeErrorKind::ReadOnly, full.to_owned())
            }
            FindingKind::Slow { median, timeout } if median > timeout => {
                (NodeErrorKind::Timeout, finding.kind.to_string())
            }
            FindingKind::Loading => (NodeErrorKind::NotReady, finding.kind.to_string()),
            FindingKind::NotPermitted { .. } => (NodeErrorKind::Denied, finding.kind.to_string()),
            FindingKind::RefusesWrites { reason, .. } => (NodeErrorKind::ReadOnly, reason.clone()),
            FindingKind::DiskFails { .. } => (NodeErrorKind::ReadOnly, finding.kind.to_string()),
            _ => return None,
        };
        Some(Self::failed(&NodeError::without_effect(node, kind, detail)))
    }

    /// Whether it stays until somebody changes a setting or a key.
    fn needs_people(&self) -> bool {
        match &self.kind {
            // These kinds may pass: an operator may be changing the nodes for this client (`redlock nodes`,
            // `redlock init`), and an unintelligible reply may be the only one.
            ObstacleKind::Failed(error) => {
                !error.kind.is_transient()
                    && !matches!(error.kind, NodeErrorKind::Foreign | NodeErrorKind::Protocol)
            }
            ObstacleKind::Quarantined { .. } | ObstacleKind::Unmarked { .. } => false,
        }
    }

    fn is_clock(&self) -> bool {
        self.kind.failure() == Some(NodeErrorKind::Clock)
    }
}

impl ObstacleKind {
    pub(super) fn failure(&self) -> Option<NodeErrorKind> {
        if let Self::Failed(error) = self { Some(error.kind) } else { None }
    }

    /// The obstacle that follows from the marker of a node. `clock` is the node's own time in microseconds.
    pub(crate) fn of_marker(status: MemoryStatus, clock: Option<u64>) -> Option<Self> {
        match status {
            MemoryStatus::Marked(marker) if marker.floor.is_none() => {
                let left =
                    |until: u64| Duration::from_micros(until.saturating_sub(clock.unwrap_or(marker.until)));
                let alone = marker.latest_admission().map(left);
                Some(Self::Quarantined { left: left(marker.until), alone })
            }
            MemoryStatus::Unmarked(earlier) => Some(Self::Unmarked { forgot: earlier.is_some() }),
            MemoryStatus::Marked(_) | MemoryStatus::Unguarded | MemoryStatus::Unknown => None,
        }
    }
}
