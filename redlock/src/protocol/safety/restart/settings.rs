//! Decides whose settings apply when markers and clients disagree.
//!
//! Admitted nodes decide. If there are none, the largest `maxExpiration` wins, because a quarantine
//! that is too long is safe.

use super::{ConfigMismatch, NodeSets, ObservedNode, mismatch_except_fleet};
use crate::id::{MemoryStatus, NodeSetConfig, Stage};

/// How strongly the markers agree with a client's `maxExpiration`, node count and quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    /// Other settings prevail. The client must write nothing.
    Opposed,
    /// None of the markers speaks for or against the client's settings.
    Open,
    /// The client's settings prevail among the known markers.
    Leading,
    /// A majority of all nodes is admitted with the client's settings, so clients with other
    /// settings cannot get a lock.
    Majority,
}

impl Support {
    /// Compares the client's settings with the markers of our fleet's admitted nodes. If there are
    /// no such nodes, all markers are used. Each marker has *equal* settings, a *shorter*
    /// `maxExpiration`, or *other* settings. The first row that applies decides.
    ///
    /// | markers | support |
    /// |---|---|
    /// | A majority of all nodes is admitted and equal | `Majority` |
    /// | Some are *equal*, none has *other* settings, and admitted *shorter* ones do not outnumber the *equal* ones | `Leading` |
    /// | Some are shorter or other | `Opposed` |
    /// | Otherwise | `Open` |
    pub(super) fn of(ours: &NodeSetConfig, seen: &[ObservedNode], sets: NodeSets) -> Self {
        let admitted = seen.iter().filter_map(|node| node.status.admitted());
        let mut deciding: Vec<_> = admitted.filter(|theirs| theirs.fleet == ours.fleet).collect();
        let are_admitted = !deciding.is_empty();
        if !are_admitted {
            deciding.extend(seen.iter().filter_map(|node| node.status.stored()));
        }

        let mut equal = 0;
        let mut shorter = 0;
        let mut other = 0;
        for theirs in &deciding {
            match mismatch_except_fleet(theirs, ours, sets) {
                None => equal += 1,
                Some(ConfigMismatch::MaxTtl { theirs, ours }) if theirs < ours => shorter += 1,
                Some(ConfigMismatch::MaxTtl { .. } | ConfigMismatch::Size { .. }) => other += 1,
                // A marker of another node set counts for neither side.
                Some(_) => {}
            }
        }

        if are_admitted && equal > seen.len() / 2 {
            return Self::Majority;
        }

        let is_outnumbered = are_admitted && shorter > equal;
        if equal > 0 && other == 0 && !is_outnumbered {
            return Self::Leading;
        }

        if shorter > 0 || other > 0 { Self::Opposed } else { Self::Open }
    }

    /// Whether this marker was left by a client with wrong settings, and must give way to a new
    /// quarantine.
    ///
    /// | difference | fleet | node | `Majority` | `Leading` |
    /// |---|---|---|---|---|
    /// | `maxExpiration`, in a set of our size | any | in quarantine | yes | unless its `maxExpiration` is longer |
    /// | `maxExpiration`, in a set of our size | ours | admitted or restarted | yes | no |
    /// | size or quorum | ours | in quarantine | yes | unless its `maxExpiration` is longer |
    ///
    /// All other markers are kept, because they may belong to another list of nodes. Markers of a
    /// later set, or of a set that is changing, are always kept.
    pub(super) fn overrules(
        self,
        status: MemoryStatus,
        mismatch: ConfigMismatch,
        ours: &NodeSetConfig,
    ) -> bool {
        let Some(theirs) = status.stored() else { return false };
        if theirs.epoch > ours.epoch || theirs.stage != Stage::Settled {
            return false;
        }

        let is_our_fleet = theirs.fleet == ours.fleet;
        let is_quarantined = status.marker().is_some_and(|marker| marker.floor.is_none());
        let is_replaceable = match mismatch {
            ConfigMismatch::MaxTtl { .. } if theirs.nodes == ours.nodes => is_our_fleet || is_quarantined,
            // The size or the quorum differs.
            ConfigMismatch::MaxTtl { .. } | ConfigMismatch::Size { .. } => is_our_fleet && is_quarantined,
            _ => false,
        };
        if !is_replaceable {
            return false;
        }

        match self {
            Self::Majority => true,
            // Only replace a marker if its quarantine would not get shorter, because clients with
            // the other settings may still hold locks.
            Self::Leading => is_quarantined && theirs.max_ttl <= ours.max_ttl,
            Self::Open | Self::Opposed => false,
        }
    }
}
