//! Counts the releases that are under way, so that a shutdown can wait for them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::Driver;
use crate::env::wait_for;

#[derive(Debug, Default)]
pub(super) struct Releases {
    /// The number of leases that are being released and may still have keys on a node.
    unsettled: AtomicUsize,
    /// Notifies when `unsettled` reaches zero.
    all_settled: Notify,
}

impl Driver {
    /// Counts a lease as being released.
    pub(crate) fn note_release(&self) {
        self.count_release();
        self.meters.unsettled();
    }

    /// Like [`note_release`](Self::note_release), but does not update the metric, so it is safe to
    /// call under a mutex.
    pub(crate) fn count_release(&self) {
        self.releases.unsettled.fetch_add(1, Ordering::SeqCst);
    }

    /// Counts a lease as settled: its keys are known to be gone from every node.
    pub(crate) fn note_settled(&self) {
        self.meters.settled();
        self.uncount_release();
    }

    /// Undoes [`count_release`](Self::count_release), so that a shutdown no longer waits for this
    /// release.
    pub(crate) fn uncount_release(&self) {
        let before = self.releases.unsettled.fetch_sub(1, Ordering::SeqCst);
        if before == 1 {
            self.releases.all_settled.notify_waiters();
        }
    }

    /// How many leases are being released.
    pub(crate) fn unsettled(&self) -> usize {
        self.releases.unsettled.load(Ordering::SeqCst)
    }

    /// Waits until no lease is being released.
    pub(crate) async fn all_settled(&self) {
        loop {
            // Subscribe before checking, so that a release that settles in between is not missed.
            let changed = self.releases.all_settled.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();

            if self.unsettled() == 0 {
                return;
            }
            changed.await;
        }
    }

    /// Blocks the thread until no lease is being released, for `timeout` at most.
    pub(crate) fn linger(self: &Arc<Self>, timeout: Duration) {
        if !timeout.is_zero() && self.unsettled() > 0 {
            let driver = Arc::clone(self);
            wait_for(&*self.env, timeout, async move { driver.all_settled().await });
        }
    }
}
