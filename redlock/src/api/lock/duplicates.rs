//! Finds locks that one call names twice.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::Lock;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::engine::core::ClientState;
use crate::engine::query::inspect::inspect;
use crate::id::{LockName, OwnerToken};

impl Lock {
    /// The client of each group that this lock belongs to.
    pub(super) fn clients(&self) -> impl Iterator<Item = &Arc<ClientState>> {
        std::iter::once(self).chain(self.second.as_deref()).filter_map(|lock| lock.client.as_ref())
    }

    /// The sorted addresses of the nodes, for each group.
    pub(super) fn addresses(&self) -> Vec<Vec<&str>> {
        self.clients().map(|client| sorted_addresses(client)).collect()
    }

    /// Fails if one of `owners` already holds this lock. That happens when two `Locks` reach the
    /// same servers through different addresses.
    pub(super) fn refuse_if_held_by<'a>(
        &'a self,
        owners: &'a [OwnerToken],
    ) -> BoxFuture<'a, Result<(), AcquireError>> {
        Box::pin(async move {
            let (_, name, ttl) = self.validate()?;
            for client in self.clients() {
                let view = inspect(&client.driver, name.clone(), client.settings.node_timeout(ttl)).await;
                if owners.iter().any(|owner| view.is_held_by(owner.into())) {
                    return Err(AcquireError::DuplicateName { name });
                }
            }
            Ok(())
        })
    }
}

fn sorted_addresses(client: &ClientState) -> Vec<&str> {
    let mut addresses: Vec<&str> = client.driver.nodes().iter().map(|node| node.address()).collect();
    addresses.sort_unstable();
    addresses
}

/// The owner tokens with which `guards` hold `name`.
pub(super) fn owners_of(name: &LockName, guards: &[LockGuard]) -> Vec<OwnerToken> {
    // Guards are sorted by name.
    let same = guards.iter().rev().take_while(|guard| guard.name() == name);
    same.flat_map(LockGuard::holds).map(|hold| hold.lease.owner).collect()
}
