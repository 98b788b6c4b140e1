//! Finds locks that one call names twice.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::Lock;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::engine::core::ClientState;
use crate::engine::hold::local_queue::LockKind;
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

    /// Whether both locks come from the same `Locks`. If so, equal names are certain to mean the
    /// same lock.
    pub(super) fn has_same_source(&self, other: &Self) -> bool {
        self.clients().map(Arc::as_ptr).eq(other.clients().map(Arc::as_ptr))
    }

    /// Combines two requests for the same lock, taking the stronger protection and the tighter
    /// limits from each.
    pub(super) fn merged_with(self, other: &Self) -> Self {
        self.with(|lock| {
            if other.kind != LockKind::Shared {
                lock.kind = other.kind;
            }

            // A failed job is retried only if each request with a period allows a second start.
            lock.retries_failed = lock.allows_retry() && other.allows_retry();

            // Take the longer duration, because it gives more protection.
            lock.ttl = lock.ttl.max(other.ttl);
            lock.takeover_delay = lock.takeover_delay.max(other.takeover_delay);
            lock.stop_margin = lock.stop_margin.max(other.stop_margin);
            lock.at_least = lock.at_least.max(other.at_least);
            lock.once_per = lock.once_per.max(other.once_per);

            lock.wait_limit = tighter(lock.wait_limit, other.wait_limit);
            lock.max_retries = tighter(lock.max_retries, other.max_retries);
            lock.renew_limit = tighter(lock.renew_limit, other.renew_limit);
            lock.handoff = tighter(lock.handoff, other.handoff);

            lock.description = lock.description.take().or_else(|| other.description.clone());
        })
    }

    fn allows_retry(&self) -> bool {
        self.retries_failed || self.once_per.is_none()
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

/// The lower of two limits. `None` means no limit.
fn tighter<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    one.into_iter().chain(other).min()
}

/// The owner tokens with which `guards` hold `name`.
pub(super) fn owners_of(name: &LockName, guards: &[LockGuard]) -> Vec<OwnerToken> {
    // Guards are sorted by name.
    let same = guards.iter().rev().take_while(|guard| guard.name() == name);
    same.flat_map(LockGuard::holds).map(|hold| hold.lease.owner).collect()
}
