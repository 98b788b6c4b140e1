//! Finds the locks that `init` would put at risk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};

use crate::compact::join_all;
use crate::engine::fleet::Driver;
use crate::env::Env;
use crate::id::{LockName, MemoryStatus};
use crate::node::{Node, NodeError, NodeErrorKind};
use crate::telemetry::events;

/// The minimum time that a node gets to list its locks.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The number of names that are inspected on a node.
const MAX_INSPECTED: usize = 1_000;
/// The number of names in a warning.
const MAX_LOGGED: usize = 10;

pub(crate) async fn warn_of_held_locks(driver: &Driver) {
    let is_used = |node: &&Arc<dyn Node>| node.standing() != MemoryStatus::Unmarked(None);
    let used: Vec<_> = driver.nodes().iter().filter(is_used).cloned().collect();
    let lists = held_locks(&*driver.env, &used, driver.node_timeout).await;
    let held: BTreeSet<_> = lists.into_iter().flatten().flatten().collect();
    if !held.is_empty() {
        let names: Vec<_> = held.iter().take(MAX_LOGGED).map(ToString::to_string).collect();
        let more = if held.len() > MAX_LOGGED { " and more" } else { "" };
        let found = format!("init runs while locks are held: {}{more}", names.join(", "));
        events::preflight_warning("", &found, "stop their holders: other clients may get these locks too");
    }
}

/// The locks that are held on each node.
pub(crate) async fn held_locks(
    env: &dyn Env,
    nodes: &[Arc<dyn Node>],
    node_timeout: Duration,
) -> Vec<Result<Vec<LockName>, NodeError>> {
    // The list and the inspections follow each other.
    let timeout = node_timeout.saturating_mul(2).max(MIN_TIMEOUT);
    join_all(nodes.iter().map(|node| held_on(env, node, timeout))).await
}

async fn held_on(env: &dyn Env, node: &Arc<dyn Node>, timeout: Duration) -> Result<Vec<LockName>, NodeError> {
    let held = Box::pin(async {
        let mut names = loop {
            match Arc::clone(node).list().await {
                // Another client has changed the marker, which the node now reads again.
                Err(error) if error.kind == NodeErrorKind::NotReady => {
                    env.sleep_until(env.now().saturating_add(RETRY_PAUSE)).await
                }
                names => break names?,
            }
        };
        names.truncate(MAX_INSPECTED);
        let replies = join_all(names.iter().map(|name| Arc::clone(node).inspect(name.clone()))).await;
        let mut held = Vec::new();
        for (name, reply) in names.into_iter().zip(replies) {
            match reply {
                Ok(found) => held.extend(found.held.then_some(name)),
                Err(error) if error.kind == NodeErrorKind::WrongType => {}
                Err(error) => return Err(error),
            }
        }
        Ok(held)
    });
    match select(held, env.sleep_until(env.now().saturating_add(timeout))).await {
        Either::Left((held, _)) => held,
        Either::Right(_) => {
            let detail = format!("its locks were not listed within {timeout:?}");
            Err(NodeError::without_effect(&node.address().into(), NodeErrorKind::Timeout, detail))
        }
    }
}
