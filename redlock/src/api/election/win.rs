//! Turns an acquired lock into a leadership. Its work may begin only if the lock is still valid
//! after everything that can take time.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::record::Record;
use super::{Announcement, CampaignError, Election, Leadership, Term, heartbeat};
use crate::api::supervision::{StepDown, WorkEvent};
use crate::telemetry::{CampaignFailure, events};
use crate::{AcquireError, FencingToken, Held, LockGuard};

/// The point at which a winner announces its leadership and epoch on the nodes. The announcement
/// takes a round trip, and safety does not depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Announce {
    /// Before the caller learns that it has won.
    First,
    /// In the background, while the work begins.
    Meanwhile,
}

impl Election {
    /// Turns an acquired lock into a leadership. Returns `None` if the lock is no longer valid, or
    /// if the candidate may no longer lead.
    pub(super) fn begin_leadership(
        &self,
        guard: LockGuard,
        announce: Announce,
    ) -> BoxFuture<'_, Result<Option<Leadership>, CampaignError>> {
        Box::pin(async move {
            let win = PendingWin::new(guard.held());

            let Some(epoch) = guard.fencing_token() else {
                self.shared.meters.failed(CampaignFailure::Invalid);
                return Err(self.note_refusal(CampaignError::NoFencing));
            };
            *self.shared.refusal() = None;

            let ttl = guard.ttl().get();
            let mandate = self.eligibility.mandate();
            let mut term = self.new_term(&guard, epoch);

            let mut has_stalled = false;
            if announce == Announce::First {
                // Allow at least a TTL, because a short heartbeat timeout may not leave enough time
                // for the announcement.
                let limit = self.heartbeat_timeout.map(|timeout| timeout.max(ttl));
                has_stalled = heartbeat::stalls_during(term.announce_win(), limit, &term).await;

                // After a shutdown nobody would renew the leadership.
                if self.is_shut_down() {
                    return Err(self.failed(AcquireError::ShutDown));
                }
            }

            // Check again that the candidate may lead, because time has passed since the grant.
            // Each early return drops the win and the guard, which releases the lock.
            let is_too_late =
                has_stalled || (self.locks.protections().campaign_recheck() && !guard.is_valid());
            if is_too_late {
                self.shared.meters.failed(CampaignFailure::Late);
                drop(win);
                drop(guard);
                events::won_too_late(term.name(), epoch);
                return Ok(None);
            }
            if mandate.end().is_some() || self.shared.has_earlier_work() {
                return Ok(None);
            }

            let heartbeat = self.heartbeat_timeout.map(|timeout| self.shared.next_heartbeat(timeout, &term));
            let env = self.locks.supervised_env();
            let watch = self.shared.began(&term, mandate, heartbeat.clone(), &**env);

            if announce == Announce::Meanwhile {
                let winner = term.clone();
                self.locks.env().spawn(Box::pin(async move { winner.announce_win().await }));
            }

            // Set this only after cloning the term for the announcement, so that the clone does not
            // count as running work.
            term.in_use = heartbeat.map(|heartbeat| heartbeat.in_use());

            // Logging may block, so do it only after the heartbeats are being watched, and check
            // the validity again afterwards.
            let leadership = Leadership::new(term, guard, Arc::clone(&self.shared), self.grace);
            events::leads(leadership.name(), epoch, &leadership.candidate);
            if self.locks.protections().campaign_recheck() && !leadership.is_valid() {
                drop(win);
                return Ok(None);
            }
            win.confirm();

            // Start watching for an overrun only now, because the work cannot begin until the
            // leadership is returned.
            if let Some(on_overrun) = self.on_overrun.clone() {
                self.locks
                    .client
                    .watchdog()
                    .spawn(Box::pin(watch.detect_overrun(on_overrun, Arc::clone(env))));
            }

            Ok(Some(leadership))
        })
    }

    /// Creates a term that has not begun yet, and does not expect heartbeats.
    fn new_term(&self, guard: &LockGuard, epoch: FencingToken) -> Term {
        let announcement = Arc::new(Announcement::new(Record {
            candidate: self.candidate.clone(),
            epoch,
            revision: 0,
            description: self.description.clone(),
            value: String::new(),
        }));
        let mut held = guard.held();
        held.announcement = Some(Arc::clone(&announcement));

        // A shutdown reaches the hold only from now on, so check for an earlier one afterwards.
        held.report(WorkEvent::Leads);
        if self.is_shut_down() {
            held.report(WorkEvent::StepDown(StepDown::ShutDown));
        }

        Term { held, epoch, candidate: self.candidate.clone(), announcement, in_use: None }
    }
}

/// The lock of a winner whose work cannot have begun yet. Unless the win is confirmed, dropping
/// this releases the lock even after a loss or in an outage, because there is no work for a
/// takeover delay to protect. Drop it before the guard.
struct PendingWin(Option<Held>);

impl PendingWin {
    fn new(held: Held) -> Self {
        Self(Some(held))
    }

    /// From here on, the lock ends as any other hold does.
    fn confirm(mut self) {
        self.0 = None;
    }
}

impl Drop for PendingWin {
    fn drop(&mut self) {
        let Some(held) = &self.0 else { return };

        for hold in &held.holds {
            hold.abandon();
        }
    }
}
