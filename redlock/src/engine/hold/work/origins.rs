//! Warns of work tokens that outlive their guard for long, and shows where they were taken.

use std::panic::Location;
use std::sync::{Arc, Mutex};

use slab::Slab;

use super::Work;
use crate::engine::hold::lease::HoldHandle;
use crate::env::lock;
use crate::telemetry::{LockEvent, events};

/// The source location at which each live work token was created.
pub(super) type Origins = Arc<Mutex<Slab<&'static Location<'static>>>>;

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
pub(super) async fn warn_after_ttl(hold: HoldHandle, origins: Origins) {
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
