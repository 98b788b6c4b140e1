//! Follows the keys that stay on the nodes after a hold has ended.

use std::time::Duration;

use super::{Check, Hold, Lease, LockState};
use crate::id::Instant;

impl Lease {
    /// The coarsest unit in which a node counts TTLs.
    fn granularity(&self) -> Duration {
        let units = self.driver.nodes().iter().map(|node| node.abilities().ttl_granularity);
        units.max().unwrap_or_default()
    }
}

impl Hold {
    /// If the hold has ended and its keys may still keep others out, the time by which they should
    /// be gone.
    pub(crate) fn kept_until(&self) -> Option<Instant> {
        let lease = &self.lease;
        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        if lease.is_forked() {
            return None;
        }

        let granularity = lease.granularity();
        lease.inspect(|machine, now| {
            machine
                .keys_stay_until(self.number, lease.driver.drift, granularity, now)
                .filter(|&end| now < end)
        })
    }

    /// Completes once [`kept_until`](Self::kept_until) is `None`.
    pub(crate) async fn expiry_passed(&self) {
        self.lease.until(|| self.kept_until().map_or(Check::Done(()), Check::RepeatAt)).await;
    }

    /// Whether the hold's guard or one of its work tokens still keeps the lock from others, or
    /// should do so.
    pub(crate) fn is_open(&self) -> bool {
        match self.state() {
            LockState::Released => false,
            _ if self.has_work() => true,
            _ if self.has_guard_ended() => false,
            LockState::Held | LockState::Suspect { .. } => true,
            LockState::Lost(_) => self.kept_until().is_some(),
        }
    }
}
