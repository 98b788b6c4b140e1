//! The guard of a held lock, which releases it.

mod groups;
mod held;

use std::fmt;
use std::future::poll_fn;
use std::ops::Deref;
use std::pin::pin;
use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use smallvec::SmallVec;

use crate::api::cancel::is_cutting_short;
use crate::api::error::AcquireError;
use crate::compact::precompiled;
use crate::engine::hold::error::{ExtendError, ReleaseError};
use crate::engine::hold::lease::HoldHandle;
use crate::engine::hold::lease_guard::{LeaseGuard, Ownership};
use crate::engine::period::Start;
use crate::env::Process;
use crate::id::FencingToken;
use crate::protocol::safety::lease::{Event, Outcome};
use crate::protocol::safety::stop::Cutoff;
pub use held::Held;

/// A lock that is held. It is renewed until the guard is dropped, which releases it.
///
/// There are three ways to release it:
///
/// * Drop the guard: the release happens in the background. It does not block or fail, does not
///   need a runtime, and works even after the runtime that acquired the lock has ended.
/// * [`finish`](LockGuard::finish) waits for the release, and logs problems.
/// * [`release`](LockGuard::release) waits for the release, and returns problems as errors.
///
/// Dropping a future drops its guard too, and web servers drop a handler when the client
/// disconnects. Take a [`step`](Held::step) for each side effect, which keeps the lock until its
/// requests have landed.
///
/// A loss does not release the lock, because the work may still be running. Drop a lost guard once
/// its work has stopped. Otherwise others wait until its keys expire.
///
/// With a [takeover delay](crate::Lock::takeover_delay), the lock is left to expire instead of
/// being released if its renewals are failing, or after
/// [`mark_cut_short`](LockGuard::mark_cut_short).
///
/// A [step](crate::Step) or a [work token](crate::Working) defers all three kinds of release until
/// its work has ended. Within the [stop margin](crate::Lock::stop_margin), they are deferred until
/// the validity has ended. A guard never cancels your work.
///
/// Bind the guard to a name: `let _ = lock.acquire().await?` drops it immediately, which releases
/// the lock. A guard that is leaked ([`std::mem::forget`]) is renewed until the process ends, or
/// until the limit of [`Lock::renew_at_most`](crate::Lock::renew_at_most).
///
/// If others in this process wait for the lock, it may be handed to the next of them instead of
/// being released on the nodes ([`LocksBuilder::handoff`](crate::LocksBuilder::handoff)). For this
/// guard and its views that counts as a release.
#[must_use = "the lock is released as soon as its guard is dropped"]
#[doc(alias = "lease")]
#[doc(alias = "watchdog")]
pub struct LockGuard {
    held: Held,
    /// The lease of each hold in `held`.
    leases: SmallVec<Ownership, 1>,
}

impl LockGuard {
    pub(crate) fn new(lease: Box<LeaseGuard>, hold: HoldHandle) -> Self {
        Self {
            held: Held { holds: SmallVec::inline([hold]), starts: None, announcement: None },
            leases: SmallVec::inline([Ownership::Owned(lease)]),
        }
    }

    /// Marks the locks as delivered to the caller, which is the last step of every acquisition.
    /// Until then, a drop or a shutdown releases a lock regardless of its minimum hold time.
    pub(crate) fn deliver(guards: &[Self]) -> Result<(), AcquireError> {
        for hold in guards.iter().flat_map(Self::holds) {
            let outcome = hold.lease.handle(Event::Deliver);
            if outcome != Outcome::Done {
                // The caller gets all of the locks, or none.
                Self::abandon(guards);
                return Err(AcquireError::ShutDown);
            }
        }

        Ok(())
    }

    /// Gives up locks that the caller will never get, including those that were marked as
    /// delivered.
    fn abandon(guards: &[Self]) {
        for hold in guards.iter().flat_map(Self::holds) {
            hold.abandon();
        }
    }

