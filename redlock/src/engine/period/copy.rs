//! Copies all records to the nodes that lack them, during a change of the node set.
//!
//! This needs no lock: a node keeps the record with the greatest version, so a copy undoes no later write.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use super::query::{MAX_CONCURRENT_READS, names_on};
use super::register::Scope;
use super::{PeriodError, Register};
use crate::compact::join_all;
use crate::engine::fleet::Driver;
use crate::id::LockName;
use crate::protocol::Quorum;

/// Returns the number of running periods. The `required` nodes have their records afterwards, and so has
/// every other one that has replied.
///
/// `is_old` selects the nodes of the set before the change, and `before` is their quorum.
pub(crate) async fn copy_all(
    driver: &Arc<Driver>,
    is_old: impl Fn(usize) -> bool,
    before: Quorum,
    required: &[usize],
    timeout: Duration,
) -> Result<usize, PeriodError> {
    let copy = async |scope| {
        // Waits for every list, because an empty node is the first to finish.
        let lists = join_all((0..driver.nodes().len()).map(|node| names_on(driver, node, scope))).await;
        let (mut names, mut responsive, mut old_lists, mut errors) =
            (BTreeSet::new(), Vec::new(), 0, Vec::new());
        let mut skipped = Vec::new();
        for (node, list) in lists {
            // A node that refuses to list can still store records.
            match list.as_ref().err().filter(|error| error.kind.is_transient()) {
                Some(error) if required.contains(&node) => skipped.push(error.clone()),
                Some(_) => {}
                None => responsive.push(node),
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
        let has_records = !names.is_empty();
        let running = copy_each(driver, scope, names, &responsive, required, timeout).await;
        match running {
            _ if !before.blocked_by(old_lists) => Err(PeriodError::Unavailable { nodes: errors }),
            Ok(_) if has_records && !skipped.is_empty() => Err(PeriodError::Unavailable { nodes: skipped }),
            running => running,
        }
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
    required: &[usize],
    timeout: Duration,
) -> Result<usize, PeriodError> {
    let copy = async |name| {
        let register = Register { scope, ..Register::new(driver, name, timeout) };
        let (reading, failed) = register.read_awaiting(responsive).await?;
        let mut nodes = register.repair(&reading).await;
        nodes.extend(failed.into_iter().filter(|(node, _)| required.contains(node)).map(|(_, error)| error));
        if nodes.is_empty() {
            Ok(usize::from(reading.current().is_some()))
        } else {
            Err(PeriodError::Unavailable { nodes })
        }
    };
    let copies = futures::stream::iter(names).map(copy).buffer_unordered(MAX_CONCURRENT_READS);
    copies.fold(Ok(0), async |sum, running| Ok(sum? + running?)).await
}
