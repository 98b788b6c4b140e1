//! The same API for code without an async runtime.
//!
//! Every call blocks its thread. Renewal, releases and loss detection run on the library's own
//! threads.
//!
//! # Inside an async runtime
//! Use the async API there. These calls also work on a worker thread, and log once when used there.
//! However, a blocked worker cannot run other tasks, so the call deadlocks if one of them holds the
//! lock that it is waiting for. Run blocking code in `tokio::task::spawn_blocking`.

mod election;
mod semaphore;
pub(crate) mod thread;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use crate::api::error::AcquireError;
use crate::api::guard::Held;
use crate::api::lock::{Several, into_collection};
use crate::api::locks::ShutdownReport;
use crate::api::preflight::Report;
use crate::api::revoke::RevokeError;
use crate::engine::hold::error::{ExtendError, ReleaseError};
use crate::engine::period::{Period, PeriodError};
use crate::engine::query::inspect::{Holding, ListError, LockView};
use crate::id::{Instant, InvalidName};
use crate::protocol::LostReason;

pub use election::{Election, Leadership};
pub use semaphore::{Permit, Semaphore};
use thread::block_on;

/// A set of nodes, and the locks on them. Created by [`Locks::blocking`](crate::Locks::blocking).
#[derive(Debug, Clone)]
pub struct Locks {
    inner: crate::Locks,
}

impl Locks {
    pub(crate) fn new(inner: crate::Locks) -> Self {
        Self { inner }
    }

    /// As [`Locks::lock`](crate::Locks::lock).
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Lock { inner: self.inner.lock(name) }
    }

    /// As [`Locks::election`](crate::Locks::election).
    pub fn election(&self, name: impl AsRef<[u8]>) -> Election {
        self.inner.election(name).blocking()
    }

    /// As [`Locks::preflight`](crate::Locks::preflight); blocks until it is done.
    pub fn preflight(&self) -> Report {
        block_on(self.inner.preflight())
    }

    /// As [`Locks::look`](crate::Locks::look); blocks until it is done.
    ///
    /// # Errors
    /// As [`Locks::look`](crate::Locks::look).
    pub fn look(&self, name: impl AsRef<[u8]>) -> Result<LockView, InvalidName> {
        block_on(self.inner.look(name.as_ref()))
    }

    /// As [`Locks::semaphore`](crate::Locks::semaphore).
    pub fn semaphore(&self, name: impl AsRef<[u8]>, permits: u32) -> Semaphore {
        Semaphore::new(self.inner.semaphore(name, permits))
    }

    /// As [`Locks::list`](crate::Locks::list); blocks until it is done.
    ///
    /// # Errors
    /// As [`Locks::list`](crate::Locks::list).
    pub fn list(&self) -> Result<Vec<LockView>, ListError> {
        block_on(self.inner.list())
    }

    /// As [`Locks::period`](crate::Locks::period).
    ///
    /// # Errors
    /// [`PeriodError`] if the result is unknown.
    pub fn period(&self, name: impl AsRef<[u8]>) -> Result<Option<Period>, PeriodError> {
        block_on(self.inner.period(name.as_ref()))
    }

    /// As [`Locks::periods`](crate::Locks::periods).
    ///
    /// # Errors
    /// [`PeriodError`] if the result is unknown.
    pub fn periods(&self) -> Result<Vec<Period>, PeriodError> {
        block_on(self.inner.periods())
    }

    /// As [`Locks::revoke`](crate::Locks::revoke); blocks until the lock has ended.
    ///
    /// # Errors
    /// As [`Locks::revoke`](crate::Locks::revoke).
    pub fn revoke(&self, name: impl AsRef<[u8]>) -> Result<Option<Holding>, RevokeError> {
        block_on(self.inner.revoke(name.as_ref()))
    }

    /// As [`Locks::force_revoke`](crate::Locks::force_revoke); blocks until the lock has ended.
    ///
    /// # Errors
    /// As [`Locks::force_revoke`](crate::Locks::force_revoke).
    pub fn force_revoke(&self, name: impl AsRef<[u8]>) -> Result<Option<Holding>, RevokeError> {
        block_on(self.inner.force_revoke(name.as_ref()))
    }

    /// As [`Locks::force_revoke_token`](crate::Locks::force_revoke_token); blocks until the lock has
    /// ended.
    ///
    /// # Errors
    /// As [`Locks::force_revoke_token`](crate::Locks::force_revoke_token).
    pub fn force_revoke_token(
        &self,
        name: impl AsRef<[u8]>,
        token: crate::FencingToken,
    ) -> Result<Option<Holding>, RevokeError> {
        block_on(self.inner.force_revoke_token(name.as_ref(), token))
    }

    /// The same locks with the async API, for functions that take [`Locks`](crate::Locks).
    pub fn as_async(&self) -> &crate::Locks {
        &self.inner
    }

    /// As [`Locks::shutdown`](crate::Locks::shutdown); blocks for at most `timeout`.
    pub fn shutdown(&self, timeout: Duration) -> ShutdownReport {
        block_on(self.inner.shutdown(timeout))
    }
}

