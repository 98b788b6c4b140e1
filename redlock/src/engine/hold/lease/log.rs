//! The metrics and the log events of a lease.

mod follow_ups;
mod votes;

use super::Lease;
use crate::id::Instant;
use crate::protocol::LostReason;
use crate::protocol::safety::lease::{Actions, Change};
use crate::protocol::safety::session::NextRequest;
use crate::telemetry::{LockEvent, events};
pub(super) use follow_ups::FollowUps;

/// Reports on one lease. Do not hold its mutex.
#[derive(Clone, Copy)]
pub(crate) struct LeaseLog<'a> {
    lease: &'a Lease,
}

impl Lease {
    pub(crate) fn log(&self) -> LeaseLog<'_> {
        LeaseLog { lease: self }
    }

    /// Counts an event, and returns whether it is within the log's rate limit.
    pub(crate) fn may_log(&self, event: LockEvent) -> bool {
        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        self.is_forked() || self.driver.lock_log.allows(event, &self.name, self.now())
    }
}

impl LeaseLog<'_> {
    /// Records the actions of an event, before its requests are sent. This logs nothing, so it
    /// cannot block.
    pub(super) fn count(self, actions: &Actions, now: Instant) {
        let meters = &self.lease.driver.meters;
        match actions.change {
            Some(Change::Granted) => meters.held(),
            Some(Change::HandedOff { held_since }) => meters.handed_off(now.saturating_since(held_since)),
            Some(Change::GivenUp(reason)) => meters.lost(reason),
            Some(Change::Ended { lost, is_new_loss, held_since }) => {
                meters.ended(lost, || now.saturating_since(held_since));
                if is_new_loss && let Some(reason) = lost {
                    meters.lost(reason);
                }
            }
            None => {}
        }

        if actions.begins_release {
            meters.unsettled();
        }
        if actions.requests.iter().any(|request| matches!(request, NextRequest::Raise { .. })) {
            meters.raise_round();
        }
        self.requests(&actions.requests, actions.change, now);
    }

    /// Logs a change if it is a loss.
    pub(super) fn loss(self, change: Change) {
        let lease = self.lease;
        match change {
            Change::Ended { lost: Some(reason), is_new_loss: true, .. } if lease.may_log(LockEvent::Lost) => {
                events::lock_lost(&lease.name, &reason);
            }
            Change::GivenUp(reason) if lease.may_log(LockEvent::Lost) => {
                events::lock_given_up(&lease.name, reason)
            }
            _ => {}
        }
    }

    /// Logs that the lock was lost before its release.
    pub(crate) fn not_held(self, reason: LostReason) {
        if self.lease.may_log(LockEvent::NotHeld) {
            events::lock_not_held(&self.lease.name, reason);
        }
    }
}
