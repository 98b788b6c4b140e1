//! Finds the locks that `init` would put at risk.
//!
//! `init` ends all quarantines. A node that has forgotten a held lock can then grant it again.

use std::sync::Arc;
use std::time::Duration;

use crate::compact::join_all;
use crate::engine::dispatch::reply_within;
use crate::engine::fleet::requests::MAX_PAGES;
use crate::env::Env;
use crate::id::LockName;
use crate::node::{Cause, Node, NodeError, NodeErrorKind};

/// The minimum time that a node gets for one request.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause before asking a node for its locks again after it reported "not ready".
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The number of names that are inspected on a node.
const MAX_INSPECTED: usize = 1_000;

/// The locks that are held on each node. A list may be incomplete, because only `MAX_INSPECTED`
/// names are inspected.
pub(crate) async fn held_locks(
    env: &dyn Env,
    nodes: &[Arc<dyn Node>],
    node_timeout: Duration,
) -> Vec<Result<Vec<LockName>, NodeError>> {
    let timeout = node_timeout.saturating_mul(2).max(MIN_TIMEOUT);
    join_all(nodes.iter().map(|node| held_on(env, node, timeout))).await
}

/// The locks that are held on a node, among the first [`MAX_INSPECTED`] names that it lists.
///
/// The timeout applies to each request, because a Redis with many other keys needs many pages.
async fn held_on(env: &dyn Env, node: &Arc<dyn Node>, timeout: Duration) -> Result<Vec<LockName>, NodeError> {
    let mut names = names_when_ready(env, node, timeout).await?;
    names.truncate(MAX_INSPECTED);

    let address = node.address().into();
    let inspect =
        |name: &LockName| reply_within(env, &address, timeout, Arc::clone(node).inspect(name.clone()));
    let replies = join_all(names.iter().map(inspect)).await;

    let mut held = Vec::new();
    for (name, reply) in names.into_iter().zip(replies) {
        match reply {
            Ok(found) if found.held => held.push(name),
            Ok(_) => {}
            // The key is not a lock.
            Err(error) if error.kind == NodeErrorKind::WrongType => {}
            // The node lacks the name, and cannot tell whether it has forgotten a holder.
            Err(error) if error.cause == Cause::Quarantined => {}
            Err(error) => return Err(error),
        }
    }
    Ok(held)
}

/// As [`known_names`], but waits up to `timeout` for a node that is not ready. Another client may
/// have changed the marker, which the backend then rereads.
async fn names_when_ready(
    env: &dyn Env,
    node: &Arc<dyn Node>,
    timeout: Duration,
) -> Result<Vec<LockName>, NodeError> {
    let deadline = env.now().saturating_add(timeout);
    loop {
        match known_names(env, node, timeout).await {
            Err(error) if error.kind == NodeErrorKind::NotReady && env.now() < deadline => {
                env.sleep_until(env.now().saturating_add(RETRY_PAUSE)).await;
            }
            names => return names,
        }
    }
}

/// The names that a node lists, until there are enough to inspect. A node in quarantine may have
/// forgotten others.
async fn known_names(
    env: &dyn Env,
    node: &Arc<dyn Node>,
    timeout: Duration,
) -> Result<Vec<LockName>, NodeError> {
    let address = node.address().into();
    let mut names = Vec::new();
    let mut request = Arc::clone(node).list();

    for _ in 0..MAX_PAGES {
        let page = match reply_within(env, &address, timeout, request).await {
            Err(error) if error.cause == Cause::Quarantined => return Ok(names),
            page => page?,
        };
        names.extend(page.names);

        match page.next {
            Some(next) if names.len() < MAX_INSPECTED => request = next,
            _ => return Ok(names),
        }
    }

    // The error must be transient, because `init` ignores nodes that can never list their locks.
    let detail = format!("its locks were not listed within {MAX_PAGES} pages");
    Err(NodeError::not_applied(&address, NodeErrorKind::Timeout, detail))
}