/// As [`redlock::lock`](crate::lock): a lock on the process-wide default.
pub fn lock(name: impl AsRef<[u8]>) -> Lock {
    Lock { inner: crate::lock(name) }
}

/// As [`redlock::close_default`](crate::close_default); blocks for at most `timeout`.
pub fn close_default(timeout: Duration) -> Option<ShutdownReport> {
    block_on(crate::close_default(timeout))
}

/// Locks over several groups of nodes. Created by
/// [`LockGroups::blocking`](crate::LockGroups::blocking).
#[derive(Debug, Clone)]
pub struct LockGroups {
    inner: crate::LockGroups,
}

impl LockGroups {
    pub(crate) fn new(inner: crate::LockGroups) -> Self {
        Self { inner }
    }

    /// As [`LockGroups::lock`](crate::LockGroups::lock).
    pub fn lock(&self, name: impl AsRef<[u8]>) -> Lock {
        Lock { inner: self.inner.lock(name) }
    }

    /// The same groups with the async API. Use it for methods that this type lacks and that do not
    /// wait, such as `group_of`.
    pub fn as_async(&self) -> &crate::LockGroups {
        &self.inner
    }

    /// As [`LockGroups::shutdown`](crate::LockGroups::shutdown); blocks for at most `timeout`.
    pub fn shutdown(&self, timeout: Duration) -> ShutdownReport {
        block_on(self.inner.shutdown(timeout))
    }
}

/// A lock that has not been acquired yet, created by [`Locks::lock`]. There is no `run`, because a
/// thread cannot be cancelled.
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until it is acquired"]
#[doc(alias = "mutex")]
pub struct Lock {
    inner: crate::Lock,
}

impl Lock {
    /// As [`Lock::shared`](crate::Lock::shared).
    pub fn shared(self) -> Self {
        Self { inner: self.inner.shared() }
    }

    /// As [`Lock::ttl`](crate::Lock::ttl).
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { inner: self.inner.ttl(ttl) }
    }

    /// As [`Lock::wait_at_most`](crate::Lock::wait_at_most).
    pub fn wait_at_most(self, limit: Duration) -> Self {
        Self { inner: self.inner.wait_at_most(limit) }
    }

    /// As [`Lock::retries`](crate::Lock::retries).
    pub fn retries(self, retries: u32) -> Self {
        Self { inner: self.inner.retries(retries) }
    }

    /// As [`Lock::renew_at_most`](crate::Lock::renew_at_most).
    pub fn renew_at_most(self, limit: Duration) -> Self {
        Self { inner: self.inner.renew_at_most(limit) }
    }

    /// As [`Lock::stop_margin`](crate::Lock::stop_margin).
    pub fn stop_margin(self, margin: Duration) -> Self {
        Self { inner: self.inner.stop_margin(margin) }
    }

    /// As [`Lock::handoff`](crate::Lock::handoff).
    pub fn handoff(self, limit: u32) -> Self {
        Self { inner: self.inner.handoff(limit) }
    }

    /// As [`Lock::takeover_delay`](crate::Lock::takeover_delay).
    pub fn takeover_delay(self, delay: Duration) -> Self {
        Self { inner: self.inner.takeover_delay(delay) }
    }

    /// As [`Lock::hold_at_least`](crate::Lock::hold_at_least).
    pub fn hold_at_least(self, time: Duration) -> Self {
        Self { inner: self.inner.hold_at_least(time) }
    }

    /// As [`crate::Lock::once_per`].
    pub fn once_per(self, period: Duration) -> Self {
        Self { inner: self.inner.once_per(period) }
    }

    /// As [`crate::Lock::retry_failed`].
    pub fn retry_failed(self) -> Self {
        Self { inner: self.inner.retry_failed() }
    }

    /// As [`crate::Lock::reset_period`].
    ///
    /// # Errors
    /// As [`acquire`](Lock::acquire).
    pub fn reset_period(&self) -> Result<Option<Period>, AcquireError> {
        block_on(self.inner.reset_period())
    }

    /// As [`Lock::description`](crate::Lock::description).
    pub fn description(self, text: impl Into<Arc<str>>) -> Self {
        Self { inner: self.inner.description(text) }
    }

    /// As [`Lock::acquire`](crate::Lock::acquire); blocks until the lock is held or a limit is
    /// reached.
    ///
    /// # Errors
    /// As [`Lock::acquire`](crate::Lock::acquire).
    pub fn acquire(&self) -> Result<LockGuard, AcquireError> {
        block_on(self.inner.acquire()).map(|inner| LockGuard { inner })
    }

    /// As [`Lock::try_acquire`](crate::Lock::try_acquire); blocks for one round.
    ///
    /// # Errors
    /// As [`Lock::try_acquire`](crate::Lock::try_acquire).
    #[doc(alias = "try_lock")]
    pub fn try_acquire(&self) -> Result<Option<LockGuard>, AcquireError> {
        Ok(block_on(self.inner.try_acquire())?.map(|inner| LockGuard { inner }))
    }

    /// As [`Lock::acquire_each`](crate::Lock::acquire_each); blocks until all are held or a limit
    /// is reached.
    ///
    /// # Errors
    /// As [`Lock::acquire_each`](crate::Lock::acquire_each).
    pub fn acquire_each<S: Several<Item = Self>>(locks: S) -> Result<S::Of<LockGuard>, AcquireError> {
        let locks: Vec<_> = locks.into_iter().map(|lock| lock.inner).collect();
        let guards = block_on(crate::Lock::acquire_each(locks))?;
        Ok(into_collection::<S, _>(guards.into_iter().map(|inner| LockGuard { inner }).collect()))
    }

    /// As [`Lock::acquire_all`](crate::Lock::acquire_all); blocks until all are held or a limit is
    /// reached.
    ///
    /// # Errors
    /// As [`Lock::acquire_all`](crate::Lock::acquire_all).
    pub fn acquire_all(locks: impl IntoIterator<Item = Self>) -> Result<Vec<LockGuard>, AcquireError> {
        let locks: Vec<_> = locks.into_iter().map(|lock| lock.inner).collect();
        let guards = block_on(crate::Lock::acquire_all(locks))?;
        Ok(guards.into_iter().map(|inner| LockGuard { inner }).collect())
    }
}

