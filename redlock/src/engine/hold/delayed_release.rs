//! Keeps a lease until an abandoned step can no longer take effect, and then releases it.

use std::sync::Arc;

use crate::engine::hold::lease::Hold;
use crate::engine::hold::local_queue::{LocalQueues, LockKey};
use crate::engine::hold::renewal::{Renewal, RenewalTicket};
use crate::engine::hold::wait_queue::Enqueued;
use crate::id::Instant;

/// The parts of a [`LeaseGuard`](super::lease_guard::LeaseGuard) that its release needs. Like any
/// release in the background, it does not keep the client alive, so the drop of the user's last
/// handle still lingers.
pub(super) struct DelayedRelease {
    pub(super) hold: Hold,
    pub(super) key: LockKey,
    pub(super) local_queues: Arc<LocalQueues>,
    pub(super) renewal: Arc<Renewal>,
    pub(super) ticket: Option<RenewalTicket>,
    pub(super) enqueued: Option<Enqueued>,
}

impl DelayedRelease {
    /// Releases the lease at this time. A shutdown waits for that as for any other release.
    pub(super) fn schedule(self, release_at: Instant) {
        let driver = Arc::clone(&self.hold.lease.driver);
        driver.count_release();

        Arc::clone(&driver.env).spawn(Box::pin(async move {
            driver.env.sleep_until(release_at).await;

            // Begin the real release first, so that the count does not reach zero in between.
            self.release();
            driver.uncount_release();
        }));
    }

    fn release(self) {
        let lease = &self.hold.lease;
        if let Some(enqueued) = &self.enqueued {
            enqueued.leave_with_release(lease.owner);
        }
        lease.end_with_guard();

        // The next waiter's request must follow the release.
        drop(self.enqueued);
        if let Some(ticket) = self.ticket {
            self.renewal.remove(ticket);
        }
        self.local_queues.released(&self.key, lease, None, lease.env());
        self.hold.notify_watchers();
    }
}
