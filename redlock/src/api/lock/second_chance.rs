//! Prepares another attempt for a call that was refused only because of its timing: it came slightly
//! before its job was due, or it is part of a running step and met a shutdown.
//!
//! Deciding this after the refusal costs other calls nothing.

use std::time::Duration;

use futures::future::BoxFuture;

use super::Lock;
use super::in_step::continue_in_step;
use crate::api::error::AcquireError;
use crate::engine::deadline::before;
use crate::engine::period::Period;
use crate::id::Instant;
use crate::protocol::safety::period::patience;

/// Makes up for the rounding of timers, so that a job is due when its caller wakes up.
pub(super) const TICK: Duration = Duration::from_millis(1);

/// Changes the locks of a call for its next attempt, or returns the `error` of the attempt that has
/// `started` at this time.
pub(super) fn second_chance(
    locks: &mut [Lock],
    error: AcquireError,
    started: Instant,
) -> BoxFuture<'_, Result<(), AcquireError>> {
    Box::pin(async move {
        let may_repeat = match &error {
            AcquireError::ShutDown => continue_in_step(locks),
            AcquireError::NotDue(period) => wait_until_due(locks, period, started).await,
            _ => false,
        };
        if !may_repeat {
            return Err(error);
        }

        let has_slept = matches!(error, AcquireError::NotDue(_));
        for lock in locks {
            let rest = lock.clone().having_waited(lock.since(started));
            *lock = if has_slept { rest.with_time_for_a_round() } else { rest };
        }
        Ok(())
    })
}

/// Waits for the end of this period, unless the caller is too early for that.
async fn wait_until_due(locks: &mut [Lock], period: &Period, started: Instant) -> bool {
    let is_the_job = |lock: &&Lock| lock.once_per.is_some() && lock.name.as_ref() == Ok(&period.name);
    let Some(job) = locks.iter().find(is_the_job) else { return false };
    let Ok(now) = job.now() else { return false };

    // Count from the start of the call. A caller that has waited for the job's last run was not
    // slightly early, even if that run has taken most of the period.
    let wait_limit = locks.iter().filter_map(|lock| lock.wait_limit).min();
    let patience = patience(job.once_per.unwrap_or_default(), wait_limit);

    // The nodes' clocks differ from ours, so a call may have to wait twice. Its patience covers both.
    let due_by = job.due_by.unwrap_or(started.saturating_add(patience));

    let due = now.saturating_add(period.remaining);
    if due > due_by {
        return false;
    }
    job.sleep_until(due.saturating_add(TICK)).await;

    for lock in locks {
        *lock = lock.clone().with(|lock| lock.due_by = Some(due_by));
    }
    true
}

impl Lock {
    /// As [`second_chance`], for a call with one lock.
    pub(super) fn second_chance(
        &mut self,
        error: AcquireError,
        started: Instant,
    ) -> BoxFuture<'_, Result<(), AcquireError>> {
        second_chance(std::slice::from_mut(self), error, started)
    }

    /// Sleeps until this time, or until the caller may not acquire any more.
    pub(super) async fn sleep_until(&self, time: Instant) {
        let Some(client) = &self.client else { return };
        before(&*client.driver.env, Some(time), client.access(self.step_end).ended()).await;
    }

    /// If too little of the wait limit is left for a round, makes the call a single try, so that it does
    /// not report a free lock as unavailable.
    fn with_time_for_a_round(self) -> Self {
        let Ok((client, _, ttl)) = self.validate() else { return self };

        if self.wait_limit.is_some_and(|left| left < client.settings.node_timeout(ttl)) {
            return self.wait_at_most(Duration::ZERO);
        }
        self
    }
}
