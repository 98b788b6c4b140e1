//! Distinguishes a free resignation from one that failing renewals have forced. Both release a valid lock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use super::eligibility::Candidacy;
use super::grace::Grace;
use super::term::Term;
use crate::env::lock;
use crate::telemetry::TermEnd;
use crate::{Instant, LockState, LostReason};

/// The facts about the end of a term, which all its clones share.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    /// The end of the validity when the leader was last notified of a risk.
    stop_deadline: Mutex<Option<Instant>>,
    /// Set before a valid term is released.
    cause: OnceLock<TermEnd>,
    /// Whether the work has awaited the request to stop. Other work expects to be dropped.
    has_clean_up: AtomicBool,
    /// The grace and its end, from the first request to step down.
    pub(super) grace_ends: OnceLock<(Grace, Instant)>,
}

impl Ending {
    pub(super) fn expect_clean_up(&self) {
        self.has_clean_up.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_clean_up(&self) -> bool {
        self.has_clean_up.load(Ordering::Relaxed)
    }

    /// The end to report, once the lock was released (`None`) or lost.
    pub(crate) fn end(&self, lost: Option<LostReason>) -> TermEnd {
        match lost {
            Some(reason) => TermEnd::Lost(reason),
            None => self.cause.get().copied().unwrap_or(TermEnd::Resigned),
        }
    }
}

impl Term {
    /// Records that the leader is notified of a risk.
    pub(super) fn record_risk(&self) {
        // A caller's own margin can be so long that a healthy term reaches it.
        let max_margin = self.stop_margin.max(self.held.ttl().get() / 2);
        if !self.is_valid() || self.remaining() > max_margin {
            return;
        }

        let deadline = self.valid_until();
        *lock(&self.ending.stop_deadline) = Some(deadline);
    }

    /// Records why the term ends. It must precede the release, which hides the state of the renewals.
    pub(super) fn record_end(&self, is_handover: bool) {
        if !self.is_valid() {
            return;
        }

        // A stall also lets the validity run low, but it has its own event and metric.
        let cause = if self.has_stalled() || !self.is_forced_to_end(is_handover) {
            TermEnd::Resigned
        } else if self.held.is_renewed() {
            TermEnd::AtRisk
        } else {
            TermEnd::Lost(LostReason::RenewLimit)
        };
        self.ending.cause.get_or_init(|| cause);
    }

    /// Whether the term ends because its validity is at risk, and not by the leader's choice.
    fn is_forced_to_end(&self, is_handover: bool) -> bool {
        if self.remaining() <= self.stop_margin {
            return true;
        }

        // One failed renewal during a planned stop is no loss.
        if self.eligibility.get() != Candidacy::Eligible || *self.shutdown.borrow() {
            return false;
        }

        // The work has given up early, for example after an error of `verify`.
        if !is_handover && matches!(self.held.state(), LockState::Suspect { .. }) {
            return true;
        }

        // Renewals may recover while the work stops. Work that goes on beyond the deadline has survived the risk.
        let deadline = *lock(&self.ending.stop_deadline);
        deadline.is_some_and(|deadline| self.held.now() < deadline)
    }
}
