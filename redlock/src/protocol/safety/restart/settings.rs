//! Decides whose settings apply when markers and clients disagree.
//!
//! Admitted nodes decide. If there are none, the largest `maxExpiration` wins, because a quarantine that is
//! too long is safe.

use super::{ConfigMismatch, ObservedNode, mismatch_except_fleet};
use crate::id::{MemoryStatus, NodeSetConfig, Stage};

/// The support in the markers for a client's `maxExpiration`, number of nodes and quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Support {
    /// Other settings prevail. The client must write nothing.
    Opposed,
    /// No marker decides.
    Open,
    /// The client's settings prevail among the known markers.
    Leading,
    /// A majority of all nodes is admitted with them, so no client with other settings gets a lock.
    Majority,
}

impl Support {
    pub(super) fn of(ours: &NodeSetConfig, seen: &[ObservedNode], has_epochs: bool) -> Self {
        let statuses = || seen.iter().map(|seen| seen.status);
        let mut deciding: Vec<_> = statuses()
            .filter_map(MemoryStatus::admitted)
            .filter(|theirs| theirs.fleet == ours.fleet)
            .collect();
        let are_admitted = !deciding.is_empty();
        if !are_admitted {
            deciding.extend(statuses().filter_map(MemoryStatus::stored));
        }
        let (mut equal, mut shorter, mut other) = (0_usize, 0_usize, 0_usize);
        for theirs in &deciding {
            match mismatch_except_fleet(theirs, ours, has_epochs) {
                None => equal += 1,
                Some(ConfigMismatch::MaxTtl { theirs, ours }) if theirs < ours => shorter += 1,
                Some(ConfigMismatch::MaxTtl { .. } | ConfigMismatch::Size { .. }) => other += 1,
                Some(_) => {}
            }
        }
        if are_admitted && equal > seen.len() / 2 {
            Self::Majority
        } else if equal > 0 && other == 0 && (equal >= shorter || !are_admitted) {
            Self::Leading
        } else if shorter + other > 0 {
            Self::Opposed
        } else {
            Self::Open
        }
    }

    /// Whether this marker was left by a client with wrong settings, and must give way to a new quarantine.
    pub(super) fn overrules(
        self,
        status: MemoryStatus,
        mismatch: ConfigMismatch,
        ours: &NodeSetConfig,
    ) -> bool {
        let Some(theirs) = status.stored() else { return false };
        let is_quarantined = matches!(status, MemoryStatus::Marked(marker) if marker.floor.is_none());
        let is_same_fleet = theirs.fleet == ours.fleet;
        // A node that serves another list of nodes must be left alone.
        let is_our_node = match mismatch {
            ConfigMismatch::MaxTtl { .. } if theirs.nodes == ours.nodes => is_same_fleet || is_quarantined,
            ConfigMismatch::MaxTtl { .. } | ConfigMismatch::Size { .. } => is_same_fleet && is_quarantined,
            _ => false,
        };
        let prevails = match self {
            Self::Majority => true,
            Self::Leading => is_quarantined && theirs.max_ttl <= ours.max_ttl,
            Self::Open | Self::Opposed => false,
        };
        is_our_node && prevails && theirs.epoch <= ours.epoch && theirs.stage == Stage::Settled
    }
}
