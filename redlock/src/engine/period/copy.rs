//! Copies all records to the nodes that lack them, after a restart or during a change of the node
//! set.
//!
//! This does not need a lock: a node keeps the record with the greatest version, so a copy cannot
//! undo a later write.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use super::{PeriodError, Register};
use crate::compact::join_all;
use crate::engine::fleet::{Driver, NameList};
use crate::id::{LockName, MemoryStatus};
use crate::node::{NodeError, PeriodScope};
use crate::protocol::Quorum;

/// The number of records that are read concurrently.
pub(super) const MAX_CONCURRENT_READS: usize = 64;

/// Copies all records to the `required` nodes, and to every other node that replies. Returns the
/// number of running periods.
///
/// `is_old` selects the nodes of the set before the change, and `before` is their quorum.
pub(crate) async fn copy_all(
    driver: &Arc<Driver>,
    is_old: impl Fn(usize) -> bool,
    before: Quorum,
    required: &[usize],
    timeout: Duration,
) -> Result<usize, PeriodError> {
    let copier = Copier { driver, before, required, timeout };

    // A node without a marker may ignore the scope, and would mix up names and full keys. Only
    // tests turn the safeguard off.
    let knows_scopes = !driver.statuses().contains(&MemoryStatus::Unguarded);
    if !knows_scopes || !driver.protections.copy_all_periods() {
        return copier.copy_own(&is_old).await;
    }

    // A list scans every key of a Redis, so avoid a second one if it cannot add anything.
    let all = copier.list(PeriodScope::AllPrefixes, &is_old).await;
    let covers_own = all.names.is_empty() || all.has_one_prefix(driver.nodes().len());
    let own = if covers_own { Ok(0) } else { copier.copy_own(&is_old).await };

    // Copy the records under all prefixes even if our own have failed. Return only this count,
    // because it includes them.
    own.and(copier.copy_listed(PeriodScope::AllPrefixes, all).await)
}

/// The parameters of [`copy_all`].
struct Copier<'a> {
    driver: &'a Arc<Driver>,
    before: Quorum,
    required: &'a [usize],
    timeout: Duration,
}

/// The merged lists of all nodes.
#[derive(Default)]
struct Listing {
    names: BTreeSet<LockName>,
    /// The nodes that have replied, with a list or a refusal.
    responsive: Vec<usize>,
    /// The number of lists from nodes of the old set.
    old_lists: usize,
    /// The error of each node that did not return a list.
    errors: Vec<NodeError>,
    /// The errors of the required nodes that are not responsive.
    skipped: Vec<NodeError>,
    /// The key prefix of each node that has told it.
    prefixes: Vec<Arc<str>>,
}

impl Listing {
    /// Whether all of these nodes are known to store a record under the same key.
    fn has_one_prefix(&self, nodes: usize) -> bool {
        self.prefixes.len() == nodes && self.prefixes.iter().all(|prefix| *prefix == self.prefixes[0])
    }
}

impl Copier<'_> {
    /// Copies the records under this client's key prefix. They are addressed by lock name rather
    /// than by full key, because the prefix may differ from node to node.
    async fn copy_own(&self, is_old: &impl Fn(usize) -> bool) -> Result<usize, PeriodError> {
        let listing = self.list(PeriodScope::OwnPrefix, is_old).await;
        self.copy_listed(PeriodScope::OwnPrefix, listing).await
    }

    /// Copies every record that the nodes have listed in `scope`. Copies as much as possible first,
    /// and then fails if a record or a required node may have been missed.
    async fn copy_listed(&self, scope: PeriodScope, listing: Listing) -> Result<usize, PeriodError> {
        let has_records = !listing.names.is_empty();
        let copied = self.copy_each(scope, listing.names, &listing.responsive).await;

        // Require lists from enough old nodes to overlap every old quorum. With fewer, a record
        // could be missed.
        let is_complete = self.before.blocked_by(listing.old_lists);
        if !is_complete {
            return Err(PeriodError::Unavailable { nodes: listing.errors });
        }

        let running = copied?;
        // Fail if a required node was unreachable, unless there were no records to copy.
        if has_records && !listing.skipped.is_empty() {
            return Err(PeriodError::Unavailable { nodes: listing.skipped });
        }
        Ok(running)
    }

    /// Lists the records of all nodes. Waits for every node rather than a quorum, because the
    /// fastest replies tend to come from empty nodes.
    async fn list(&self, scope: PeriodScope, is_old: &impl Fn(usize) -> bool) -> Listing {
        let driver = self.driver;
        let lists = join_all((0..driver.nodes().len()).map(|node| names_on(driver, node, scope))).await;

        let mut listing = Listing::default();
        for (node, list) in lists {
            match list {
                Ok(NameList { names, prefix }) => {
                    listing.responsive.push(node);
                    listing.names.extend(names);
                    listing.prefixes.extend(prefix);
                    // Count only lists from old nodes, because an added node has no records yet.
                    if is_old(node) {
                        listing.old_lists += 1;
                    }
                }
                Err(error) if error.kind.is_transient() => {
                    if self.required.contains(&node) {
                        listing.skipped.push(error.clone());
                    }
                    listing.errors.push(error);
                }
                // A node that refuses to list can still store records.
                Err(error) => {
                    listing.responsive.push(node);
                    listing.errors.push(error);
                }
            }
        }
        listing
    }

    /// Tries every record, so that a damaged or forbidden one does not stop the others. Returns the
    /// number of running periods, or the first error.
    async fn copy_each(
        &self,
        scope: PeriodScope,
        names: BTreeSet<LockName>,
        responsive: &[usize],
    ) -> Result<usize, PeriodError> {
        let mut copies = futures::stream::iter(names)
            .map(|name| self.copy_record(scope, name, responsive))
            .buffer_unordered(MAX_CONCURRENT_READS);

        let mut running = 0;
        let mut first_error = None;
        while let Some(result) = copies.next().await {
            match result {
                Ok(is_running) => running += usize::from(is_running),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }

        first_error.map_or(Ok(running), Err)
    }

    /// Copies the latest record of a name to the nodes that lack it. Returns whether its period is
    /// running.
    async fn copy_record(
        &self,
        scope: PeriodScope,
        name: LockName,
        responsive: &[usize],
    ) -> Result<bool, PeriodError> {
        let register = Register { scope, ..Register::new(self.driver, name, self.timeout) };
        let (reading, failed_reads) = register.read_awaiting(responsive).await?;
        let mut errors = register.repair(&reading).await;

        // A node that could not be read did not get a copy either.
        for (node, error) in failed_reads {
            if self.required.contains(&node) {
                errors.push(error);
            }
        }

        if !errors.is_empty() {
            return Err(PeriodError::Unavailable { nodes: errors });
        }
        Ok(reading.current().is_some())
    }
}

/// The names of the records on one node.
pub(super) async fn names_on(
    driver: &Driver,
    node: usize,
    scope: PeriodScope,
) -> (usize, Result<NameList, NodeError>) {
    let first = Arc::clone(&driver.nodes()[node]).list_periods(scope);
    (node, driver.collect_pages(node, first).await)
}
