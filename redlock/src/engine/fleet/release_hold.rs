//! Delays a shutdown while a release or a period record could still be lost in a failover. The
//! client has to keep running, so that the backend can repeat the write on the new master.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock, Weak};

use super::Driver;
use crate::node::ShutdownHold;

/// A guard that keeps the client running. A shutdown waits for it from [`begin`](Self::begin) until
/// the node drops it.
#[derive(Default)]
pub(crate) struct ReleaseHold(AssertUnwindSafe<OnceLock<Arc<Driver>>>);

impl ReleaseHold {
    /// Creates a hold and stores it in a request's `slot`. Returns `None` if this node cannot fail
    /// over to a replica.
    #[inline]
    pub(crate) fn attach(
        driver: &Driver,
        node: usize,
        slot: &mut Option<Weak<dyn ShutdownHold>>,
    ) -> Option<Arc<Self>> {
        if !driver.abilities(node).awaits_replicas {
            return None;
        }

        let hold = Arc::new(Self::default());
        *slot = Some(Arc::<Self>::downgrade(&hold));
        Some(hold)
    }

    /// Starts delaying shutdown. Call this once the node has replied. It is not needed for a failed
    /// release, which the lease retries itself.
    pub(crate) fn begin(&self, driver: &Arc<Driver>) {
        if self.0.set(Arc::clone(driver)).is_ok() {
            driver.count_release();
        }
    }
}

impl ShutdownHold for ReleaseHold {}

impl Drop for ReleaseHold {
    fn drop(&mut self) {
        if let Some(driver) = self.0.get() {
            driver.uncount_release();
        }
    }
}
