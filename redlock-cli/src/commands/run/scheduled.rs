//! A job with `--once-per` or `--at-least`. Its scheduler will not start it again for hours, so a
//! periodic one is skipped only if it runs, or has run, somewhere else.

use std::time::Duration;

use redlock::{AcquireError, Instant, Lock, Locks, ObstacleKind, Period, Readiness};
use tokio::time::sleep;

use super::{Acquired, Args};
use crate::duration::readable;
use crate::exit::CliError;

/// Callers that wait out the same quarantine must try within a moment of each other, or a short
/// period would let several of them run.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The time that the nodes get for their admission, after their quarantine has ended.
const ADMISSION_TIME: Duration = Duration::from_secs(10);

impl Args {
    /// Whether other machines start the same job. A wait for the lock would then repeat it.
    pub(super) fn is_scheduled(&self) -> bool {
        self.at_least.is_some() || self.once_per.is_some()
    }

    /// Whether the caller waits for everything but a holder: for a quarantine, and for a period that
    /// is about to end.
    fn is_patient(&self) -> bool {
        // With `--at-least` alone, a quarantine may stand for the forgotten lock of this very run.
        // Waiting for its end would repeat the job.
        self.once_per.is_some() && !self.no_wait && self.wait.is_none()
    }

    /// Takes the lock unless somebody holds it. Unlike `try_acquire`, this reports a running period.
    pub(super) async fn try_periodic(&self, lock: Lock) -> Acquired {
        let patience = if self.is_patient() { Duration::MAX } else { Duration::ZERO };
        match lock.retries(0).wait_at_most(patience).acquire().await {
            Err(AcquireError::Busy { .. }) => Ok(None),
            acquired => acquired.map(Some),
        }
    }

    /// Calls `acquire`, and once more after a quarantine that has made it fail. On nodes that only
    /// such jobs use, the job itself is the first to notice a restart, however long ago that was.
    pub(super) async fn despite_quarantine(
        &self,
        locks: &Locks,
        acquire: impl AsyncFn() -> Acquired,
    ) -> Acquired {
        let acquired = acquire().await;
        let readiness = acquired.as_ref().err().and_then(AcquireError::readiness);
        let Some(left) = readiness.as_ref().and_then(quarantine_left).filter(|_| self.is_patient()) else {
            return acquired;
        };

        wait_out_quarantine(locks, left).await;
        acquire().await
    }

    /// The error for a job that is due by its own period, but was started with a longer one. A quiet
    /// skip would hide a corrected typo for as long as that period lasts.
    pub(super) fn check_period(&self, running: &Period) -> Result<(), CliError> {
        let Some(own) = self.once_per.filter(|&own| running.elapsed >= own) else { return Ok(()) };

        Err(CliError::Misconfigured(format!(
            "{} is due after {}, but its last run has started a period of {}, which ends in {}: give all \
             callers the same --once-per, and end that period with `redlock reset`",
            running.name,
            readable(own),
            readable(running.length),
            readable(running.remaining),
        )))
    }
}

/// Returns when the nodes are ready, or something else than a quarantine keeps them from it.
async fn wait_out_quarantine(locks: &Locks, mut left: Duration) {
    let mut deadline = Instant::now().saturating_add(left + ADMISSION_TIME);
    while Instant::now() < deadline {
        sleep(left.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;

        let readiness = locks.readiness().await;
        if readiness.is_ready() {
            return;
        }

        left = quarantine_left(&readiness).unwrap_or_default();
        if !left.is_zero() {
            deadline = Instant::now().saturating_add(left + ADMISSION_TIME);
        }
    }
}

/// The time until the nodes grant locks, if they only have to finish their quarantines.
fn quarantine_left(readiness: &Readiness) -> Option<Duration> {
    readiness.ready_in().filter(|_| has_quarantine(readiness))
}

pub(super) fn has_quarantine(readiness: &Readiness) -> bool {
    readiness.obstacles.iter().any(|obstacle| matches!(obstacle.kind, ObstacleKind::Quarantined { .. }))
}
