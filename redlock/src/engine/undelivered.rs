//! Tracks the leases that no caller has received yet, so that a shutdown can release them.
//!
//! Their acquisitions cannot be relied on for that: a future may never be polled again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use slab::Slab;

use crate::engine::lease::Lease;
use crate::engine::renewal::{Renewal, RenewalTicket};

#[derive(Debug, Default)]
pub(crate) struct Undelivered(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Stays empty after a shutdown, so the id of a released lease is never reused.
    leases: Slab<Entry>,
    is_shut_down: bool,
}

#[derive(Debug)]
struct Entry {
    lease: Arc<Lease>,
    /// Set once the nodes have granted the lease.
    renewal: Option<RenewalTicket>,
}

impl Undelivered {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Tracks a lease. Returns `None` after a shutdown.
    pub(crate) fn register(
        self: &Arc<Self>,
        lease: &Arc<Lease>,
        renewal: Option<RenewalTicket>,
    ) -> Option<UndeliveredLease> {
        let mut state = self.state();
        if state.is_shut_down {
            return None;
        }
        let id = state.leases.insert(Entry { lease: Arc::clone(lease), renewal });
        Some(UndeliveredLease { registry: Some(Arc::clone(self)), id, lease: Arc::clone(lease) })
    }

    /// Releases every tracked lease. None is delivered after this call.
    pub(crate) fn shut_down(&self, schedule: &Renewal) {
        let leases = {
            let mut state = self.state();
            state.is_shut_down = true;
            std::mem::take(&mut state.leases)
        };
        for (_, Entry { lease, renewal }) in leases {
            if let Some(ticket) = renewal {
                lease.end();
                schedule.remove(ticket);
            }
            lease.release_in_background();
        }
    }
}

/// Drop guard: releases the lease if the acquire fails or is cancelled, whatever its minimum hold time.
#[derive(Debug)]
pub(crate) struct UndeliveredLease {
    /// `None` once the lease is delivered.
    registry: Option<Arc<Undelivered>>,
    id: usize,
    pub(crate) lease: Arc<Lease>,
}

impl UndeliveredLease {
    /// Notes that the lease is being renewed.
    pub(crate) fn set_renewal(&self, ticket: RenewalTicket) {
        if let Some(registry) = &self.registry
            && let Some(entry) = registry.state().leases.get_mut(self.id)
        {
            entry.renewal = Some(ticket);
        }
    }

    /// Leaves the lease to its caller. Returns `false` if a shutdown has released it.
    pub(crate) fn deliver(mut self) -> bool {
        self.registry.take().is_some_and(|registry| registry.state().leases.try_remove(self.id).is_some())
    }
}

impl Drop for UndeliveredLease {
    fn drop(&mut self) {
        // After a fork the lease belongs to the parent.
        if let Some(registry) = self.registry.take().filter(|_| !self.lease.was_left_by_fork()) {
            // The release begins first, so that a shutdown always finds one of the two.
            self.lease.release_in_background();
            registry.state().leases.try_remove(self.id);
        }
    }
}
