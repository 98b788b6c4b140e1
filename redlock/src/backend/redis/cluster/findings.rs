//! The findings of a Cluster as one node.

use crate::backend::common::findings;
use crate::node::{FindingKind, Severity};

/// Merges the masters' findings. Cluster mode is expected here, so that finding is dropped.
pub(super) fn merge(masters: &[(&str, Vec<FindingKind>)]) -> Vec<FindingKind> {
    let mut merged = findings::merge(masters);
    merged.retain(|finding| !matches!(finding, FindingKind::ClusterMember));
    merged
}

/// The note that every Cluster gets, in place of [`FindingKind::ClusterMember`].
pub(super) fn no_restart_guard() -> FindingKind {
    FindingKind::Other {
        severity: Severity::Note,
        what: "is a Cluster, which has no restart guard: after a failover or restart it can grant \
               a held lock again"
            .to_owned(),
        advice: Some("use independent masters if two holders would do harm".to_owned()),
    }
}
