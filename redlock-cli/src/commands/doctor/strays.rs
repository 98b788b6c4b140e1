//! Finds long keys whose release a node has missed.

use std::collections::BTreeMap;

use redlock::preflight::{Finding, Severity};
use redlock::{LockName, LocksBuilder};
use tokio::task::JoinSet;

use super::codes;
use crate::permits::readable_name;

const ADVICE: &str = "run `redlock wait`, which removes such keys";

/// A search in the background, which ends when this is dropped.
pub(super) struct Search(JoinSet<Vec<Finding>>);

impl Search {
    pub(super) fn start(builder: &LocksBuilder, nodes: usize) -> Self {
        let mut task = JoinSet::new();

        // With one or two nodes, a key that remains is a lock that is taken.
        if nodes >= 3 {
            task.spawn(search(builder.clone()));
        }
        Self(task)
    }

    /// One finding for each node with stray keys. There are none if the nodes cannot be searched,
    /// because other findings then have the cause, or the store cannot list its locks.
    pub(super) async fn findings(self) -> Vec<Finding> {
        self.0.join_all().await.concat()
    }
}

async fn search(builder: LocksBuilder) -> Vec<Finding> {
    let Ok(inspector) = builder.inspector().await else { return Vec::new() };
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
