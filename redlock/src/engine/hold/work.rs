//! Keeps a lock held while work that cannot be cancelled is still running.
//!
//! All work tokens of a hold share one [`Work`]. If the guard ends first, it moves its lease into
//! the `Work`. The lease is still renewed, and dropping the last token ends the hold.

use std::panic::Location;
use std::sync::{Arc, Mutex};

use slab::Slab;

use crate::engine::hold::lease::{Hold, LockState};
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::env::lock;
use crate::telemetry::{LockEvent, events};

/// The source location at which each live work token was created.
type Origins = Arc<Mutex<Slab<&'static Location<'static>>>>;

pub(crate) struct Work {
    hold: Hold,
    /// The lease, once its guard has ended.
    inherited: Mutex<Option<Box<LeaseGuard>>>,
    origins: Origins,
}

impl Work {
    pub(super) fn new(hold: Hold) -> Self {
        Self { hold, inherited: Mutex::new(None), origins: Origins::default() }
    }

    /// Takes over the lease of a guard that ends.
    pub(super) fn inherit(&self, lease: Box<LeaseGuard>) {
        *lock(&self.inherited) = Some(lease);

        // The task must not hold a reference to this `Work`, because that would count as a work
        // token.
        let warning = warn_after_ttl(self.hold.clone(), Arc::clone(&self.origins));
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
            && let Some(renewal) = self.hold.lease.driver.renewal()
        {
            renewal.count_ended_overrun();
        }

        let inherited = lock(&self.inherited).take();
        if let Some(lease) = inherited {
            drop(lease.hand_off(&self.hold));
        }

        self.hold.notify_watchers();
    }
}

/// Records where a token was taken, for as long as that token lives.
pub(crate) struct Origin {
    work: Arc<Work>,
    key: usize,
}

impl Origin {
    pub(crate) fn record(work: &Arc<Work>, location: &'static Location<'static>) -> Self {
        let key = lock(&work.origins).insert(location);
        Self { work: Arc::clone(work), key }
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        if !self.work.hold.lease.is_forked() {
            lock(&self.work.origins).try_remove(self.key);
        }
    }
}

/// Logs a warning if tokens still keep the hold after a TTL, because one of them may have been
/// forgotten.
async fn warn_after_ttl(hold: Hold, origins: Origins) {
    let lease = &hold.lease;
    let Some(overdue_at) = hold.tokens_overdue_at() else { return };
    tokio::select! {
        biased;
        _ = hold.lost() => return,
        () = lease.env().sleep_until(overdue_at) => {}
    }

    let taken_at = describe(&origins);
    if !taken_at.is_empty() && lease.may_log(LockEvent::KeptByToken) {
        events::kept_by_token(&lease.name, &taken_at);
    }
}

/// Lists the source locations of the live work tokens, without duplicates.
fn describe(origins: &Origins) -> String {
    let mut locations = Vec::new();
    for (_, &location) in lock(origins).iter() {
        if !locations.contains(&location) {
            locations.push(location);
        }
    }

    locations.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
