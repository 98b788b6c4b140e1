//! Lists all locks that are held.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::{LockView, Occupancy, RETRY_PAUSES, inspect_with_retries};
use crate::engine::fleet::Driver;
use crate::engine::fleet::report::in_one_line;
use crate::id::{LockName, debug_as_message};
use crate::node::{NodeError, NodeErrorKind};
use crate::protocol::safety::admit::Purpose;

/// How many names are inspected side by side.
const MAX_CONCURRENT_INSPECTIONS: usize = 64;

/// The list of locks may be incomplete: too few nodes have listed their locks, or a lock's holder is unknown.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub struct ListError {
    /// How many nodes have listed their locks. Nodes that have lost their data, or belong to another set, do not count.
    pub listed: usize,
    /// The number of nodes that together show every held lock.
    pub needed: usize,
    /// The nodes that are the cause, with the reasons.
    pub nodes: Vec<NodeError>,
    /// The locks that were found, sorted by name. Each is [held or unknown](LockView::occupancy).
    pub found: Vec<LockView>,
}

debug_as_message!(ListError);

impl fmt::Display for ListError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { listed, needed, nodes, found } = self;
        f.write_str("the list may be incomplete: ")?;
        let unknown: Vec<_> = unknown(found).collect();
        match unknown.as_slice() {
            _ if listed < needed => {
                let s = if *needed == 1 { "" } else { "s" };
                write!(f, "it needs the locks of {needed} node{s}, and has those of {listed}")?;
            }
            [one] => write!(f, "{} may be held", one.name)?,
            several => write!(f, "{} more locks may be held", several.len())?,
        }
        if nodes.is_empty() { Ok(()) } else { write!(f, " ({})", in_one_line(nodes)) }
    }
}

fn unknown(views: &[LockView]) -> impl Iterator<Item = &LockView> {
    views.iter().filter(|view| view.occupancy() == Occupancy::Unknown)
}

/// All locks that somebody holds.
pub(crate) async fn list(driver: &Driver, timeout: Duration) -> Result<Vec<LockView>, ListError> {
    let validator = driver.query_validator(Purpose::Query);
    let needed = validator.witnesses();
    let (mut names, mut replies) = (BTreeSet::new(), Vec::new());
    let ask = |node| async move { (node, names_and_clock_of(driver, node).await) };
    let started = driver.time_round();
    let mut lists: FuturesUnordered<_> = (0..driver.nodes().len()).map(ask).collect();
    while (validator.count(&replies) < needed || validator.awaits_second_fleet(&replies))
        && let Some((node, reply)) = lists.next().await
    {
        replies.push((node, reply.map(|found| names.extend(found))));
    }
    drop(lists);
    validator.validate(&mut replies);
    let listed = replies.iter().filter(|(_, reply)| reply.is_ok()).count();
    driver.log_list("list", started, listed >= needed, &replies);

    let mut nodes: Vec<NodeError> = replies.into_iter().filter_map(|(_, reply)| reply.err()).collect();
    let looks = futures::stream::iter(names).map(|name| inspect_with_retries(driver, name, timeout));
    let looks = looks
        .buffered(MAX_CONCURRENT_INSPECTIONS)
        .filter(|view| std::future::ready(!view.is_held_by_nobody()));
    let found: Vec<LockView> = looks.collect().await;
    if listed >= needed {
        let Some(errors) = unknown(&found).next().map(LockView::doubts) else { return Ok(found) };
        nodes = errors;
    }
    Err(ListError { listed, needed, nodes, found })
}

/// A list does not show the node's time. So this reads the clock afterwards: if it was set forward, keys are missing.
async fn names_and_clock_of(driver: &Driver, node: usize) -> Result<BTreeSet<LockName>, NodeError> {
    let names = names_of(driver, node).await?;
    if driver.health.is_some() && driver.nodes()[node].abilities().settable_clock {
        driver
            .probe_each([node], driver.admin_timeout())
            .await
            .into_iter()
            .try_for_each(|(_, reply)| reply.map(drop))?;
    }
    Ok(names)
}

/// The names of one node. A node whose marker has just changed is asked again.
async fn names_of(driver: &Driver, node: usize) -> Result<BTreeSet<LockName>, NodeError> {
    for pause in RETRY_PAUSES {
        match driver.list(node).await {
            Err(error) if error.kind == NodeErrorKind::NotReady => {}
            reply => return reply,
        }
        driver.env.sleep_until(driver.env.now().saturating_add(pause)).await;
    }
    driver.list(node).await
}
