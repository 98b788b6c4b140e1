//! Makes a shutdown wait for a release that a node has confirmed, and may still repeat on its next master.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use super::Driver;
use crate::node::{ReleaseRequest, ShutdownHold};

/// Counts as an unsettled release from [`begin`](Self::begin) until the node drops it. It keeps the client running.
#[derive(Default)]
pub(crate) struct ReleaseHold(AssertUnwindSafe<OnceLock<Arc<Driver>>>);

impl ReleaseHold {
    /// Adds a hold to the request, if a replica can replace this node's server.
    #[inline]
    pub(crate) fn attach(driver: &Driver, node: usize, request: &mut ReleaseRequest) -> Option<Arc<Self>> {
        if !driver.nodes()[node].abilities().awaits_replicas {
            return None;
        }

        let hold = Arc::new(Self::default());
        request.hold = Some(Arc::<Self>::downgrade(&hold));
        Some(hold)
    }

    /// Call it when the node has confirmed the release. The lease itself repeats one that has failed.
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
