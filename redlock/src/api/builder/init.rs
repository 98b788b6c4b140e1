//! Initialises nodes, so that they can grant locks without a quarantine.

use std::sync::Arc;

use super::{BuildError, LocksBuilder, WaitFor};
use crate::api::blocking::thread::block_on;
use crate::api::locks::Locks;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::engine::fleet::{Driver, start};
use crate::id::LockName;
use crate::node::{Durability, IdStatus, MarkRequest, MemoryStatus, Node, NodeError};
use crate::protocol::safety::restart::MaxTtlSource;

/// # Initialising nodes
impl LocksBuilder {
    /// As [`build`](LocksBuilder::build), for an operator who knows that **no client holds a lock**
    /// on these nodes. The nodes form one fleet with these settings, and grant locks immediately,
    /// whatever they may have forgotten.
    ///
    /// Use it for new nodes, or to change `maxExpiration` or the list of nodes after all clients
    /// were stopped. If somebody does hold a lock, another client may get it too. A warning names
    /// such locks, as far as the nodes still know them.
    ///
    /// On etcd this applies to all prefixes, and on ZooKeeper only to that of this builder.
    ///
    /// Nodes that are already admitted with these settings stay unchanged, so the call can be
    /// repeated, and tests that share servers can call it at the same time. Do not call it whenever
    /// a service starts: it would end the quarantine of a node that has restarted.
    ///
    /// Not cancel safe: if the future is dropped, some nodes may be initialised and others not.
    ///
    /// # Errors
    /// As [`build`](LocksBuilder::build), and [`BuildError::InitIncomplete`] unless every node has
    /// replied.
    pub async fn init(mut self) -> Result<Locks, BuildError> {
        if self.settings.max_ttl_source == MaxTtlSource::Nodes {
            self.settings.max_ttl_source = MaxTtlSource::NodesIfLonger;
        }

        let (driver, settings) = self.connect(WaitFor::All).await?;
        let monitor = NodeMonitor::of(&driver);
        let ensembles = guarded_ensembles(&driver).await.map_err(init_error)?;
        let has_quarantine = ensembles.iter().any(|(_, status)| status.is_quarantined());
        if has_quarantine || monitor.as_ref().is_some_and(NodeMonitor::needs_init) {
            start::warn_of_held_locks(&driver).await;
        }

        // An ensemble that is old enough for this client may not be for one with a longer TTL.
        for (ensemble, _) in ensembles {
            ensemble.mark(MarkRequest::init_of_ensemble()).await.map_err(|error| init_error(vec![error]))?;
        }
        if let Some(monitor) = monitor {
            monitor.init().await.map_err(init_error)?;
            monitor.inspect().await;
        }

        Ok(self.start(driver, settings))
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
