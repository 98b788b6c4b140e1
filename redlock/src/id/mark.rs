//! Requests to change the marker of a node. The client decides about them, and the node carries
//! them out.

use std::time::Duration;

use crate::id::{Incarnation, Marker, NodeSetConfig};

/// Asks a node to change its marker.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct MarkRequest {
    /// The new configuration that the clients of the node agree on.
    pub node_set: NodeSetConfig,
    /// The change.
    pub mark: Mark,
}

/// A change of a node's marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// The node's data is new or not trusted. It must not grant new locks for this time, measured
    /// by its own clock from the creation of the marker.
    Quarantine {
        /// The new incarnation.
        incarnation: Incarnation,
        /// The duration of the quarantine.
        lasts: Duration,
    },
    /// Changes only the configuration. Allowed only during a quarantine.
    Join,
    /// Ends a quarantine with a final floor, because enough other nodes have reported how far their
    /// counters have come. Also makes a [provisional](crate::node::Marker::provisional) floor
    /// final. Refused before the quarantine is over.
    Admit {
        /// The minimum for the node's fencing counters.
        floor: u64,
    },
    /// Ends a quarantine with a [provisional](crate::node::Marker::provisional) floor, because too
    /// few other nodes reply.
    AdmitProvisionally {
        /// The minimum for the node's fencing counters.
        floor: u64,
        /// How long after the end of the quarantine the node must refuse this, by its own clock.
        after: Duration,
    },
    /// Admits the node immediately, whatever its marker says, because the operator confirms that
    /// nobody holds a lock. There is one exception, so that clients which do this at the same time
    /// agree: a node that is admitted with the same settings in another fleet only changes if
    /// `incarnation` is its own.
    Init {
        /// The incarnation of the node's data, if it has none.
        incarnation: Incarnation,
        /// The minimum for the node's fencing counters.
        floor: u64,
    },
    /// Raises the floor and changes the configuration, and nothing else.
    Raise {
        /// The minimum for the node's fencing counters.
        floor: u64,
    },
}

impl MarkRequest {
    /// The request that admits an etcd or ZooKeeper. They keep no marker, and ignore its content.
    pub(crate) fn init_of_ensemble() -> Self {
        let node_set = NodeSetConfig::new(0, 0, 1, 1, Duration::ZERO);
        Self::new(node_set, Mark::Init { incarnation: Incarnation::new(0), floor: 0 })
    }

    /// Creates a request from its fields.
    pub fn new(node_set: NodeSetConfig, mark: Mark) -> Self {
        Self { node_set, mark }
    }

    /// Whether this is a [`Mark::Init`] that must change nothing, because that of another client
    /// came first.
    #[allow(dead_code, reason = "a build may have no backend that keeps markers")]
    pub(crate) fn has_lost_to(&self, stored: &Marker) -> bool {
        let Mark::Init { incarnation, .. } = self.mark else { return false };

        // A request that names the node's incarnation was made with knowledge of its marker.
        if incarnation == stored.incarnation {
            return false;
        }

        let is_admitted = stored.floor.is_some();
        let is_in_other_fleet = stored.node_set.fleet != self.node_set.fleet;
        is_admitted && is_in_other_fleet && stored.node_set.has_settings_of(&self.node_set)
    }
}
