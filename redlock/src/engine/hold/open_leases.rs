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

/// The open leases, each with its entry in the renewal schedule if it has one. `None` after a
/// shutdown.
type Leases = Option<Slab<(Arc<Lease>, Option<RenewalTicket>)>>;

#[derive(Debug)]
pub(crate) struct OpenLeases(Mutex<Leases>);

impl OpenLeases {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(Slab::new()))))
    }

    fn leases(&self) -> MutexGuard<'_, Leases> {
        lock(&self.0)
    }

    /// Tracks a lease. Returns `None` after a shutdown.
    pub(crate) fn register(self: &Arc<Self>, lease: &Arc<Lease>) -> Option<OpenLease> {
        let id = self.leases().as_mut()?.insert((Arc::clone(lease), None));
        Some(OpenLease { registry: Arc::clone(self), id, lease: Arc::clone(lease) })
    }

    /// Refuses new leases, and releases those that have not been delivered to a caller. Holders
    /// keep theirs.
    pub(crate) fn shut_down(&self, schedule: &Renewal) {
        let leases = self.leases().take();
        let Some(leases) = leases else { return };

        for (_, (lease, renewal)) in leases {
            lease.step(Event::Shutdown);

            if lease.state() != LockState::Released {
                lease.keep_queue_entries();
                continue;
            }

            // Remove a released lease from the schedule here. The shutdown waits for an empty
            // schedule, and the lease's guard may never be dropped.
            if let Some(ticket) = renewal {
                schedule.remove(ticket);
            }
        }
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
        if let Some(leases) = &mut *self.registry.leases()
            && let Some((_, renewal)) = leases.get_mut(self.id)
        {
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

        if let Some(leases) = &mut *self.registry.leases() {
            leases.try_remove(self.id);
        }
    }
}
