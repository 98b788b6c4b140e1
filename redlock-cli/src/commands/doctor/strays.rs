//! Finds long keys whose release a node has missed.

use std::collections::BTreeMap;

use redlock::preflight::{Finding, Severity};
use redlock::{LockName, LocksBuilder, Readiness};

use super::codes;
use crate::permits::readable_name;

const ADVICE: &str = "run `redlock wait`, which removes such keys. The next use of each lock does so too";

/// One finding for each node with stray keys. There are none if the nodes cannot be searched, because
/// other findings then have the cause, or the store cannot list its locks.
pub(super) async fn findings(builder: &LocksBuilder, readiness: &Readiness) -> Vec<Finding> {
    // With one or two nodes, a key that remains is a lock that is taken.
    if !readiness.is_ready() || readiness.quorum.nodes() < 3 {
        return Vec::new();
    }

    let Ok(inspector) = builder.clone().inspector().await else { return Vec::new() };
    let mut by_node = BTreeMap::<_, Vec<_>>::new();
    for (name, node) in inspector.stray_keys().await.unwrap_or_default() {
        by_node.entry(node).or_default().push(name);
    }

    by_node.iter().filter_map(|(node, names)| finding(node, names)).collect()
}

fn finding(node: &str, names: &[LockName]) -> Option<Finding> {
    let (first, others) = names.split_first()?;
    let first = readable_name(first);
    let what = match others.len() {
        0 => format!("it has missed the release of the lock {first}, and refuses that lock"),
        more => format!("it has missed the release of the lock {first} and of {more} more, and refuses them"),
    };
    Some(codes::finding(codes::STRAY_KEY, Severity::Warning, Some(node), what, Some(ADVICE)))
}
