//! Finds out whether there are records of `--once-per` to copy.
//!
//! A copy scans all keys even if it finds nothing. This search runs beside the one for locks, so it
//! takes no extra time.

use std::sync::Arc;
use std::time::Duration;

use redlock::node::{Node, PeriodScope};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time that a node gets for one page of its list.
const PAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// The search gives up after this many pages, in case a server's cursor never ends.
const MAX_PAGES: usize = 100_000;

/// A search in the background, which ends when this is dropped.
pub(super) struct RecordSearch(JoinSet<bool>);

impl RecordSearch {
    pub(super) fn start(nodes: &[Arc<dyn Node>]) -> Self {
        // A single node has nobody to copy from.
        if nodes.len() == 1 {
            return Self(JoinSet::new());
        }

        Self(nodes.iter().cloned().map(may_have_records).collect())
    }

    /// Whether a node has a record, or has not given its whole list.
    pub(super) async fn needs_copy(self) -> bool {
        self.0.join_all().await.contains(&true)
    }
}

async fn may_have_records(node: Arc<dyn Node>) -> bool {
    let mut request = node.list_periods(PeriodScope::AllPrefixes);
    for _ in 0..MAX_PAGES {
        let Ok(Ok(page)) = timeout(PAGE_TIMEOUT, request).await else { return true };
        if !page.names.is_empty() {
            return true;
        }

        let Some(next) = page.next else { return false };
        request = next;
    }
    true
}
