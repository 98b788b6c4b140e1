//! Keeps a lease until an abandoned step can no longer take effect, and then releases it.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::hold::lease::{Hold, Lease};
use crate::engine::hold::local_queue::{LocalQueues, LockKey};
use crate::engine::hold::pending_release::PendingRelease;
use crate::engine::hold::renewal::Renewal;
use crate::id::Instant;
use crate::protocol::yielding::{self, Gap};

/// The parts of a [`LeaseGuard`](super::lease_guard::LeaseGuard) that its release needs. Like any
/// release in the background, it does not keep the client alive, so the drop of the user's last
/// handle still lingers.
pub(super) struct DelayedRelease {
    pub(super) hold: Hold,
    pub(super) key: LockKey,
    pub(super) local_queues: Arc<LocalQueues>,
    pub(super) renewal: Arc<Renewal>,
    pub(super) pending: PendingRelease,
    /// How often other processes poll for the lock. `None` if a wait queue gives them their turn.
    pub(super) poll_interval: Option<Duration>,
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
        let gap = self.gap();

        self.pending.begin(lease, &self.renewal, Lease::end_with_guard);
        self.local_queues.released(&self.key, lease, gap, lease.env());
        self.hold.notify_watchers();
    }

    /// The time in which other processes go first. A worker that retries has had its pause during
    /// the delay, so it would otherwise win again after each failure.
    fn gap(&self) -> Option<Gap> {
        let poll_interval = self.poll_interval?;
        let (round_trip, now) = self.hold.lease.inspect(|machine, now| (machine.took(), now));

        let end = now.saturating_add(yielding::time_to_poll(poll_interval, round_trip));
        Some(Gap { start: now, end, round_trip, ..Gap::default() })
    }
}
