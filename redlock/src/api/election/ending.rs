//! Distinguishes a voluntary resignation from one that was forced by failing renewals. The lock's
//! state cannot tell them apart, because both release a lock that is still valid.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use super::grace::Grace;
use super::term::Term;
use crate::env::lock;
use crate::telemetry::TermEnd;
use crate::{Instant, LockState, LostReason};

/// Records how a term ends. Shared by all clones of the term.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    /// The time at which the validity was due to end when the leader was last told that its term is
    /// at risk.
    stop_deadline: Mutex<Option<Instant>>,
    /// Why the term ended. Set when the work ends, if the term is still valid then.
    cause: OnceLock<TermEnd>,
    /// Whether the work has checked for a request to stop, which suggests that it has a clean-up to
    /// run. Other work expects to simply be dropped.
    has_clean_up: AtomicBool,
    /// Whether the work was interrupted against its will.
    is_cut_short: AtomicBool,
    /// Set when a step is refused. The refusal stands until the validity moves beyond this time.
    refusal_stands_until: Mutex<Option<Instant>>,
    /// The grace period and the time at which it ends, counted from the first request to step down.
    pub(super) grace_ends: OnceLock<(Grace, Instant)>,
}

impl Ending {
    pub(super) fn expect_clean_up(&self) {
        self.has_clean_up.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_clean_up(&self) -> bool {
        self.has_clean_up.load(Ordering::Relaxed)
    }

    pub(super) fn mark_cut_short(&self) {
        self.is_cut_short.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_cut_short(&self) -> bool {
        self.is_cut_short.load(Ordering::Relaxed)
    }

    pub(super) fn record_refusal(&self, stands_until: Instant) {
        let mut latest = lock(&self.refusal_stands_until);
        *latest = latest.max(Some(stands_until));
    }

    /// Whether a step was refused for a reason that still applies, given the end of the validity.
    pub(super) fn has_refused_step(&self, valid_until: Instant) -> bool {
        lock(&self.refusal_stands_until).is_some_and(|until| valid_until <= until)
    }

    /// How the term ended, for logs and metrics. `lost` is `None` if the lock was released.
    pub(crate) fn end(&self, lost: Option<LostReason>) -> TermEnd {
        match lost {
            Some(reason) => TermEnd::Lost(reason),
            None => self.cause.get().copied().unwrap_or(TermEnd::Resigned),
        }
    }
}

impl Term {
    /// Records that the leader has been told that its term is at risk.
    pub(super) fn record_risk(&self) {
        // Ignore a notification that comes this early. The caller may have passed a margin so long
        // that even a healthy term reaches it.
        let max_margin = self.stop_margin.max(self.held.ttl().get() / 2);
        if !self.is_valid() || self.remaining() > max_margin {
            return;
        }

        let deadline = self.valid_until();
        *lock(&self.ending.stop_deadline) = Some(deadline);
    }

    /// Whether late renewals have let the validity fall to the stop margin.
    pub(super) fn is_at_risk(&self) -> bool {
        self.is_valid() && self.remaining() <= self.stop_margin && self.held.is_renewed()
    }

    /// Records why the term is ending. Call this before the release, because afterwards the state
    /// no longer shows whether renewals were failing.
    pub(super) fn record_end(&self, is_handover: bool) {
        if !self.is_valid() {
            return;
        }

        // Report a stall as a resignation. It also lets the validity run low, but it has its own
        // event and metric.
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

        // During a planned stop, a single failed renewal does not count as a loss.
        if self.mandate.has_ended() || *self.shutdown.borrow() {
            return false;
        }

        // The work gave up early while renewals were failing, for example after `verify` returned
        // an error.
        if !is_handover && matches!(self.held.state(), LockState::Suspect { .. }) {
            return true;
        }

        // Renewals may have recovered while the work was stopping. The end still counts as forced,
        // unless the work continued past the deadline that applied when it was told to stop.
        let deadline = *lock(&self.ending.stop_deadline);
        deadline.is_some_and(|deadline| self.held.now() < deadline)
    }
}
