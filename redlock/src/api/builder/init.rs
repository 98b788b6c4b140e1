//! Initialises nodes, so that they can grant locks without a quarantine.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::error::describe_held;
use super::{BuildError, LocksBuilder, WaitFor};
use crate::api::blocking::thread::block_on;
use crate::api::locks::Locks;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::engine::fleet::{Driver, start};
use crate::engine::period;
use crate::id::LockName;
use crate::node::{Code, Durability, IdStatus, MarkRequest, MemoryStatus, Node, NodeError, NodeErrorKind};
use crate::protocol::safety::restart::MaxTtlSource;
use crate::telemetry::events;

/// How long `init` waits for a lock that is in its way. A release may be in flight, the key may
/// belong to a failed attempt, or another `init` may be about to admit the last node.
const GRACE: Duration = Duration::from_secs(1);
/// The pause between two searches for held locks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// # Initialising nodes
impl LocksBuilder {
    /// As [`build`](LocksBuilder::build), for an operator who knows that **no client holds a lock**
    /// on these nodes. The nodes form one fleet with these settings, and grant locks immediately,
    /// whatever they may have forgotten.
    ///
    /// Use it for new nodes, or to change `maxExpiration` or the list of nodes after all clients
    /// were stopped. It changes no node while one of them shows a held lock. It cannot see locks
    /// that all nodes have forgotten, locks under other prefixes, or any on memcached or without
    /// the Redis permission `+scan`. Another client may get such a lock too.
    ///
    /// On etcd this applies to all prefixes, and on ZooKeeper only to that of this builder.
    ///
    /// Nodes that are already admitted with these settings stay unchanged, so the call can be
    /// repeated, and tests that share servers can call it at the same time. Do not call it whenever
    /// a service starts: it would end the quarantine of a node that has restarted.
    ///
    /// After admitting a node, it [copies the period records](Locks::copy_periods) to it, and logs
    /// a warning if that fails.
    ///
    /// Not cancel safe: if the future is dropped, some nodes may be initialised and others not.
    ///
    /// # Errors
    /// * As [`build`](LocksBuilder::build), except that the [preflight](crate::preflight) checks
    ///   must pass on every node.
    /// * [`BuildError::InitIncomplete`] unless every node has replied.
    /// * [`BuildError::LocksHeld`] if a node needs a change while a lock is held.
    pub async fn init(mut self) -> Result<Locks, BuildError> {
        if self.settings.max_ttl_source == MaxTtlSource::Nodes {
            self.settings.max_ttl_source = MaxTtlSource::NodesIfLonger;
        }

        let (driver, settings) = self.connect(WaitFor::All).await?;
        let ensembles = guarded_ensembles(&driver).await.map_err(init_error)?;

        // New servers are not searched, because they may have many keys of other programs.
        let are_new = driver.statuses().iter().all(|&status| status == MemoryStatus::Unmarked(None));
        let changes_used_nodes = !are_new && needs_change(&driver, &ensembles);
        if changes_used_nodes && self.forces_init {
            Box::pin(warn_of_held_locks(&driver)).await;
        } else if changes_used_nodes {
            Box::pin(self.refuse_held_locks(&driver)).await?;
        }

        // An ensemble that is old enough for this client may not be for one with a longer TTL.
        for (ensemble, _) in ensembles {
            ensemble.mark(MarkRequest::init_of_ensemble()).await.map_err(|error| init_error(vec![error]))?;
        }
        if let Some(monitor) = NodeMonitor::of(&driver) {
            monitor.init().await.map_err(init_error)?;
            monitor.inspect().await;
        }

        let locks = self.start(Arc::clone(&driver), settings);
        if changes_used_nodes {
            // The caller may exit at once, so this cannot be left to a background task.
            let all = Vec::from_iter(0..driver.nodes().len());
            Box::pin(period::refill_or_warn(&driver, &all)).await;
        }
        Ok(locks)
    }

    /// Fails if the nodes need a change while any of them shows a lock.
    async fn refuse_held_locks(&self, driver: &Driver) -> Result<(), BuildError> {
        let env = &*driver.env;
        let deadline = env.now().saturating_add(GRACE);

        loop {
            let is_last_search = env.now() >= deadline;
            let (names, unlisted) = search_for_locks(driver).await;
            if names.is_empty() && unlisted.is_empty() {
                return Ok(());
            }

            // Another client may have admitted the nodes since our probes, and then taken the lock.
            if !still_needs_change(driver).await.map_err(init_error)? {
                return Ok(());
            }

            if is_last_search {
                let forced = Box::new(Self { forces_init: true, ..self.clone() });
                return Err(BuildError::LocksHeld { names, unlisted, forced });
            }
            env.sleep_until(env.now().saturating_add(POLL_INTERVAL)).await;
        }
    }

