//! Finds and removes stray keys, by the rules of `protocol::safety::strays`.
//!
//! No timer runs here. A check starts when a vote suggests a stray key, and a later vote continues it.

mod search;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use crate::engine::fleet::Driver;
use crate::engine::query::inspect::{ListError, LongKeys, inspect_all_nodes};
use crate::env::lock;
use crate::id::{Instant, LockName};
use crate::node::{LockMode, ReleaseRequest};
use crate::protocol::safety::long_keys::time_without_spare;
use crate::protocol::safety::query::{Content, Snapshot};
use crate::protocol::safety::strays::{StrayRules, Suspect, Suspects};
use crate::telemetry::events;
pub(crate) use search::find;

/// The shortest time between two checks of one name.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// One snapshot shows the end of the round, and two more confirm the stray.
const MAX_SNAPSHOTS: usize = 3;
/// When a client has checked this many names, it forgets the older half.
const MAX_NAMES: usize = 1_024;
/// The time in which a round that is under way reaches all nodes.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// What one client knows about stray keys.
#[derive(Debug, Default)]
pub(crate) struct Strays {
    names: Mutex<HashMap<LockName, Checked>>,
    /// Each check in the background holds a receiver.
    running: watch::Sender<()>,
    /// Each release of this client that has missed a long key holds a clone.
    own: Arc<()>,
}

#[derive(Debug, Default)]
struct Checked {
    suspects: Suspects,
    /// `NEVER` during a check.
    next_check: Instant,
}

/// A check that a shutdown already waits for.
pub(crate) struct Announced {
    running: watch::Receiver<()>,
    max_ttl: Duration,
}

impl Strays {
    /// This wakes nobody, so it may run under a mutex.
    #[cold]
    pub(crate) fn announce(&self, max_ttl: Duration) -> Announced {
        Announced { running: self.running.subscribe(), max_ttl }
    }

    /// Completes when no check is running.
    pub(crate) async fn checked(&self) {
        self.running.closed().await;
    }

    /// Counts a long key that this client has failed to release, until the result is dropped.
    pub(crate) fn note_own(&self) -> Arc<()> {
        Arc::clone(&self.own)
    }

    pub(crate) fn own(&self) -> usize {
        Arc::strong_count(&self.own) - 1
    }

    /// Returns the suspects of this name, unless it has just been checked.
    fn begin_check(&self, name: &LockName, now: Instant) -> Option<Suspects> {
        let mut names = lock(&self.names);
        if names.len() >= MAX_NAMES {
            let mut times: Vec<_> = names.values().map(|checked| checked.next_check).collect();
            let (_, &mut median, _) = times.select_nth_unstable(MAX_NAMES / 2);
            names.retain(|_, checked| checked.next_check > median);
        }

        let checked = names.entry(name.clone()).or_default();
        if now < checked.next_check {
            return None;
        }

        checked.next_check = Instant::NEVER;
        Some(std::mem::take(&mut checked.suspects))
    }
}

impl Announced {
    #[cold]
    pub(crate) fn start(self, driver: &Arc<Driver>, name: &LockName) {
        let Some(check) = Check::begin(driver, name) else { return };

        driver.spawn_service(async move {
            check.run(self.max_ttl).await;
            drop(self.running);
        });
    }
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
        let next_check = self.driver.env.now().saturating_add(CHECK_INTERVAL);
        let checked = Checked { suspects: std::mem::take(&mut self.suspects), next_check };
        lock(&self.driver.strays.names).insert(self.name.clone(), checked);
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

    for check in names.iter().filter_map(|name| Check::begin(driver, name)) {
        check.run(max_ttl).await;
    }

    // Read again, because a lock may just have been on its way to the nodes, or from them.
    driver.env.sleep_until(driver.env.now().saturating_add(ROUND_TIME)).await;
    keys.read_again().await;
    Ok(keys.longest(rule))
}
