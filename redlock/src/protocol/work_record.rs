//! Remembers how the work of a hold went, for logs, metrics, errors and the report of a shutdown.
//!
//! Neither a release nor a cancellation depends on this record.

use super::safety::stop::{Validity, WorkState};
use super::{LostReason, StepError};
use crate::id::Instant;

/// The circumstances in which work ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Circumstances {
    /// Whether renewals are still allowed.
    pub(crate) is_renewed: bool,
    /// Whether the latest renewal has failed.
    pub(crate) is_in_outage: bool,
    /// Whether the work has failed or was cut short.
    pub(crate) has_failed: bool,
}

/// Whether a hold has ended by its holder's choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Voluntary,
    /// The holder stopped before it would have lost the lock for this reason. Logs and metrics
    /// count that as a loss.
    Forced(LostReason),
}

/// How long the latest refusal of a step explains an error of the work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    /// Until a renewal moves the validity beyond this time.
    UntilRenewal(Instant),
    Permanent,
}

/// Whether the work has been able to take steps, on its own lock or on inner ones.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Progress {
    NoStep,
    /// No step has begun, and one was refused that no state of its lock could admit.
    Impossible(StepError),
    HasStepped,
}

/// Whether a shutdown has stopped the work of a hold early.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Interruption {
    None,
    New,
    /// The report of the shutdown includes it.
    Counted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct WorkRecord {
    progress: Progress,
    refusal: Option<Refusal>,
    /// The end of the validity when the work was last told that it runs low.
    stop_deadline: Option<Instant>,
    interruption: Interruption,
    verdict: Option<Verdict>,
}

impl WorkRecord {
    pub(super) const NEW: Self = Self {
        progress: Progress::NoStep,
        refusal: None,
        stop_deadline: None,
        interruption: Interruption::None,
        verdict: None,
    };

    /// Records that the work was told that its validity runs low.
    pub(super) fn on_risk(&mut self, validity: Validity) {
        // Ignore a notification that comes this early. The caller may have passed a margin so long
        // that even a healthy lock reaches it.
        if validity.remaining() <= validity.stop_margin.max(validity.ttl.get() / 2) {
            self.stop_deadline = Some(validity.until);
        }
    }

    /// Records an admitted step on the hold's own lock.
    pub(super) fn on_step(&mut self, validity: Validity) {
        self.progress = Progress::HasStepped;

        // Work that takes a new step after a renewal is no longer stopping.
        self.stop_deadline.take_if(|deadline| *deadline < validity.until);
    }

    pub(super) fn on_inner_step(&mut self) {
        self.progress = Progress::HasStepped;
    }

    /// Records a refusal that is not the work's fault, because the work may return it as its error.
    pub(super) fn on_refusal(&mut self, error: &StepError, validity: Validity) {
        match error {
            StepError::TooLong { .. } | StepError::Unsupported { .. } => self.record_if_impossible(error),
            StepError::StopRequested | StepError::Lost(_) => self.refusal = Some(Refusal::Permanent),
            StepError::Expiring => {
                self.refusal = Some(Refusal::UntilRenewal(validity.until));
                if validity.is_within_margin() {
                    self.on_risk(validity);
                }
            }
        }
    }

    /// Records the refusal of a step on this lock or on an inner one, if it can never be admitted.
    pub(super) fn record_if_impossible(&mut self, error: &StepError) {
        let is_impossible = matches!(error, StepError::TooLong { .. } | StepError::Unsupported { .. });
        if is_impossible && self.progress != Progress::HasStepped {
            self.progress = Progress::Impossible(error.clone());
        }
    }

    /// Returns true once for work that a shutdown has interrupted.
    pub(super) fn take_interruption(&mut self) -> bool {
        let is_new = self.interruption == Interruption::New;
        if is_new {
            self.interruption = Interruption::Counted;
        }
        is_new
    }

    /// Records the verdict, unless there is one already.
    pub(super) fn judge(&mut self, verdict: Verdict) {
        self.verdict.get_or_insert(verdict);
    }
}

/// The questions that the record answers together with the state of the work.
impl WorkState {
    /// Records that the work stops early. That only counts during a shutdown.
    fn interrupt(&mut self) {
        if self.draining().drain().is_some() {
            self.record.interruption = self.record.interruption.max(Interruption::New);
        }
    }

    /// Records that a shutdown has asked the work to stop, or has refused it a step. A leader is
    /// meant to stop, so it does not count.
    pub(super) fn record_shutdown(&mut self) {
        if !self.is_leader() {
            self.interrupt();
        }
    }

    /// Records that the work is cancelled. During a shutdown, that interrupts a leader's clean-up.
    pub(super) fn record_cutoff(&mut self) {
        if self.is_leader() && self.has_clean_up() {
            self.interrupt();
        }
    }

    /// The refusal of a step that can never be admitted, unless the work has got another step.
    pub(crate) fn impossible_step(&self) -> Option<StepError> {
        let Progress::Impossible(error) = &self.record.progress else { return None };
        Some(error.clone())
    }

    /// Whether a step was refused for a reason that still applies.
    pub(crate) fn has_refused_step(&self, valid_until: Instant) -> bool {
        match self.record.refusal {
            None => false,
            Some(Refusal::UntilRenewal(until)) => valid_until <= until,
            Some(Refusal::Permanent) => true,
        }
    }

    /// Whether a lack of validity, and not the holder's choice, ends the work now.
    pub(super) fn is_forced_to_end(&self, validity: Validity, circumstances: Circumstances) -> bool {
        let Circumstances { is_renewed, is_in_outage, has_failed } = circumstances;

        // A stall also lets the validity run low, but it has its own event and metric.
        if self.has_stalled(validity.now) {
            return false;
        }

        // Work has not obeyed a request to stop if it went on past the deadline of that request.
        let is_stopping = self.record.stop_deadline.is_some_and(|deadline| validity.now < deadline);

        // Work that finishes on its own after its renewal limit has kept to that limit.
        if validity.is_within_margin() {
            return is_renewed || is_stopping;
        }

        // During a planned stop, a single failed renewal does not count as a loss.
        if self.step_down().is_some() {
            return false;
        }
        if is_in_outage {
            return has_failed || is_stopping;
        }

        // Renewals have recovered while the work was stopping. A leader was meant to go on, whereas
        // other work may simply have finished.
        is_stopping && (self.is_leader() || has_failed)
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.record.verdict
    }
}