    /// As [`init`](LocksBuilder::init), for code without an async runtime.
    ///
    /// # Errors
    /// As [`init`](LocksBuilder::init).
    pub fn init_blocking(self) -> Result<crate::api::blocking::Locks, BuildError> {
        Ok(block_on(self.init())?.blocking())
    }

    /// Returns the locks that are held on each node, up to 1,000 per node, or an error if the node
    /// cannot list them. Pass the nodes from [`look`](LocksBuilder::look), and check the result
    /// before calling [`init`](LocksBuilder::init). Unlike [`Locks::list`], this also finds a lock
    /// that most nodes have forgotten. It does not modify the nodes.
    ///
    /// Cancel safe: a dropped future leaves nothing behind.
    ///
    /// # Errors
    /// [`BuildError::Threads`] if the timer cannot be started.
    pub async fn held_locks(
        &self,
        nodes: &[Arc<dyn Node>],
    ) -> Result<Vec<Result<Vec<LockName>, NodeError>>, BuildError> {
        Ok(start::held_locks(&*self.environment()?, nodes, self.settings.max_node_timeout()).await)
    }
}

/// Whether `init` would end a quarantine or change a marker, according to the latest probes.
fn needs_change(driver: &Driver, ensembles: &[(Arc<dyn Node>, IdStatus)]) -> bool {
    let has_quarantine = ensembles.iter().any(|(_, status)| status.is_quarantined());
    has_quarantine || NodeMonitor::of(driver).is_some_and(|monitor| monitor.needs_init())
}

/// As [`needs_change`], after new probes. Fails unless every node replies.
async fn still_needs_change(driver: &Driver) -> Result<bool, Vec<NodeError>> {
    let replies = driver.probe_each(0..driver.nodes().len(), driver.admin_timeout()).await;

    // A node is not ready while it rereads a marker that another client has changed.
    let mut errors: Vec<_> = replies.into_iter().filter_map(|(_, reply)| reply.err()).collect();
    errors.retain(|error| error.kind != NodeErrorKind::NotReady);
    if !errors.is_empty() {
        return Err(errors);
    }

    Ok(needs_change(driver, &guarded_ensembles(driver).await?))
}

/// The locks that any node shows, and the errors of the nodes that have not replied. Nodes that
/// can never list their locks are left out.
async fn search_for_locks(driver: &Driver) -> (Vec<LockName>, Vec<NodeError>) {
    let mut names = BTreeSet::new();
    let mut unlisted = Vec::new();
    for list in start::held_locks(&*driver.env, driver.nodes(), driver.node_timeout).await {
        match list {
            Ok(held) => names.extend(held),
            Err(error) if error.kind.is_transient() => unlisted.push(error),
            Err(_) => {}
        }
    }
    (names.into_iter().collect(), unlisted)
}

async fn warn_of_held_locks(driver: &Driver) {
    let (names, _) = search_for_locks(driver).await;
    if names.is_empty() {
        return;
    }

    let found = format!("init is running although {}", describe_held(&names, &[]));
    let advice = "stop their holders: other clients may get these locks too";
    events::preflight_warning("", Code::InitWithHeldLocks.name(), &found, advice);
}

/// Finds the etcd and ZooKeeper nodes that have the restart guard. They keep no marker, so the
/// monitor does not admit them.
async fn guarded_ensembles(driver: &Driver) -> Result<Vec<(Arc<dyn Node>, IdStatus)>, Vec<NodeError>> {
    let mut ensembles = Vec::new();
    for node in driver.nodes() {
        let is_durable = node.abilities().durability == Durability::Durable;
        if !is_durable || node.memory_status() != MemoryStatus::Unguarded {
            continue;
        }

        match Arc::clone(node).probe().await.map(|identity| identity.id_status) {
            Ok(None | Some(IdStatus::Ignored)) => {}
            Ok(Some(status)) => ensembles.push((Arc::clone(node), status)),
            Err(error) if driver.restart_guard.is_some() => return Err(vec![error]),
            Err(_) => {}
        }
    }
    Ok(ensembles)
}

/// Builds the error for nodes that could not be initialised. It recommends a retry only if all of
/// the failures are transient.
fn init_error(nodes: Vec<NodeError>) -> BuildError {
    if nodes.iter().all(|node| node.kind.is_transient()) {
        return BuildError::InitIncomplete { nodes };
    }

    BuildError::Misconfigured { nodes }
}
