//! Searches all names for stray keys, for an operator's report.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use super::{MAX_CONCURRENT_CHECKS, ROUND_TIME, find_long_keys, snapshot_of};
use crate::engine::fleet::Driver;
use crate::engine::query::inspect::ListError;
use crate::id::LockName;
use crate::protocol::safety::query::Content;
use crate::protocol::safety::strays::{is_outvoted, long_owners};

/// The locks that seem to have a stray key, each with the address of such a node. Changes nothing.
pub(crate) async fn find(driver: &Driver, max_ttl: Duration) -> Result<Vec<(LockName, Arc<str>)>, ListError> {
    let quorum = driver.quorum;

    // With one or two nodes, any key blocks a quorum.
    if quorum.blocked_by(1) {
        return Ok(Vec::new());
    }

    // Operators alert on refusals, and a routine report must not cause one.
    let mut servers = (0..quorum.nodes()).filter_map(|node| driver.checks.passed(node));
    if servers.any(|server| server.identity.may_log_refused_list) {
        return Ok(Vec::new());
    }

    let is_on_minority = |owner, contents: &[Content]| {
        let nodes = contents.iter().filter(|node| node.keys().iter().any(|key| key.owner == owner)).count();
        (nodes > 0 && !quorum.blocked_by(nodes)).then_some(Duration::ZERO)
    };
    let mut keys = find_long_keys(driver, max_ttl).await?;
    if keys.retain(is_on_minority).is_empty() {
        return Ok(Vec::new());
    }

    // Only a key that stays is no part of a round.
    driver.env.sleep_until(driver.env.now().saturating_add(ROUND_TIME)).await;
    keys.read_again().await;

    let mut snapshots = futures::stream::iter(keys.retain(is_on_minority))
        .map(|name| async move { (snapshot_of(driver, &name).await, name) })
        .buffered(MAX_CONCURRENT_CHECKS);

    let mut found = Vec::new();
    while let Some((snapshot, name)) = snapshots.next().await {
        let mut strays = long_owners(&snapshot, max_ttl);
        strays.retain(|&(owner, _)| is_outvoted(&snapshot, owner));

        for (node, reply) in driver.nodes().iter().zip(&snapshot.nodes) {
            if strays.iter().any(|&(owner, _)| reply.key_of(owner).is_some()) {
                found.push((name.clone(), node.address().into()));
            }
        }
    }
    Ok(found)
}
