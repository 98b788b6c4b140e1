//! Takes one lock for its caller. The guard is delivered only after the lock's times are restarted,
//! and its period has started.

use super::Lock;
use super::request::Siblings;
use super::several::acquire_in_order;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::engine::acquire::Position;
use crate::engine::hold::error::ExtendError;
use crate::id::Instant;

impl Lock {
    /// Waits for the lock, and starts its period.
    pub(super) async fn acquire_once(&self, started: Instant) -> Result<LockGuard, AcquireError> {
        let deadline = self.wait_deadline(started);

        // The minimum hold time and the renewal limit must count from the end of the wait. The code
        // for several locks already restarts them, and starts over if the lock is lost meanwhile.
        if self.has_times_to_restart() {
            let guards = acquire_in_order(&[self], Some((started, deadline))).await;
            return Ok(guards?.swap_remove(0));
        }

        let guard = self.acquire_until(started, deadline, Siblings::default()).await?;
        if self.once_per.is_some() {
            return self.start_period(guard).await;
        }

        LockGuard::deliver(std::slice::from_ref(&guard))?;
        Ok(guard)
    }

    /// Makes one attempt, and starts the period.
    pub(super) async fn try_once(&self, started: Instant) -> Result<Option<LockGuard>, AcquireError> {
        let guard = match &self.second {
            None => self.try_here(started, Position::default()).await?,
            Some(second) => self.try_both(second, started).await?,
        };
        let Some(guard) = guard else { return Ok(None) };

        if self.has_times_to_restart() {
            match LockGuard::restart_times(std::slice::from_ref(&guard)).await {
                Ok(()) => {}
                Err(ExtendError::Lost(_)) => return Ok(None),
                Err(ExtendError::Released) => return Err(AcquireError::ShutDown),
                Err(ExtendError::Failed { name, nodes }) => {
                    return Err(AcquireError::unavailable(name, self.since(started), 1, nodes));
                }
            }
        }

        if self.once_per.is_some() {
            return self.start_period(guard).await.map(Some);
        }

        LockGuard::deliver(std::slice::from_ref(&guard))?;
        Ok(Some(guard))
    }

    /// Whether the minimum hold time or the renewal limit can start counting before the caller gets
    /// the guard, and must therefore be restarted.
    ///
    /// A minimum hold time starts with the request. For a lock in two groups, the first group's
    /// renewal limit starts as soon as that group grants.
    fn has_times_to_restart(&self) -> bool {
        self.at_least.is_some() || (self.second.is_some() && self.renew_limit.is_some())
    }
}
