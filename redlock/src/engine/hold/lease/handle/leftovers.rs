//! Follows the keys that stay on the nodes after a hold has ended.

use super::{Check, HoldHandle, LockState};
use crate::id::Instant;

impl HoldHandle {
    /// If the hold has ended and its keys may still keep others out, the time by which they should
    /// be gone.
    pub(crate) fn kept_until(&self) -> Option<Instant> {
        let driver = &self.lease.driver;
        let units = (0..driver.nodes().len()).map(|node| driver.abilities(node).ttl_granularity);
        let granularity = units.max().unwrap_or_default();

        self.lease.inspect_unless_forked(|machine, now| {
            machine.keys_stay_until(self.number, driver.drift, granularity, now).filter(|&end| now < end)
        })?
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