/// A lock that is held. It is renewed until the guard is dropped, which releases it in the
/// background without blocking. Methods of [`Held`] that do not wait can be called on it directly.
#[derive(Debug)]
#[must_use = "the lock is released as soon as its guard is dropped"]
pub struct LockGuard {
    inner: crate::LockGuard,
}

impl LockGuard {
    /// As [`LockGuard::held`](crate::LockGuard::held).
    pub fn held(&self) -> Held {
        self.inner.held()
    }

    /// As [`Held::extend`]; blocks for one round.
    ///
    /// # Errors
    /// As [`Held::extend`].
    pub fn extend(&self) -> Result<Instant, ExtendError> {
        block_on(self.inner.extend())
    }

    /// As [`Held::describe`]; blocks for one round.
    ///
    /// # Errors
    /// As [`Held::describe`].
    pub fn describe(&self, text: impl Into<Arc<str>>) -> Result<(), ExtendError> {
        block_on(self.inner.describe(text.into()))
    }

    /// As [`Held::give_back_period`]; blocks until a majority has confirmed.
    ///
    /// # Errors
    /// As [`Held::give_back_period`].
    pub fn give_back_period(&self) -> Result<(), crate::PeriodError> {
        block_on(self.inner.give_back_period())
    }

    /// As [`Held::mark_succeeded`]; blocks until a majority has confirmed.
    ///
    /// # Errors
    /// As [`Held::mark_succeeded`].
    pub fn mark_succeeded(&self) -> Result<(), crate::PeriodError> {
        block_on(self.inner.mark_succeeded())
    }

    /// As [`Held::lost`]; blocks until the lock is lost or released.
    pub fn wait_lost(&self) -> Option<LostReason> {
        block_on(self.inner.lost())
    }

    /// As [`LockGuard::finish`](crate::LockGuard::finish); blocks until a majority has confirmed.
    #[doc(alias = "unlock")]
    pub fn finish(self) {
        block_on(self.inner.finish());
    }

    /// As [`LockGuard::release`](crate::LockGuard::release); blocks until a majority has confirmed.
    ///
    /// # Errors
    /// As [`LockGuard::release`](crate::LockGuard::release).
    #[doc(alias = "unlock")]
    pub fn release(self) -> Result<(), ReleaseError> {
        block_on(self.inner.release())
    }

    /// As [`LockGuard::let_expire`](crate::LockGuard::let_expire); does not block.
    pub fn let_expire(self) {
        self.inner.let_expire();
    }

    /// As [`LockGuard::mark_cut_short`](crate::LockGuard::mark_cut_short); does not block.
    pub fn mark_cut_short(&self) {
        self.inner.mark_cut_short();
    }
}

impl Deref for LockGuard {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.inner
    }
}
