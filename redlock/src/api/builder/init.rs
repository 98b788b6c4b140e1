//! Admits nodes without a quarantine, and looks for locks that this would put at risk.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join_all, select};

use super::{BuildError, LocksBuilder, WaitFor};
use crate::api::locks::Locks;
use crate::engine::driver::Driver;
use crate::engine::monitor::NodeMonitor;
use crate::engine::settings::MaxTtlSource;
use crate::env::Env;
use crate::id::{LockName, MemoryStatus};
use crate::node::{Node, NodeError, NodeErrorKind};
use crate::telemetry::events;

/// The time that a node gets to list its locks.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of names that are inspected on a node.
const MAX_INSPECTED: usize = 1_000;
/// The number of names in a warning.
const MAX_LOGGED: usize = 10;

impl LocksBuilder {
    /// As [`build`](LocksBuilder::build), for an operator who knows that **no client holds a lock** on these
    /// nodes. The nodes form one fleet with these settings, and grant at once, whatever they have forgotten.
    ///
    /// Use it for new nodes, or to change `maxExpiration` or the list of nodes after all clients were
    /// stopped. If somebody does hold a lock, another client may get it too. A warning names such locks, as far
    /// as the nodes still know them.
    ///
    /// Nodes that are already admitted with these settings stay unchanged. So it can be repeated, and tests that
    /// share servers can call it at the same time. Do not call it at each start of a service: it would end the
    /// quarantine of a node that has restarted.
    ///
    /// Not cancel safe: after a dropped future some nodes may be initialised and others not.
    ///
    /// # Errors
    /// As [`build`](LocksBuilder::build), and [`BuildError::InitIncomplete`] unless every node has answered.
    pub async fn init(mut self) -> Result<Locks, BuildError> {
        if self.settings.max_ttl_source == MaxTtlSource::Nodes {
            self.settings.max_ttl_source = MaxTtlSource::NodesIfLonger;
        }
        let (driver, settings) = self.connect(WaitFor::All).await?;
        if let Some(monitor) = NodeMonitor::of(&driver) {
            if monitor.needs_init() {
                warn_of_held_locks(&driver).await;
            }
            monitor.init().await.map_err(|nodes| {
                match nodes.iter().all(|node| node.kind.is_transient()) {
                    true => BuildError::InitIncomplete { nodes },
                    false => BuildError::Misconfigured { nodes },
                }
            })?;
            monitor.look(None).await;
        }
        Ok(self.start(driver, settings))
    }

    /// The locks that are held on each of the nodes from [`look`](LocksBuilder::look), up to 1,000 a node, or
    /// why the node cannot tell. Check them before [`init`](LocksBuilder::init). Unlike [`Locks::list`], this
    /// also finds a lock that most nodes have forgotten. Changes nothing.
    ///
    /// Cancel safe: a dropped future leaves nothing behind.
    ///
    /// # Errors
    /// [`BuildError::Threads`] if the timer cannot be started.
    pub async fn held_locks(
        &self,
        nodes: &[Arc<dyn Node>],
    ) -> Result<Vec<Result<Vec<LockName>, NodeError>>, BuildError> {
        let env = self.environment()?;
        Ok(join_all(nodes.iter().map(|node| held_on(&*env, node))).await)
    }
}

async fn warn_of_held_locks(driver: &Driver) {
    let is_used = |node: &&Arc<dyn Node>| node.standing() != MemoryStatus::Unmarked(None);
    let used: Vec<_> = driver.nodes().iter().filter(is_used).collect();
    let lists = join_all(used.into_iter().map(|node| held_on(&*driver.env, node))).await;
    let held: BTreeSet<_> = lists.into_iter().flatten().flatten().collect();
    if !held.is_empty() {
        let names: Vec<_> = held.iter().take(MAX_LOGGED).map(ToString::to_string).collect();
        let more = if held.len() > MAX_LOGGED { " and more" } else { "" };
        let found = format!("init runs while locks are held: {}{more}", names.join(", "));
        events::preflight_warning("", &found, "stop their holders: other clients may get these locks too");
    }
}

async fn held_on(env: &dyn Env, node: &Arc<dyn Node>) -> Result<Vec<LockName>, NodeError> {
    let held = Box::pin(async {
        let mut names = Arc::clone(node).list().await?;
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
    match select(held, env.sleep_until(env.now().saturating_add(LIST_TIMEOUT))).await {
        Either::Left((held, _)) => held,
        Either::Right(_) => {
            let detail = format!("its locks were not listed within {LIST_TIMEOUT:?}");
            Err(NodeError::without_effect(&node.address().into(), NodeErrorKind::Timeout, detail))
        }
    }
}
