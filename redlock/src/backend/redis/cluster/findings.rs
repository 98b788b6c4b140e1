//! The findings of a Cluster as one node.

use crate::backend::common::findings;
use crate::node::{Code, CodedKind};

/// Merges the masters' findings. Cluster mode is expected here, so that finding is dropped.
pub(super) fn merge(masters: &[(&str, Vec<CodedKind>)]) -> Vec<CodedKind> {
    let mut merged = findings::merge(masters);
    merged.retain(|finding| finding.code != Code::ClusterMember);
    merged
}

/// The note that every Cluster gets, in place of [`Code::ClusterMember`].
pub(super) fn no_restart_guard() -> CodedKind {
    Code::NoRestartGuard
        .note(
            "is a Cluster, which has no restart guard: after a failover or restart it can grant \
               a held lock again",
        )
        .with_advice("use independent masters if two holders would do harm")
}
