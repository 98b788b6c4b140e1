//! Lists all locks that are held.

mod error;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::LockView;
use super::rounds::{RETRY_PAUSES, inspect_with_retries};
use crate::engine::fleet::{Driver, IndexedReply, QueryValidator, count_validated};
use crate::id::LockName;
use crate::node::{Cause, NodeError, NodeErrorKind};
use crate::protocol::safety::validation::Purpose;
pub use error::ListError;

/// How many names are inspected concurrently. This only bounds the memory: flow control decides how
/// many requests are in flight, and sends renewals first.
pub(super) const MAX_CONCURRENT_INSPECTIONS: usize = 1_024;

fn unknown(views: &[LockView]) -> impl Iterator<Item = &LockView> {
    views.iter().filter(|view| view.is_in_doubt())
}

/// Whether the listed name is not a lock, because it belongs to another program or prefix.
fn is_foreign(view: &LockView) -> bool {
    let errors = view.nodes.iter().filter_map(|node| node.answer.as_ref().err());
    errors.filter(|error| error.cause == Cause::ForeignName).count() >= view.witnesses
}

/// Lists all held locks. If the list may be incomplete, returns an error that contains the locks
/// found so far.
pub(crate) async fn list(driver: &Driver, timeout: Duration) -> Result<Vec<LockView>, ListError> {
    let validator = driver.query_validator(Purpose::Query);
    let needed = validator.witnesses();
    let started = driver.time_round();
    let (names, replies) = collect_names(driver, &validator, needed).await;

    let replies = validator.validate(replies);
    let listed = count_validated(&replies);
    driver.log_list("list", started, listed >= needed, &replies);

    // A listed key does not prove that the lock is held, so inspect each name. Drop it only if it
    // certainly has no holder.
    let inspections = futures::stream::iter(names).map(|name| inspect_with_retries(driver, name, timeout));
    let views = inspections.buffered(MAX_CONCURRENT_INSPECTIONS);
    let found: Vec<LockView> = views
        .filter(|view| std::future::ready(!view.is_held_by_nobody() && !is_foreign(view)))
        .collect()
        .await;

    if listed < needed {
        let nodes = replies.into_iter().filter_map(|(_, reply)| reply.err()).collect();
        return Err(ListError { listed, needed, nodes, found });
    }

    // The error gives the causes for the first unknown lock only.
    let Some(undecided) = unknown(&found).next() else { return Ok(found) };
    Err(ListError { listed, needed, nodes: undecided.doubts(), found })
}

/// Collects lock names from the nodes until `needed` of them have returned a valid list. Returns
/// the names, and the outcome of each request that finished.
///
/// Also waits for any node that has ended up in another fleet (a separate group of voting nodes).
/// Our other nodes do not know about the locks that are held there.
async fn collect_names(
    driver: &Driver,
    validator: &QueryValidator<'_>,
    needed: usize,
) -> (BTreeSet<LockName>, Vec<IndexedReply<()>>) {
    let mut names = BTreeSet::new();
    let mut replies = Vec::new();
    let mut lists: FuturesUnordered<_> = (0..driver.nodes().len())
        .map(|node| async move { (node, names_and_clock_of(driver, node).await) })
        .collect();

    while validator.count(&replies) < needed || validator.awaits_second_fleet(&replies) {
        match lists.next().await {
            Some((node, Ok(found))) => {
                names.extend(found);
                replies.push((node, Ok(())));
            }
            Some((node, Err(error))) => replies.push((node, Err(error))),
            None => break,
        }
    }

    (names, replies)
}

/// Lists a node's names, and then refreshes the reading of its clock for the validation.
async fn names_and_clock_of(driver: &Driver, node: usize) -> Result<BTreeSet<LockName>, NodeError> {
    let names = names_of(driver, node).await?;

    // Check the clock with a probe, because a list does not include the time. A clock that jumped
    // forward may have expired keys early.
    let is_clock_watched = driver.restart_guard.is_some() && driver.nodes()[node].abilities().settable_clock;
    if is_clock_watched {
        for (_, reply) in driver.probe_each([node], driver.admin_timeout()).await {
            reply?;
        }
    }
    Ok(names)
}

/// Lists the lock names on one node. Retries if the node is not ready, which happens just after its
/// marker has changed.
pub(super) async fn names_of(driver: &Driver, node: usize) -> Result<BTreeSet<LockName>, NodeError> {
    for pause in RETRY_PAUSES {
        match driver.list(node).await {
            Err(error) if error.kind == NodeErrorKind::NotReady => {}
            reply => return reply,
        }
        driver.env.sleep_until(driver.env.now().saturating_add(pause)).await;
    }
    driver.list(node).await
}
