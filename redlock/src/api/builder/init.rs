//! Initialises nodes, so that they can grant locks without a quarantine.

use std::sync::Arc;

use super::{BuildError, LocksBuilder, WaitFor};
use crate::api::blocking::thread::block_on;
use crate::api::locks::Locks;
use crate::engine::fleet::monitor::NodeMonitor;
use crate::engine::fleet::start;
use crate::id::LockName;
use crate::node::{Node, NodeError};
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
        if let Some(monitor) = NodeMonitor::of(&driver) {
            if monitor.needs_init() {
                start::warn_of_held_locks(&driver).await;
            }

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

/// Builds the error for nodes that could not be initialised. It recommends a retry only if all of
/// the failures are transient.
fn init_error(nodes: Vec<NodeError>) -> BuildError {
    if nodes.iter().all(|node| node.kind.is_transient()) {
        return BuildError::InitIncomplete { nodes };
    }

    BuildError::Misconfigured { nodes }
}
