//! Keeps a lock held while work that cannot be cancelled is still running.
//!
//! All work tokens of a hold share one [`Work`]. If the guard ends first, it moves its lease into
//! the `Work`. The lease is still renewed, and dropping the last token ends the hold.

mod origins;

use std::sync::{Arc, Mutex};

use crate::engine::hold::lease::{HoldHandle, LockState};
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::env::lock;
pub(crate) use origins::Origin;
use origins::{Origins, warn_after_ttl};

pub(crate) struct Work {
    hold: HoldHandle,
    /// The lease, once its guard has ended.
    inherited: Mutex<Option<Box<LeaseGuard>>>,
    origins: Mutex<Origins>,
}

impl Work {
    pub(super) fn new(hold: HoldHandle) -> Self {
        Self { hold, inherited: Mutex::new(None), origins: Mutex::default() }
    }

    /// Takes over the lease of a guard that ends.
    pub(super) fn inherit(self: &Arc<Self>, lease: Box<LeaseGuard>) {
        *lock(&self.inherited) = Some(lease);

        // The task gets only a weak reference, because a strong one would count as a work token.
        let warning = warn_after_ttl(self.hold.clone(), Arc::downgrade(self));
        self.hold.lease.env().spawn(Box::pin(warning));
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        // After a fork the lease belongs to the parent, whose threads may have held the mutexes.
        if self.hold.lease.is_forked() {
            return;
        }

        // Count work that outlived its lost lock. Do so before the release, because a shutdown may
        // return its report as soon as the release is done.
        if matches!(self.hold.state(), LockState::Lost(_))
            && let Some(entry) = self.hold.lease.renewal.get()
        {
            entry.count_ended_overrun();
        }

        let inherited = lock(&self.inherited).take();
        if let Some(lease) = inherited {
            lease.end(&self.hold, None);
        }

        self.hold.lease.notify_watchers();
    }
}
