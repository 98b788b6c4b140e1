//! The marker that a node keeps to show that it has forgotten nothing.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use super::micros;

/// Identifies a period in which a node has kept all of its data. It changes whenever the node loses
/// its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Incarnation(u64);

impl Incarnation {
    /// Wraps a number. A new incarnation gets a random one.
    pub const fn new(id: u64) -> Self {
        Self(id)
    }

    /// The number.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The configuration that all clients of a node set must agree on. A node stores it in its marker,
/// and refuses clients with a different one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeSetConfig {
    /// Identifies a group of nodes. The first client chooses it at random.
    pub fleet: u64,
    /// The number of the node set (`nodeSet`). Every change of the set increases it by one.
    pub epoch: u64,
    /// How many nodes there are.
    pub nodes: u32,
    /// How many nodes must grant.
    pub quorum: u32,
    /// The longest TTL (`maxExpiration`), rounded up to whole milliseconds. A lock that a node has
    /// forgotten may still be held for this long.
    pub max_ttl: Duration,
    /// The progress of the change to this node set.
    pub stage: Stage,
}

impl NodeSetConfig {
    /// A configuration with these fields, for a settled node set.
    pub fn new(fleet: u64, epoch: u64, nodes: u32, quorum: u32, max_ttl: Duration) -> Self {
        Self { fleet, epoch, nodes, quorum, max_ttl, stage: Stage::Settled }
    }

    /// The same configuration at another stage.
    #[must_use]
    pub fn at(self, stage: Stage) -> Self {
        Self { stage, ..self }
    }

    /// Whether both are equal in all but the fleet.
    pub(crate) fn has_settings_of(&self, other: &Self) -> bool {
        *self == Self { fleet: self.fleet, ..*other }
    }

    /// Whether a node with this configuration serves clients of this node set. It serves its own
    /// set, and the previous one while it is open to that.
    pub fn serves(&self, node_set: u64) -> bool {
        let is_next = matches!(self.stage, Stage::Open { .. }) && node_set.checked_add(1) == Some(self.epoch);
        self.epoch == node_set || is_next
    }
}

/// The progress of a change to a node set. See [`change_nodes`](crate::LocksBuilder::change_nodes).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Clients of the previous set, whose number is one lower, may still work.
    Open {
        /// The number of nodes in the previous set.
        nodes: u32,
        /// How many of them must grant.
        quorum: u32,
    },
    /// Clients of the previous set are refused, but locks that they were granted may still be held.
    Closed,
    /// Everything that they were granted has ended. The set may be changed again.
    Settled,
}

/// A node's record of its own incarnation. It is stored with the locks, so it is lost with them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Marker {
    /// Identifies the node's data since its last loss.
    pub incarnation: Incarnation,
    /// The configuration that the clients of the node agree on.
    pub node_set: NodeSetConfig,
    /// The end of the quarantine, in the node's own time in microseconds. The node does not grant
    /// new locks before then.
    pub until: u64,
    /// The minimum for all fencing counters on this node. `None` if the quarantine was not ended
    /// yet, so the node does not grant new locks.
    pub floor: Option<u64>,
    /// Whether the floor is provisional, because too few other nodes could report how far their
    /// counters had come. It is raised when they can. Until then, other nodes cannot rely on this
    /// one for their floors.
    pub provisional: bool,
    /// Whether the marker shows no quarantine, as after `init`.
    pub(crate) skipped_quarantine: bool,
}

impl Marker {
    /// The stored end of a quarantine whose floor is provisional. A real one never ends at 0.
    pub(crate) const PROVISIONAL: u64 = 0;

    /// A marker from the fields that a store keeps. They imply the others.
    pub(crate) fn from_stored(
        incarnation: Incarnation,
        node_set: NodeSetConfig,
        quarantine: Range<u64>,
        floor: Option<u64>,
    ) -> Self {
        Self {
            provisional: floor.is_some() && quarantine.end == Self::PROVISIONAL,
            skipped_quarantine: quarantine.start == quarantine.end,
            ..Self::new(incarnation, node_set, quarantine.end, floor)
        }
    }

    /// Creates a marker from its fields.
    pub fn new(incarnation: Incarnation, node_set: NodeSetConfig, until: u64, floor: Option<u64>) -> Self {
        Self { incarnation, node_set, until, floor, provisional: false, skipped_quarantine: false }
    }

    /// The latest time at which the node is admitted even if too few other nodes reply: one longest
    /// TTL after [`until`](Marker::until), in the node's own time. At least one admitted node must
    /// reply. The result is never `None`.
    pub fn latest_admission(&self) -> Option<u64> {
        let max_ttl = micros(self.node_set.max_ttl);
        Some(self.until.saturating_add(max_ttl))
    }

    /// How much longer the node refuses new locks. `now` is its own time in microseconds. The time
    /// lasts until the end of the quarantine, and after that until the
    /// [latest admission](Marker::latest_admission). `None` if the node grants, or if the time is
    /// not known.
    pub fn grants_nothing_for(&self, now: u64) -> Option<Duration> {
        let is_admitted = self.floor.is_some();
        if is_admitted {
            return None;
        }

        let end = if now < self.until { self.until } else { self.latest_admission()? };
        if now >= end {
            return None;
        }
        Some(Duration::from_micros(end - now))
    }
}

/// The state of a node's marker, as a client knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemoryStatus {
    /// The node does not keep a marker, so it cannot be known whether it has forgotten something.
    Unguarded,
    /// Not known, because there is no connection.
    Unknown,
    /// Its current incarnation has no marker, so the node does not grant locks. Contains the
    /// configuration of an earlier incarnation, if one was found.
    Unmarked(Option<NodeSetConfig>),
    /// Its current incarnation has this marker.
    Marked(Marker),
}

impl MemoryStatus {
    pub(crate) fn marker(self) -> Option<Marker> {
        match self {
            Self::Marked(marker) => Some(marker),
            _ => None,
        }
    }

    pub(crate) fn incarnation(self) -> Option<Incarnation> {
        Some(self.marker()?.incarnation)
    }

    /// The configuration in the current marker, or in an earlier one.
    pub(crate) fn stored(self) -> Option<NodeSetConfig> {
        match self {
            Self::Marked(marker) => Some(marker.node_set),
            Self::Unmarked(earlier) => earlier,
            Self::Unguarded | Self::Unknown => None,
        }
    }

    /// The configuration of a node that is out of quarantine.
    pub(crate) fn admitted(self) -> Option<NodeSetConfig> {
        match self {
            // The write that ends a quarantine sets the floor.
            Self::Marked(marker) if marker.floor.is_some() => Some(marker.node_set),
            _ => None,
        }
    }

    /// Whether the node may grant new locks.
    pub(crate) fn may_grant(self) -> bool {
        self == Self::Unguarded || self.admitted().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_wait_counts_to_quarantine_end_then_latest_admission() {
        let config = NodeSetConfig::new(1, 1, 3, 2, Duration::from_secs(30));
        let marker = Marker::new(Incarnation::new(1), config, 100_000_000, None);
        let left = |marker: Marker, seconds: u64| {
            marker.grants_nothing_for(seconds * 1_000_000).map(|left| left.as_secs())
        };
        assert_eq!(
            [90, 100, 129, 130, 500].map(|now| left(marker, now)),
            [Some(10), Some(30), Some(1), None, None]
        );
        let changing = Marker { node_set: config.at(Stage::Closed), ..marker };
        assert_eq!([90, 100].map(|now| left(changing, now)), [Some(10), Some(30)]);
        assert_eq!(left(Marker { floor: Some(1), ..marker }, 90), None, "it is admitted");
    }
}
