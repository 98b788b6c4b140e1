//! Keeps a lease beyond its last hold while an abandoned step may still take effect.

use std::time::Duration;

use super::{LeaseMachine, Outcome, State};
use crate::id::Instant;
use crate::protocol::safety::ending::{Safeguards, may_release};
use crate::protocol::safety::step;

/// The effect of abandoned steps on a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Steps {
    /// No step was abandoned.
    Done,
    /// The keys must stay until this time.
    Abandoned { release_at: Instant },
    /// The last hold has ended with this validity, and the lease only waits for its release.
    Delaying { release_at: Instant, valid_until: Instant },
}

impl Steps {
    pub(super) fn release_at(self) -> Option<Instant> {
        match self {
            Self::Done => None,
            Self::Abandoned { release_at } | Self::Delaying { release_at, .. } => Some(release_at),
        }
    }
}

impl LeaseMachine {
    /// Records an abandoned step. The step is still a work token, so its hold has not been released
    /// or handed off.
    pub(super) fn abandon_step(&mut self, longest: Duration, now: Instant) {
        if self.session.protections.step_delay() {
            let release_at = step::release_time(self.steps.release_at(), longest, now);
            self.steps = Steps::Abandoned { release_at };
        }
    }

    pub(crate) fn has_abandoned_step(&self) -> bool {
        self.steps != Steps::Done
    }

    /// Whether the last hold has ended, and the lease only waits for its release.
    pub(crate) fn is_delaying(&self) -> bool {
        matches!(self.steps, Steps::Delaying { .. })
    }

    /// Ends the hold but not the lease, if only an abandoned step keeps it from being released now.
    /// Otherwise returns `Refused`, and the hold ends as usual.
    pub(super) fn delay_release(&mut self, now: Instant) -> Outcome {
        let Some(release_at) = self.steps.release_at().filter(|&at| now < at) else {
            return Outcome::Refused;
        };

        // Keys that are left to expire stay for the validity, which has covered the step.
        if !may_release(self.ending, Safeguards { is_within_step: false, ..self.safeguards(now) }) {
            return Outcome::Refused;
        }

        // A lost hold keeps its state, so that its holder still learns of the loss.
        self.expire(now);
        if self.state == State::Held {
            self.steps = Steps::Delaying { release_at, valid_until: self.session.valid_until() };
        }

        Outcome::Delayed(release_at)
    }
}
