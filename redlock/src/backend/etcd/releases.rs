//! Tracks the names whose release is queued or running, so that a query can wait for it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use crate::env::lock;
use crate::id::LockName;

/// The number of pending releases for each name.
#[derive(Default)]
pub(super) struct Releases(Mutex<HashMap<LockName, usize>>);

impl Releases {
    /// Counts a release until the returned value is dropped.
    pub(super) fn begin(self: &Arc<Self>, name: LockName) -> PendingRelease {
        *lock(&self.0).entry(name.clone()).or_default() += 1;
        PendingRelease { releases: Arc::clone(self), name }
    }

    pub(super) fn is_pending(&self, name: &LockName) -> bool {
        lock(&self.0).contains_key(name)
    }
}

pub(super) struct PendingRelease {
    releases: Arc<Releases>,
    name: LockName,
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        let mut counts = lock(&self.releases.0);
        match counts.get_mut(&self.name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                counts.remove(&self.name);
            }
        }
    }
}
