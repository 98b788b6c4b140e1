//! The minimum hold time of a lease.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::id::Instant;

/// The time for which nodes keep a lease even if its holder has released it.
#[derive(Debug)]
pub(super) struct LeastTime {
    length: Duration,
    /// The start in nanoseconds. Atomic, because requests read it while the lease is locked.
    since: AtomicU64,
}

impl LeastTime {
    pub(super) fn new(length: Duration, since: Instant) -> Self {
        Self { length, since: AtomicU64::new(since.as_nanos()) }
    }

    pub(super) fn restart(&self, now: Instant) {
        self.since.store(now.as_nanos(), Ordering::SeqCst);
    }

    pub(super) fn remaining(&self, now: Instant) -> Duration {
        let since = Instant::from_nanos(self.since.load(Ordering::SeqCst));
        since.saturating_add(self.length).saturating_since(now)
    }
}
