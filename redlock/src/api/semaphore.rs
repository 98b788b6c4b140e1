//! A semaphore: a lock that a limited number of clients may hold at the same time.

use std::fmt;
use std::future::Future;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use crate::api::cancel::run_under;
use crate::api::error::{AcquireError, RunError};
use crate::api::guard::{Held, LockGuard};
use crate::api::lock::Lock;
use crate::engine::hold::error::ReleaseError;
use crate::id::slot;

/// A lock that at most `permits` clients hold at the same time, created by
/// [`Locks::semaphore`](crate::Locks::semaphore).
///
/// ```no_run
/// # async fn example(locks: redlock::Locks) -> Result<(), redlock::AcquireError> {
/// # async fn import(_file: &str, _account: &str) {}
/// // Three imports run at a time, and no two of them use the same account.
/// let permit = locks.semaphore("import", 3).acquire().await?;
/// import("orders.csv", &format!("importer-{}", permit.slot())).await;
/// permit.finish().await;
/// # Ok(())
/// # }
/// ```
///
/// Each permit is a full lock: it is renewed, can be lost, and has a fencing token. Everything that
/// applies to a [`Lock`] applies to it too.
///
/// * **The number of permits** belongs in the configuration, because all clients should use the
///   same number. If clients use different numbers, the largest one is the effective limit. A lower
///   number takes effect only when the last holder of a higher slot is gone.
/// * `semaphore("a", 1)` and `lock("a")` do not exclude each other.
/// * Waiters with the same number of permits are served in order, as those of a [`Lock`] are. While
///   several permits are free, a later caller may take one of them first.
#[derive(Debug, Clone)]
#[must_use = "a semaphore does nothing until a permit is acquired"]
pub struct Semaphore {
    lock: Lock,
}

impl Semaphore {
    /// The maximum number of permits.
    pub const MAX_PERMITS: u32 = slot::MAX_PERMITS;
    /// The longest name, in bytes.
    pub const MAX_NAME_BYTES: usize = slot::MAX_NAME_BYTES;

    pub(crate) fn new(lock: Lock, permits: u32) -> Self {
        Self { lock: lock.with_permits(permits) }
    }

    /// As [`Lock::ttl`].
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { lock: self.lock.ttl(ttl) }
    }

    /// As [`Lock::wait_at_most`].
    pub fn wait_at_most(self, limit: Duration) -> Self {
        Self { lock: self.lock.wait_at_most(limit) }
    }

    /// As [`Lock::retries`].
    pub fn retries(self, retries: u32) -> Self {
        Self { lock: self.lock.retries(retries) }
    }

    /// As [`Lock::renew_at_most`].
    pub fn renew_at_most(self, limit: Duration) -> Self {
        Self { lock: self.lock.renew_at_most(limit) }
    }

    /// As [`Lock::stop_margin`].
    pub fn stop_margin(self, margin: Duration) -> Self {
        Self { lock: self.lock.stop_margin(margin) }
    }

    /// As [`Lock::takeover_delay`].
    pub fn takeover_delay(self, delay: Duration) -> Self {
        Self { lock: self.lock.takeover_delay(delay) }
    }

    /// As [`Lock::hold_at_least`]: each permit stays taken for at least this long, however early it
    /// is released.
    pub fn hold_at_least(self, time: Duration) -> Self {
        Self { lock: self.lock.hold_at_least(time) }
    }

    /// As [`Lock::description`].
    pub fn description(self, text: impl Into<Arc<str>>) -> Self {
        Self { lock: self.lock.description(text) }
    }

    /// Waits for a permit, as [`Lock::acquire`] waits for a lock.
    ///
    /// # Errors
    /// * [`AcquireError::NoPermit`] takes the place of [`AcquireError::Busy`].
    /// * [`AcquireError::InvalidPermits`] if the number of permits is out of range.
    /// * Otherwise as [`Lock::acquire`].
    pub fn acquire(&self) -> impl Future<Output = Result<Permit, AcquireError>> + Send + use<> {
        let acquiring = self.lock.acquire();
        async move { Ok(Permit::new(acquiring.await?)) }
    }

    /// Takes a permit if one is free now, as [`Lock::try_acquire`].
    ///
    /// # Errors
    /// As [`Lock::try_acquire`], and [`AcquireError::InvalidPermits`].
    pub fn try_acquire(&self) -> impl Future<Output = Result<Option<Permit>, AcquireError>> + Send + use<> {
        let trying = self.lock.try_acquire();
        async move { Ok(trying.await?.map(Permit::new)) }
    }

    /// Runs `work` under a permit, as [`Lock::run`]. The work gets two arguments, as in
    /// `|held, slot|`: a view of the permit, and its [slot](Permit::slot).
    ///
    /// # Errors
    /// As [`Lock::run`].
    pub fn run<T, F, W>(&self, work: F) -> impl Future<Output = Result<T, RunError>> + use<T, F, W>
    where
        F: FnOnce(Held, u32) -> W,
        W: Future<Output = T>,
    {
        let acquiring = self.acquire();
        async move {
            let permit = acquiring.await?;
            let work = Box::pin(work(permit.held(), permit.slot()));
            run_under(permit.guard, work).await
        }
    }
}

/// A permit of a [`Semaphore`]. It is renewed until it is dropped, which releases it in the
/// background. Methods of [`LockGuard`] and [`Held`] can be called on it directly.
#[must_use = "the permit is given back as soon as this is dropped"]
pub struct Permit {
    guard: LockGuard,
    slot: u32,
}

impl Permit {
    pub(crate) fn new(guard: LockGuard) -> Self {
        // Only semaphores can use permit names, so the name always contains a slot.
        let slot = guard.name().permit().map_or(0, |(_, slot)| slot);
        Self { guard, slot }
    }

    /// The permit's index, which is below the number of permits and unique among current holders.
    /// Use it to choose a resource, such as an account or a port.
    ///
    /// **Slots do not divide work.** A released slot is reused, so three callers that come one
    /// after another may all get slot 0.
    ///
    /// [Fencing tokens](Held::fencing_token) increase only among the holders of one slot. If
    /// several slots write to the same resource, it must track the highest token of each slot
    /// separately.
    pub fn slot(&self) -> u32 {
        self.slot
    }

    /// As [`LockGuard::finish`].
    pub async fn finish(self) {
        self.guard.finish().await;
    }

    /// As [`LockGuard::release`].
    ///
    /// # Errors
    /// As [`LockGuard::release`].
    pub async fn release(self) -> Result<(), ReleaseError> {
        self.guard.release().await
    }

    /// As [`LockGuard::let_expire`]: the slot stays taken for the remaining validity.
    pub fn let_expire(self) {
        self.guard.let_expire();
    }

    /// Returns the underlying guard, for code that takes any lock.
    pub fn into_guard(self) -> LockGuard {
        self.guard
    }
}

impl Deref for Permit {
    type Target = LockGuard;

    fn deref(&self) -> &LockGuard {
        &self.guard
    }
}

impl fmt::Debug for Permit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permit").field("slot", &self.slot).field("held", &self.guard).finish()
    }
}