    /// Restarts the renewal limits and minimum hold times, so that the time spent waiting since
    /// each grant does not count. Fails if one of the locks is no longer held.
    pub(crate) fn restart_times(guards: &[Self]) -> BoxFuture<'_, Result<(), ExtendError>> {
        Box::pin(async move {
            let holds: Vec<&HoldHandle> = guards.iter().flat_map(Self::holds).collect();
            try_join_all(holds.iter().copied().map(HoldHandle::restart_times)).await?;

            // Check all locks again, because one may have been lost while another was being
            // extended.
            holds.iter().try_for_each(|hold| hold.state().held())
        })
    }

    /// The hold in each group of nodes.
    pub(crate) fn holds(&self) -> impl Iterator<Item = &HoldHandle> {
        self.held.holds.iter()
    }

    /// Records the start of the lock's period in each group. Call it before the guard is shared.
    pub(crate) fn set_starts(&mut self, starts: Arc<[Start]>) {
        self.held.starts = Some(starts);
    }

    /// Raises the fencing token to at least `token`, and returns once a quorum stores it. Call it
    /// before the guard is shared: existing views keep their token.
    pub(crate) async fn raise_token(&mut self, token: FencingToken) -> Result<(), ExtendError> {
        self.held.holds[0].raise_token(token).await
    }

    /// A view of this lock that can be cloned and shared.
    pub fn held(&self) -> Held {
        self.held.clone()
    }

    /// Releases the lock after the work is done. Unlike [`release`](LockGuard::release) it does not
    /// return an error, so nobody can mistake a failed release for failed work and repeat the work.
    ///
    /// Problems are logged instead. If the lock was already lost, the warning "lock was not held
    /// any more when it was released" gives the reason. If the nodes have not confirmed the release
    /// yet, that is logged at INFO, and the release continues in the background.
    ///
    /// Cancel safe: if the future is dropped, the release continues in the background.
    #[doc(alias = "unlock")]
    pub async fn finish(self) {
        let lease = Arc::clone(&self.held().holds[0].lease);
        let result = self.release().await;

        // Log only a loss that was known before the release. The release itself logs a loss that it
        // discovers, and a missing confirmation.
        if let Err(ReleaseError::NotHeld { reason: Some(reason), .. }) = result {
            lease.log().not_held(reason);
        }
    }

    /// Releases the lock on every node, and returns once a majority has confirmed. The release
    /// continues in the background until every node is certain to hold nothing.
    ///
    /// Use it if the caller acts on the result. If an error would make the caller repeat the work,
    /// use [`finish`](LockGuard::finish) instead: a failed release does not undo what was done
    /// under the lock. After [`ReleaseError::Unconfirmed`] the lock was most likely held to the
    /// end.
    ///
    /// If the lock is handed to another waiter in this process, this returns `Ok` immediately, and
    /// the last of those holders releases it on the nodes. Likewise, if a
    /// [work token](crate::Working) exists, this returns immediately, and the last token releases
    /// the lock. It does not wait for a [step](crate::Step) either.
    ///
    /// Takes one round trip, at most
    /// [`LocksBuilder::node_timeout`](crate::LocksBuilder::node_timeout).
    ///
    /// Cancel safe: if the future is dropped, the release continues in the background.
    ///
    /// It consumes the guard, so a lock cannot be released twice:
    /// ```compile_fail,E0382
    /// async fn release_twice(guard: redlock::LockGuard) -> Result<(), redlock::ReleaseError> {
    ///     guard.release().await?;
    ///     guard.release().await
    /// }
    /// ```
    ///
    /// # Errors
    /// * [`ReleaseError::NotHeld`] if the lock was lost before the release.
    /// * [`ReleaseError::Unconfirmed`] if too few nodes replied.
    #[doc(alias = "unlock")]
    pub async fn release(mut self) -> Result<(), ReleaseError> {
        self.try_release().await
    }

    /// As [`release`](LockGuard::release), but keeps the guard, so that it can be called again
    /// after [`ReleaseError::Unconfirmed`]. Each call retries the nodes that may still hold
    /// something. The lock counts as released from the first poll of the first call.
    ///
    /// Cancel safe: if the future is dropped, the release continues in the background, and this can
    /// be called again.
    ///
    /// # Errors
    /// As [`release`](LockGuard::release). Once it has returned `Ok` or [`ReleaseError::NotHeld`],
    /// further calls return the same.
    pub async fn try_release(&mut self) -> Result<(), ReleaseError> {
        self.release_leases().await
    }

    /// Whether the release, which has missed keys, proves a loss in one of the lock's groups.
    pub(crate) fn confirm_loss(&self) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            for hold in &self.held.holds {
                if hold.lease.confirm_loss().await {
                    return true;
                }
            }
            false
        })
    }

    #[inline(never)]
    fn release_leases(&mut self) -> impl Future<Output = Result<(), ReleaseError>> {
        precompiled(async move {
            // Most locks have a single lease, so avoid the allocation that a join needs.
            if let [lease] = &mut self.leases[..] {
                let mut release = pin!(lease.release(&self.held.holds[0], None));
                return poll_fn(|context| Process::ask_once(|| release.as_mut().poll(context))).await;
            }

            self.release_in_groups().await
        })
    }

    /// Stops renewing the lock without releasing it. Use it if the work may still take effect, and
    /// was not done in a [`step`](Held::step). An abandoned step keeps the lock by itself, even if
    /// your future is cancelled before it could call this. It does not block.
    ///
    /// Nobody gets the lock before the [remaining](Held::remaining) validity has passed, not even a
    /// task in this process. That is usually at least two thirds of the TTL, or a little less
    /// behind Sentinel. To get a full TTL, call [`extend`](Held::extend) first. Any
    /// [takeover delay](crate::Lock::takeover_delay) is added to this time. A reader keeps only
    /// writers out. [`shutdown`](crate::Locks::shutdown) neither releases the lock nor waits for it.
    ///
    /// Views and metrics count the lock as released immediately. After a loss, the call keeps only
    /// those keys that the nodes still have. It cannot undo an earlier
    /// [`try_release`](LockGuard::try_release).
    ///
    /// On stores whose locks [end with their holder](crate::node::Abilities::outlives_holder), the
    /// connection stays open until the lock expires, even if the `Locks` is dropped. If the process
    /// exits before that, the outcome depends on the store. ZooKeeper keeps the lock until the
    /// session times out, which happens after the validity has ended.
    ///
    /// memcached and etcd count whole seconds, so the lock stays up to 3 s longer there. That also
    /// applies to [`hold_at_least`](crate::Lock::hold_at_least).
    pub fn let_expire(self) {
        self.mark_unfinished();
    }

    /// Records that the work may still take effect, so that the keys are left to expire.
    pub(crate) fn mark_unfinished(&self) {
        self.record_ending(Event::LetExpire);
    }

    /// Records that the work was interrupted, so its requests may still be in flight. Call it if
    /// you cancel the work yourself because of a fault. [`run`](crate::Lock::run) does so when it
    /// cancels the work.
    ///
    /// The lock stays held until the guard is dropped or released. If it has a
    /// [takeover delay](crate::Lock::takeover_delay), it is then left to expire, as by
    /// [`let_expire`](LockGuard::let_expire). If renewals were failing, logs and metrics count the
    /// end as a loss. It does not block.
    pub fn mark_cut_short(&self) {
        self.record_ending(Event::CutShort);
    }

    /// Completes when the work must be cancelled. The caller must then drop it without polling it
    /// again.
    pub(crate) fn cutoff(&self) -> BoxFuture<'_, Cutoff> {
        if let [hold] = &self.held.holds[..] {
            return hold.cutoff();
        }

        Box::pin(async move {
            // Only one group has decided, but the work is cut short for both.
            let cutoff = self.first_of(HoldHandle::cutoff).await;
            self.mark_cut_short();
            cutoff
        })
    }

    /// Records that the work of a leader or a periodic job has ended, and whether it has failed.
    pub(crate) fn end_work(&self, has_failed: bool) {
        self.record_ending(Event::EndWork { has_failed });
    }

    fn record_ending(&self, event: Event) {
        for (ownership, hold) in self.leases.iter().zip(&self.held.holds) {
            // A lease that was handed over belongs to its next holder.
            if matches!(ownership, Ownership::Owned(_)) {
                hold.handle(event);
            }
        }
    }
}

impl Deref for LockGuard {
    type Target = Held;

    fn deref(&self) -> &Held {
        &self.held
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        if is_cutting_short() {
            self.mark_cut_short();
        }

        let groups = self.standing_of_groups();
        for (ownership, hold) in self.leases.drain(..).zip(&self.held.holds) {
            if let Ownership::Owned(lease) = ownership {
                Process::ask_once(|| lease.end(hold, groups));
            }
        }
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.held.fmt(f)
    }
}
