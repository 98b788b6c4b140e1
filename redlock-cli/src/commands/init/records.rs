//! Finds out whether any node lacks a record of `--once-per`.
//!
//! A copy scans all keys even if it has nothing to do, and the library has usually just made one.
//! This search runs beside the one for locks, so it takes no extra time. Any doubt leads to a copy.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use redlock::LockName;
use redlock::node::{Node, NodeError, PeriodRequest, PeriodScope};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time for the rest of the lists, and for the comparison of their records.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The most records that are compared. They are all read at once.
const MAX_COMPARED: usize = 1_000;

/// A search in the background, which ends when this is dropped.
pub(super) struct RecordSearch(JoinSet<Result<Vec<LockName>, NodeError>>);

impl RecordSearch {
    pub(super) fn start(nodes: &[Arc<dyn Node>]) -> Self {
        // A single node has nobody to copy from.
        if nodes.len() == 1 {
            return Self(JoinSet::new());
        }

        Self(nodes.iter().cloned().map(names_on).collect())
    }

    /// Whether one of these nodes may lack a record, or a node has not given its whole list.
    pub(super) async fn needs_copy(self, nodes: &[Arc<dyn Node>]) -> bool {
        timeout(TIMEOUT, self.finds_no_difference(nodes)).await != Ok(true)
    }

    async fn finds_no_difference(self, nodes: &[Arc<dyn Node>]) -> bool {
        let mut names = BTreeSet::new();
        for list in self.0.join_all().await {
            let Ok(list) = list else { return false };
            names.extend(list);
        }
        if names.len() > MAX_COMPARED {
            return false;
        }

        let comparisons: JoinSet<_> =
            names.into_iter().map(|name| is_same_on_all(nodes.to_vec(), name)).collect();
        !comparisons.join_all().await.contains(&false)
    }
}

async fn names_on(node: Arc<dyn Node>) -> Result<Vec<LockName>, NodeError> {
    node.list_periods(PeriodScope::AllPrefixes).await?.into_all().await
}

/// Whether every node has the same record under this name.
async fn is_same_on_all(nodes: Vec<Arc<dyn Node>>, name: LockName) -> bool {
    let read = |node: Arc<dyn Node>| node.period(PeriodScope::AllPrefixes, PeriodRequest::read(name.clone()));
    let reads: JoinSet<_> = nodes.into_iter().map(read).collect();

    let records = reads.join_all().await;
    let Some(Ok(Some(first))) = records.first() else { return false };
    records.iter().all(|record| matches!(record, Ok(Some(other)) if other == first))
}
