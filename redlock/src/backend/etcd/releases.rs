//! Tracks the releases that are queued or running. A query must wait for them, and a slow extension
//! must not hold them up.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::leases::Holder;
use crate::env::lock;
use crate::id::{LockName, OwnerToken};

#[derive(Default)]
pub(super) struct Releases {
    /// The owner of each pending release, by name.
    pending: Mutex<HashMap<LockName, Vec<OwnerToken>>>,
    begun: Notify,
}

impl Releases {
    /// Counts a release until the returned value is dropped.
    pub(super) fn begin(self: &Arc<Self>, holder: Holder) -> PendingRelease {
        lock(&self.pending).entry(holder.name.clone()).or_default().push(holder.owner);
        self.begun.notify_waiters();

        PendingRelease { releases: Arc::clone(self), holder }
    }

    pub(super) fn is_pending(&self, name: &LockName) -> bool {
        lock(&self.pending).contains_key(name)
    }

    /// Completes when a release of this holder is pending.
    pub(super) async fn requested_by(&self, holder: &Holder) {
        loop {
            // Subscribe before checking, so that a release in between is not missed.
            let begun = self.begun.notified();
            if lock(&self.pending).get(&holder.name).is_some_and(|owners| owners.contains(&holder.owner)) {
                return;
            }
            begun.await;
        }
    }
}

pub(super) struct PendingRelease {
    releases: Arc<Releases>,
    holder: Holder,
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        let mut pending = lock(&self.releases.pending);
        let Some(owners) = pending.get_mut(&self.holder.name) else { return };

        if let Some(index) = owners.iter().position(|owner| *owner == self.holder.owner) {
            owners.swap_remove(index);
        }
        if owners.is_empty() {
            pending.remove(&self.holder.name);
        }
    }
}
