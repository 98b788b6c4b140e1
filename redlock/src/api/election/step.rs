//! Steps of a leader's work.

use std::time::Duration;

use super::term::Term;
use crate::{Instant, LostReason, Step, StepError};

impl Term {
    /// Starts a piece of work whose last effect comes within `longest`. Fails unless the leadership
    /// is certain to outlast it, or if the leader must stop. [`Held::step`](crate::Held::step)
    /// explains how to choose `longest`.
    ///
    /// ```no_run
    /// # fn compact() -> std::io::Result<()> { Ok(()) }
    /// async fn lead(term: redlock::Term) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    ///     loop {
    ///         let step = term.step(std::time::Duration::from_secs(2))?;
    ///         tokio::task::spawn_blocking(move || compact().map(|()| step.done())).await??;
    ///     }
    /// }
    /// ```
    ///
    /// The next leader begins only after the [`Step`] is done, or `longest` after it was dropped.
    /// If the work returns an error after a refusal,
    /// [`keep_running`](crate::Election::keep_running) neither logs it nor counts it as a failure,
    /// unless the step was too long, or was `Expiring` and a renewal has succeeded since. An outage
    /// is still reported as a lost leadership.
    ///
    /// If you set a [`grace`](crate::Election::grace), let it outlast a step, because the
    /// leadership is otherwise left to expire.
    ///
    /// A clean-up runs after the request to stop, so it cannot take a step. If it needs a thread,
    /// give that a token from [`working`](Term::working).
    ///
    /// # Errors
    /// As [`Held::step`](crate::Held::step), with these additions:
    ///
    /// * [`StepError::StopRequested`] if the leader must step down: the candidate is ineligible or
    ///   has retired, its locks are shut down, or a heartbeat is overdue.
    /// * [`StepError::Expiring`] within the [stop margin](crate::Election::stop_margin).
    #[track_caller]
    pub fn step(&self, longest: Duration) -> Result<Step, StepError> {
        // Read this first, so that a renewal during the checks withdraws the refusal.
        let valid_until = self.valid_until();

        let result = self.held.begin_step(longest, self.stop_margin, &|| self.must_step_down());
        if let Err(error) = &result {
            self.record_refusal(error, valid_until);
        }

        result
    }

    /// Records a refusal that is not the work's fault, because the work may return it as its error.
    fn record_refusal(&self, error: &StepError, valid_until: Instant) {
        match error {
            StepError::TooLong { .. } | StepError::Lost(LostReason::Forked) => {}
            StepError::StopRequested | StepError::Lost(_) => {
                self.ending.record_refusal(Instant::from_nanos(u64::MAX))
            }
            StepError::Expiring => {
                self.ending.record_refusal(valid_until);
                if self.remaining() <= self.stop_margin {
                    self.record_risk();
                }
            }
        }
    }
}
