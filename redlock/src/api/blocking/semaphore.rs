//! Semaphores for code without an async runtime.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::LockGuard;
use super::thread::block_on;
use crate::api::error::AcquireError;
use crate::engine::hold::error::ReleaseError;

/// A semaphore from which to acquire permits, created by
/// [`Locks::semaphore`](super::Locks::semaphore).
#[derive(Debug, Clone)]
#[must_use = "a semaphore does nothing until a permit is acquired"]
pub struct Semaphore {
    inner: crate::Semaphore,
}

impl Semaphore {
    pub(super) fn new(inner: crate::Semaphore) -> Self {
        Self { inner }
    }

    /// As [`Semaphore::ttl`](crate::Semaphore::ttl).
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { inner: self.inner.ttl(ttl) }
    }

    /// As [`Semaphore::wait_at_most`](crate::Semaphore::wait_at_most).
    pub fn wait_at_most(self, limit: Duration) -> Self {
        Self { inner: self.inner.wait_at_most(limit) }
    }

    /// As [`Semaphore::retries`](crate::Semaphore::retries).
    pub fn retries(self, retries: u32) -> Self {
        Self { inner: self.inner.retries(retries) }
    }

    /// As [`Semaphore::stop_margin`](crate::Semaphore::stop_margin).
    pub fn stop_margin(self, margin: Duration) -> Self {
        Self { inner: self.inner.stop_margin(margin) }
    }

    /// As [`Semaphore::renew_at_most`](crate::Semaphore::renew_at_most).
    pub fn renew_at_most(self, limit: Duration) -> Self {
        Self { inner: self.inner.renew_at_most(limit) }
    }

    /// As [`Semaphore::takeover_delay`](crate::Semaphore::takeover_delay).
    pub fn takeover_delay(self, delay: Duration) -> Self {
        Self { inner: self.inner.takeover_delay(delay) }
    }

    /// As [`Semaphore::hold_at_least`](crate::Semaphore::hold_at_least).
    pub fn hold_at_least(self, time: Duration) -> Self {
        Self { inner: self.inner.hold_at_least(time) }
    }

    /// As [`Semaphore::description`](crate::Semaphore::description).
    pub fn description(self, text: impl Into<Arc<str>>) -> Self {
        Self { inner: self.inner.description(text) }
    }

    /// As [`Semaphore::acquire`](crate::Semaphore::acquire); blocks until a permit is held or a
    /// limit is reached.
    ///
    /// # Errors
    /// As [`Semaphore::acquire`](crate::Semaphore::acquire).
    pub fn acquire(&self) -> Result<Permit, AcquireError> {
        block_on(self.inner.acquire()).map(Permit::new)
    }

    /// As [`Semaphore::try_acquire`](crate::Semaphore::try_acquire); blocks for a few rounds at
    /// most.
    ///
    /// # Errors
    /// As [`Semaphore::try_acquire`](crate::Semaphore::try_acquire).
    pub fn try_acquire(&self) -> Result<Option<Permit>, AcquireError> {
        Ok(block_on(self.inner.try_acquire())?.map(Permit::new))
    }
}

/// A permit that is held. Dropping it releases it in the background without blocking.
#[derive(Debug)]
#[must_use = "the permit is given back as soon as this is dropped"]
pub struct Permit {
    guard: LockGuard,
    slot: u32,
}

impl Permit {
    fn new(inner: crate::Permit) -> Self {
        let slot = inner.slot();
        Self { guard: LockGuard { inner: inner.into_guard() }, slot }
    }

    /// As [`Permit::slot`](crate::Permit::slot).
    pub fn slot(&self) -> u32 {
        self.slot
    }

    /// As [`Permit::finish`](crate::Permit::finish); blocks until a majority has confirmed.
    pub fn finish(self) {
        self.guard.finish();
    }

    /// As [`Permit::release`](crate::Permit::release); blocks until a majority has confirmed.
    ///
    /// # Errors
    /// As [`Permit::release`](crate::Permit::release).
    pub fn release(self) -> Result<(), ReleaseError> {
        self.guard.release()
    }

    /// As [`Permit::let_expire`](crate::Permit::let_expire); does not block.
    pub fn let_expire(self) {
        self.guard.let_expire();
    }
}

impl Deref for Permit {
    type Target = LockGuard;

    fn deref(&self) -> &LockGuard {
        &self.guard
    }
}
