//! Finds and removes stray keys, by the rules of `protocol::safety::strays`.
//!
//! No timer runs here. A check starts when a vote suggests a stray key, and a later vote continues it.

mod search;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use crate::engine::fleet::Driver;
use crate::engine::query::inspect::{ListError, LongKeys, inspect_all_nodes};
use crate::engine::stray_checks::Announced;
use crate::id::LockName;
use crate::node::{LockMode, ReleaseRequest};
use crate::protocol::safety::long_keys::time_without_spare;
use crate::protocol::safety::query::{Content, Snapshot};
use crate::protocol::safety::strays::{StrayRules, Suspect, Suspects};
use crate::telemetry::events;
pub(crate) use search::find;

/// One snapshot shows the end of the round, and two more confirm the stray.
const MAX_SNAPSHOTS: usize = 3;
/// The time in which a round that is under way reaches all nodes.
const ROUND_TIME: Duration = Duration::from_secs(1);
/// The number of names that a search checks concurrently.
const MAX_CONCURRENT_CHECKS: usize = 256;

/// Checks a name in the background, unless that has just happened.
pub(crate) fn start_check(driver: &Arc<Driver>, name: &LockName, announced: Announced) {
    let Some(check) = Check::begin(driver, name) else { return };

    driver.spawn_service(async move {
        check.run(announced.max_ttl).await;
        drop(announced);
    });
}

/// The check of one name. It keeps its findings for the next one, even if it is cancelled.
struct Check {
    driver: Arc<Driver>,
    name: LockName,
    suspects: Suspects,
}

impl Check {
    fn begin(driver: &Arc<Driver>, name: &LockName) -> Option<Self> {
        if !driver.protections.stray_removal() {
            return None;
        }

        let suspects = driver.strays.begin_check(name, driver.env.now())?;
        Some(Self { driver: Arc::clone(driver), name: name.clone(), suspects })
    }

    async fn run(mut self, max_ttl: Duration) {
        let driver = &self.driver;
        let rules = StrayRules { max_ttl, drift: driver.drift, protections: driver.protections };

        for _ in 0..MAX_SNAPSHOTS {
            let asked = driver.env.now();
            let snapshot = snapshot_of(driver, &self.name).await;
            let needs_another = self.suspects.observe(&snapshot, &(asked..driver.env.now()), rules);

            for stray in self.suspects.strays() {
                remove(driver, &self.name, stray, &snapshot).await;
            }
            if !needs_another {
                return;
            }
        }
    }
}

impl Drop for Check {
    fn drop(&mut self) {
        self.driver.strays.end_check(&self.name, std::mem::take(&mut self.suspects), self.driver.env.now());
    }
}

async fn snapshot_of(driver: &Driver, name: &LockName) -> Snapshot {
    inspect_all_nodes(driver, name.clone(), driver.node_timeout).await.snapshot()
}

/// Releases a stray key on the nodes that have shown it. A failure is left to the next check.
async fn remove(driver: &Driver, name: &LockName, stray: &Suspect, seen: &Snapshot) {
    let Some(token) = stray.owner.token() else { return };
    let mut request = ReleaseRequest::new(name.clone(), token, None);
    request.mode = if stray.is_reader { LockMode::Shared } else { LockMode::Exclusive };

    let nodes = (0..seen.nodes.len()).filter(|&node| seen.nodes[node].key_of(stray.owner).is_some());
    for (node, reply) in driver.release(nodes.collect(), &request, driver.node_timeout).await {
        if reply.is_ok_and(|released| released.was_held) {
            events::stray_key_removed(name, driver.nodes()[node].address());
        }
    }
}

async fn find_long_keys(driver: &Driver, max_ttl: Duration) -> Result<LongKeys<'_>, ListError> {
    LongKeys::find(driver, Vec::from_iter(0..driver.quorum.nodes()), driver.quorum, max_ttl).await
}

/// The lock that a restart of one node could free early, and how long that remains so. Removes the
/// stray keys among such locks.
pub(crate) async fn lock_without_spare(
    driver: &Arc<Driver>,
    max_ttl: Duration,
) -> Result<Option<(LockName, Duration)>, ListError> {
    let quorum = driver.quorum;
    if quorum.nodes() == 1 {
        return Ok(None);
    }

    let mut keys = find_long_keys(driver, max_ttl).await?;
    let rule = |owner, contents: &[Content]| time_without_spare(owner, contents, quorum, max_ttl);
    let names = keys.retain(rule);
    if names.is_empty() {
        return Ok(None);
    }

    let check = |name: LockName| async move {
        if let Some(check) = Check::begin(driver, &name) {
            check.run(max_ttl).await;
        }
    };
    futures::stream::iter(names).for_each_concurrent(MAX_CONCURRENT_CHECKS, check).await;

    // Read again, because a lock may just have been on its way to the nodes, or from them.
    driver.env.sleep_until(driver.env.now().saturating_add(ROUND_TIME)).await;
    keys.read_again().await;
    Ok(keys.longest(rule))
}
