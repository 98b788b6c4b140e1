//! Tracks the request that a leader step down, and the grace that follows it.

use std::time::Duration;

use crate::id::Instant;
use crate::protocol::StopReason;

/// A program's request that its leader step down. Of several requests, the greatest is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StepDown {
    ShutDown,
    Ineligible,
    Retired,
}

/// The time that a leader's work gets after a request to step down. Once it has passed, the work's
/// future is cancelled and no new work tokens are issued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Grace {
    /// A limit that the user has set. It also stops the renewal for existing work tokens.
    Chosen(Duration),
    /// The default of `keep_running`. Existing work tokens keep the leadership even after it has
    /// passed, and a clean-up may use the timeout of a shutdown.
    Default,
}

impl Grace {
    pub(crate) fn length(self) -> Duration {
        match self {
            Self::Chosen(length) => length,
            // This is enough for one last write, and well within the usual timeout of a shutdown.
            Self::Default => Duration::from_secs(1),
        }
    }
}

/// What a leader's own future has learned of the request to step down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Notice {
    None,
    RefusedStep,
    /// It keeps asking for steps, so it waits to be cancelled.
    Ignored,
    Heard,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SteppingDown {
    /// The greatest request, and the time of the first one.
    request: Option<(StepDown, Instant)>,
    /// The grace, and the time from which it applies.
    grace: Option<(Grace, Instant)>,
    notice: Notice,
}

impl SteppingDown {
    pub(super) const NOT_YET: Self = Self { request: None, grace: None, notice: Notice::None };

    pub(super) fn ask(&mut self, request: StepDown, now: Instant) {
        let (earlier, since) = self.request.unwrap_or((request, now));
        self.request = Some((earlier.max(request), since));
    }

    /// Sets the grace, unless there is one already.
    pub(super) fn set_grace(&mut self, grace: Grace, now: Instant) {
        self.grace.get_or_insert((grace, now));
    }

    /// Records that the leader's own future has heard the request.
    pub(super) fn hear(&mut self) {
        self.notice = Notice::Heard;
    }

    /// Records that the leader's own future was refused a step.
    pub(super) fn refuse_step(&mut self) {
        self.notice = match self.notice {
            Notice::None if self.request.is_some() => Notice::RefusedStep,
            Notice::RefusedStep => Notice::Ignored,
            unchanged => unchanged,
        };
    }

    pub(super) fn request(&self) -> Option<StepDown> {
        self.request.map(|(request, _)| request)
    }

    pub(super) fn reason(&self) -> Option<StopReason> {
        Some(match self.request()? {
            StepDown::ShutDown => StopReason::ShutDown,
            StepDown::Ineligible => StopReason::Ineligible,
            StepDown::Retired => StopReason::Retired,
        })
    }

    pub(super) fn is_cleaning_up(&self) -> bool {
        matches!(self.notice, Notice::RefusedStep | Notice::Heard)
    }

    pub(super) fn has_default_grace(&self) -> bool {
        matches!(self.grace, Some((Grace::Default, _)))
    }

    /// The grace and its earliest start, once there was a request or a stall.
    pub(super) fn grace_start(&self, stalled_at: Option<Instant>) -> Option<(Grace, Instant)> {
        let (grace, applies_from) = self.grace?;

        let requested_at = self.request.map(|(_, since)| since);
        let asked_at = requested_at.into_iter().chain(stalled_at).min()?;
        Some((grace, asked_at.max(applies_from)))
    }
}
