//! Finds the locks that `init` would put at risk.
//!
//! `init` ends all quarantines. A node that has forgotten a held lock can then grant it again.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join_all, select};

use crate::env::Env;
use crate::id::LockName;
use crate::node::{Cause, Node, NodeError, NodeErrorKind};

/// The minimum time that a node gets to list its locks.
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
    // Allow one timeout for listing the names, and one for inspecting them.
    let timeout = node_timeout.saturating_mul(2).max(MIN_TIMEOUT);
    join_all(nodes.iter().map(|node| held_on(env, node, timeout))).await
}

/// Like [`find_held`], within a timeout.
async fn held_on(env: &dyn Env, node: &Arc<dyn Node>, timeout: Duration) -> Result<Vec<LockName>, NodeError> {
    let held = Box::pin(find_held(env, node));
    let timer = env.sleep_until(env.now().saturating_add(timeout));

    match select(held, timer).await {
        Either::Left((held, _)) => held,
        Either::Right(_) => {
            let detail = format!("its locks were not listed within {timeout:?}");
            Err(NodeError::not_applied(&node.address().into(), NodeErrorKind::Timeout, detail))
        }
    }
}

/// The locks that are held on a node, among the first [`MAX_INSPECTED`] names that it lists.
/// The caller must set a timeout, because the retries have no limit.
async fn find_held(env: &dyn Env, node: &Arc<dyn Node>) -> Result<Vec<LockName>, NodeError> {
    let mut names = loop {
        match known_names(node).await {
            // Retry after a pause. Another client has changed the marker, and the backend is
            // rereading it.
            Err(error) if error.kind == NodeErrorKind::NotReady => {
                env.sleep_until(env.now().saturating_add(RETRY_PAUSE)).await;
            }
            names => break names?,
        }
    };
    names.truncate(MAX_INSPECTED);

    let replies = join_all(names.iter().map(|name| Arc::clone(node).inspect(name.clone()))).await;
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

/// The names that a node lists. A node in quarantine may have forgotten others.
async fn known_names(node: &Arc<dyn Node>) -> Result<Vec<LockName>, NodeError> {
    let mut names = Vec::new();
    let mut next = Some(Arc::clone(node).list());
    while let Some(request) = next {
        let page = match request.await {
            Err(error) if error.cause == Cause::Quarantined => break,
            page => page?,
        };
        names.extend(page.names);
        next = page.next;
    }
    Ok(names)
}
