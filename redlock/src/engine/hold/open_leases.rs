//! Tracks the leases of a `Locks`, so that a shutdown reaches each of them.
//!
//! A shutdown cannot rely on the acquisitions to release their leases, because their futures may
//! never be polled again.

use std::sync::{Arc, Mutex};

use slab::Slab;

use crate::engine::hold::lease::{Lease, LockState};
use crate::engine::hold::renewal::{Renewal, RenewalTicket};
use crate::env::{MutexGuard, lock};
use crate::protocol::safety::lease::Event;

#[derive(Debug, Default)]
struct Leases {
    /// Each lease with its entry in the renewal schedule, if it has one.
    entries: Slab<(Arc<Lease>, Option<RenewalTicket>)>,
    is_shut_down: bool,
}

#[derive(Debug)]
pub(crate) struct OpenLeases(Mutex<Leases>);

impl OpenLeases {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::default()))
    }

    fn leases(&self) -> MutexGuard<'_, Leases> {
        lock(&self.0)
    }

    /// Tracks a lease. Returns `None` after a shutdown.
    pub(crate) fn register(self: &Arc<Self>, lease: &Arc<Lease>) -> Option<OpenLease> {
        let mut leases = self.leases();
        if leases.is_shut_down {
            return None;
        }

        let id = leases.entries.insert((Arc::clone(lease), None));
        Some(OpenLease { registry: Arc::clone(self), id, lease: Arc::clone(lease) })
    }

    /// Refuses new leases, and releases those that have not been delivered to a caller. Holders
    /// keep theirs.
    pub(crate) fn shut_down(&self, schedule: &Renewal) {
        let was_shut_down = std::mem::replace(&mut self.leases().is_shut_down, true);
        if was_shut_down {
            return;
        }

        for (lease, renewal) in self.entries() {
            lease.handle(Event::Shutdown);

            if lease.state() != LockState::Released {
                lease.keep_queue_entries();

                // A leader is now asked to stop.
                lease.hold().notify_watchers();
                continue;
            }

            // Remove a released lease from the schedule here. The shutdown waits for an empty
            // schedule, and the lease's guard may never be dropped.
            if let Some(ticket) = renewal {
                schedule.remove(ticket);
            }
        }
    }

    /// The number of leases whose guard or work token has not been dropped. A lost guard counts
    /// until its keys expire.
    pub(crate) fn open_guards(&self) -> usize {
        self.entries().iter().filter(|(lease, _)| lease.hold().is_open()).count()
    }

    /// Copies the entries, because the list must be unlocked before a lease is locked.
    fn entries(&self) -> Vec<(Arc<Lease>, Option<RenewalTicket>)> {
        self.leases().entries.iter().map(|(_, entry)| entry.clone()).collect()
    }
}

/// Keeps a lease registered in `OpenLeases`. Begin the lease's release before dropping this, or a
/// shutdown may not wait for that release.
#[derive(Debug)]
pub(crate) struct OpenLease {
    registry: Arc<OpenLeases>,
    id: usize,
    pub(crate) lease: Arc<Lease>,
}

impl OpenLease {
    /// Records the lease's place in the renewal schedule, so that a shutdown can remove it.
    pub(crate) fn set_renewal(&self, ticket: RenewalTicket) {
        if let Some((_, renewal)) = self.registry.leases().entries.get_mut(self.id) {
            *renewal = Some(ticket);
        }
    }
}

impl Drop for OpenLease {
    fn drop(&mut self) {
        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        if self.lease.is_forked() {
            return;
        }

        self.registry.leases().entries.try_remove(self.id);
    }
}
