//! Keeps a hold while work runs that nobody can cancel.
//!
//! All tokens of a hold share one [`Work`]. A guard that ends before them leaves its lease there. The lease is still
//! renewed, and the last token ends the hold in the guard's place.

use std::sync::Mutex;

use crate::engine::hold::lease::Hold;
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::env::lock;

/// The end that a guard has asked for.
#[derive(Clone, Copy)]
pub(crate) enum DeferredEnd {
    /// The lease is handed over or released.
    Release,
    /// The keys stay until they expire.
    Expiry,
}

pub(crate) struct Work {
    hold: Hold,
    /// The lease, once its guard has ended.
    inherited: Mutex<Option<(Box<LeaseGuard>, DeferredEnd)>>,
}

impl Work {
    pub(super) fn new(hold: Hold) -> Self {
        Self { hold, inherited: Mutex::new(None) }
    }

    /// Takes over the lease of a guard that ends.
    pub(super) fn inherit(&self, lease: Box<LeaseGuard>, end: DeferredEnd) {
        *lock(&self.inherited) = Some((lease, end));
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        // After a fork the lease belongs to the parent, whose threads may have held the mutexes.
        if self.hold.lease.is_forked() {
            return;
        }

        let inherited = lock(&self.inherited).take();
        match inherited {
            Some((lease, DeferredEnd::Release)) => drop(lease.hand_over(&self.hold)),
            Some((lease, DeferredEnd::Expiry)) => lease.let_expire(&self.hold),
            None => {}
        }

        self.hold.notify_work_ended();
    }
}
