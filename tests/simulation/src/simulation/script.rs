//! Client actions for scripted plans.

use std::sync::Arc;
use std::time::Duration;

use redlock::LockGuard;

use super::call::{Kind, Request, Target};
use super::workload::Holder;
use super::world::World;

/// Enough retries to outlast the admission of nodes.
const PATIENCE: usize = 200;

impl World {
    /// Lets a client acquire a name with the settings of its profile. Returns `None` on failure.
    pub(crate) async fn take(self: &Arc<Self>, client: usize, name: usize) -> Option<(Holder, LockGuard)> {
        let process = self.first_processes().get(client)?.upgrade()?;
        let profile = &self.setting.clients[client];
        let [ttl, wait] = [profile.ttl.start, profile.wait.end].map(Duration::from_millis);
        let request = Request::new(Target::new(&self.names[name], Kind::Lock), ttl, wait);
        self.clients[client].env.run(async move { process.take(request).await.ok() }).await.flatten()
    }

    /// Lets a client release its lock.
    pub(crate) async fn give_back(&self, client: usize, (holder, guard): (Holder, LockGuard)) {
        let released = self.clients[client].env.run(async move {
            drop(holder);
            guard.finish().await;
        });
        released.await;
    }

    pub(crate) async fn all_admitted(&self) {
        for _ in 0..PATIENCE {
            self.sim.sleep(Duration::from_millis(100)).await;
            if self.nodes.iter().all(|node| node.is_admitted()) {
                return;
            }
        }
        self.ledger.violate("recovery", "a node that has lost its memory is not admitted again".to_owned());
    }
}
