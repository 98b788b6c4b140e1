//! The order in which a lease is released, and leaves the wait queue and the renewal schedule.

use std::sync::Arc;

use crate::engine::hold::lease::Lease;
use crate::engine::hold::renewal::{Renewal, RenewalTicket};
use crate::engine::hold::wait_queue::Enqueued;

/// The entries that a lease keeps until its release begins.
pub(super) struct PendingRelease {
    pub(super) ticket: RenewalTicket,
    /// The holder's place in the wait queue.
    pub(super) enqueued: Option<Enqueued>,
}

impl PendingRelease {
    /// Ends the lease with `end`, which sends the release unless the keys must stay, and then
    /// removes the entries.
    pub(super) fn begin<'a, T>(
        self,
        lease: &'a Arc<Lease>,
        schedule: &Renewal,
        end: impl FnOnce(&'a Arc<Lease>) -> T,
    ) -> T {
        if let Some(enqueued) = &self.enqueued {
            enqueued.leave_with_release(lease.owner);
        }
        let result = end(lease);

        // The next waiter's request must come after the release. And a shutdown must always find
        // either the renewal or the release, so that it keeps waiting for this lease.
        drop(self.enqueued);
        schedule.remove(self.ticket);
        result
    }
}
