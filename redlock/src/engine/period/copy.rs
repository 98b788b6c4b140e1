//! Copies all records to the nodes that lack them, during a change of the node set.
//!
//! This needs no lock: a node keeps the record with the greatest version, so a copy undoes no later write.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;

use super::query::{MAX_READS, names_on};
use super::register::Scope;
use super::{PeriodError, Register};
use crate::engine::driver::Driver;
use crate::id::LockName;
use crate::protocol::Quorum;

/// Returns the number of running periods. Every node that has replied has their records afterwards.
///
/// `is_old` selects the nodes of the set before the change, and `before` is their quorum.
pub(crate) async fn copy_all(
    driver: &Arc<Driver>,
    is_old: impl Fn(usize) -> bool,
    before: Quorum,
    timeout: Duration,
) -> Result<usize, PeriodError> {
    let copy = async |scope| {
        // Waits for every list, because an empty node is the first to finish.
        let lists = join_all((0..driver.nodes().len()).map(|node| names_on(driver, node, scope))).await;
        let (mut names, mut responsive, mut old_lists, mut errors) =
            (BTreeSet::new(), Vec::new(), 0, Vec::new());
        for (node, list) in lists {
            // A node that refuses to list can still store records.
            if !list.as_ref().is_err_and(|error| error.kind.is_transient()) {
                responsive.push(node);
            }
            match list {
                Ok(found) => {
                    names.extend(found);
                    // An added node has no records yet, so its list proves nothing.
                    old_lists += usize::from(is_old(node));
                }
                Err(error) => errors.push(error),
            }
        }
        let running = copy_each(driver, scope, names, &responsive, timeout).await;
        if before.blocked_by(old_lists) { running } else { Err(PeriodError::Unavailable { nodes: errors }) }
    };
    // Each node may have another prefix. The same name then has different keys.
    let own = copy(Scope::OwnPrefix).await;
    if !driver.protections.copy_all_periods() {
        return own;
    }
    own.and(copy(Scope::AllPrefixes).await)
}

/// Tries every record, so that a damaged or forbidden one stops no other. Returns the first error.
async fn copy_each(
    driver: &Arc<Driver>,
    scope: Scope,
    names: BTreeSet<LockName>,
    responsive: &[usize],
    timeout: Duration,
) -> Result<usize, PeriodError> {
    let copy = async |name| {
        let register = Register { scope, ..Register::new(driver, name, timeout) };
        let reading = register.read_awaiting(responsive).await?;
        match register.repair(&reading).await {
            nodes if nodes.is_empty() => Ok(usize::from(reading.current().is_some())),
            nodes => Err(PeriodError::Unavailable { nodes }),
        }
    };
    let copies = futures::stream::iter(names).map(copy).buffer_unordered(MAX_READS);
    copies.fold(Ok(0), async |sum, running| Ok(sum? + running?)).await
}
