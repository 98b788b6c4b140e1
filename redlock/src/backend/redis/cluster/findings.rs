//! The findings of a Cluster as one node.

use crate::backend::examine::findings;
use crate::node::{Code, Finding};

/// Merges the masters' findings. Cluster mode is expected here, so that finding is dropped.
pub(super) fn merge(masters: &[(&str, Vec<Finding>)]) -> Vec<Finding> {
    let mut merged = findings::merge(masters);
    merged.retain(|finding| !finding.is(Code::ClusterMember));
    merged
}

/// The note that every Cluster gets, in place of [`Code::ClusterMember`].
pub(super) fn no_restart_guard() -> Finding {
    Code::NoRestartGuard
        .note(
            "is a Cluster, which has no restart guard: after a failover or restart it can grant \
               a held lock again",
        )
        .with_advice("use independent masters if two holders would do harm")
}
