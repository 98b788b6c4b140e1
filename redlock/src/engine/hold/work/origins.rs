//! Warns of work tokens that outlive their guard for long, and shows where they were taken.

use std::panic::Location;
use std::sync::{Arc, Weak};

use smallvec::SmallVec;

use super::Work;
use crate::engine::hold::lease::HoldHandle;
use crate::env::lock;
use crate::telemetry::{LockEvent, events};

/// Each source location at which work tokens were created, and how many of them are alive.
pub(super) type Origins = SmallVec<(&'static Location<'static>, usize), 1>;

/// A work token that records where it was taken.
pub(crate) struct Origin {
    work: Arc<Work>,
    /// The index in the [`Origins`], from which no entry is ever removed.
    index: usize,
}

impl Origin {
    pub(crate) fn record(work: Arc<Work>, location: &'static Location<'static>) -> Self {
        let mut origins = lock(&work.origins);
        let known = origins.iter().position(|&(other, _)| other == location);
        let index = known.unwrap_or(origins.len());
        if known.is_none() {
            origins.push((location, 0));
        }
        origins[index].1 += 1;
        drop(origins);

        Self { work, index }
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        if !self.work.hold.lease.is_forked() {
            lock(&self.work.origins)[self.index].1 -= 1;
        }
    }
}

/// Logs a warning if tokens still keep the hold after a TTL, because one of them may have been
/// forgotten.
pub(super) async fn warn_after_ttl(hold: HoldHandle, work: Weak<Work>) {
    let lease = &hold.lease;
    let Some(overdue_at) = hold.tokens_overdue_at() else { return };
    tokio::select! {
        biased;
        _ = hold.lost() => return,
        () = lease.env().sleep_until(overdue_at) => {}
    }

    let taken_at = work.upgrade().map(|work| describe(&work)).unwrap_or_default();
    if !taken_at.is_empty() && lease.may_log(LockEvent::KeptByToken) {
        events::kept_by_token(&lease.name, &taken_at);
    }
}

/// Lists the source locations of the live work tokens, without duplicates.
fn describe(work: &Work) -> String {
    let origins = lock(&work.origins);
    let alive = origins.iter().filter(|(_, tokens)| *tokens > 0);
    alive.map(|(location, _)| location.to_string()).collect::<Vec<_>>().join(", ")
}
