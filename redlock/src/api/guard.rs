//! A held lock: the guard that releases it, and a view that can be shared.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, select_all, try_join_all};
use smallvec::SmallVec;

use crate::api::cancel::is_cutting_short;
use crate::api::election::Announcement;
use crate::api::error::AcquireError;
use crate::api::lock::conflicts::warn_of_risk_margin;
use crate::compact::{precompiled, shareable};
use crate::engine::hold::error::{ExtendError, ReleaseError};
use crate::engine::hold::lease::{Hold, LockState};
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::engine::period::{self, PeriodError, Start};
use crate::engine::query::leftover::keys_gone;
use crate::id::{FencingToken, Instant, LockName, Ttl};
use crate::node::LockMode;
use crate::protocol::LostReason;
use crate::protocol::safety::lease::{Event, Length, Outcome};
use crate::protocol::safety::stop::{Cutoff, Report};
use crate::telemetry::{LockEvent, events};

/// A view of a held lock that is cheap to clone. It does not renew or release the lock, which is
/// the job of the [`LockGuard`].
///
/// Every kind of holder has one: guards, permits and a leader's [`Term`](crate::Term) dereference
/// to it, and [`run`](crate::Lock::run) passes it to the work. Wrap each side effect in a
/// [`step`](Held::step) or a [`long_step`](Held::long_step), and await
/// [`stop_requested`](Held::stop_requested) if the work needs to clean up.
#[derive(Clone)]
pub struct Held {
    /// Usually a single hold. While [groups change](crate::LockGroups::changing), a lock may have
    /// one in each of two groups, and is held only as long as both last.
    pub(crate) holds: SmallVec<Hold, 1>,
    /// The start of the lock's period in each group. `None` or empty if the lock has no period.
    starts: Option<Arc<[Start]>>,
    /// The text that a leader stores with its lock. `None` for other holders.
    pub(super) announcement: Option<Arc<Announcement>>,
}

impl Held {
    /// The minimum of `value_of` over all holds. There is always at least one hold.
    fn min_of<T: Ord>(&self, value_of: impl Fn(&Hold) -> T) -> T {
        let first = value_of(&self.holds[0]);
        self.holds[1..].iter().map(value_of).fold(first, T::min)
    }

    /// Creates a future for each hold, and returns the output of the first one that completes.
    pub(super) async fn first_of<'a, F: Future + Unpin>(&'a self, of: impl Fn(&'a Hold) -> F) -> F::Output {
        select_all(self.holds.iter().map(of)).await.0
    }

    /// The lock's name.
    pub fn name(&self) -> &LockName {
        &self.holds[0].lease.name
    }

    /// Whether the lock is held as a [reader](crate::Lock::shared).
    pub fn is_shared(&self) -> bool {
        self.holds[0].lease.mode == LockMode::Shared
    }

    /// How long the nodes keep the lock without renewal.
    pub fn ttl(&self) -> Ttl {
        self.min_of(|hold| hold.ttl)
    }

    /// A number that is strictly greater for every later holder of this name. Send it with every
    /// read and write of the protected resource, as [`FencingToken`] explains. `None` if fencing is
    /// disabled. The tokens of [readers](crate::Lock::shared) are ordered only against those of
    /// writers.
    pub fn fencing_token(&self) -> Option<FencingToken> {
        self.holds[0].token
    }

    /// When the lock was acquired, on a local clock that includes suspend time.
    pub fn acquired_at(&self) -> Instant {
        self.holds[self.holds.len() - 1].acquired_at
    }

    /// The time until which the holder may act. Each renewal moves this time forward. It is read
    /// from a local clock that includes suspend time, and has no meaning on another machine. It
    /// moves back only if the clocks of a quorum of nodes jump forward.
    ///
    /// After a loss or a release it no longer changes, so check [`Held::is_valid`] too. In a forked
    /// child it is in the past.
    pub fn valid_until(&self) -> Instant {
        self.min_of(Hold::valid_until)
    }

    /// How much of the validity is left. Zero if the lock is lost or released. To start work only
    /// if enough is left, use [`step`](Held::step).
    pub fn remaining(&self) -> Duration {
        if self.is_valid() { self.valid_until().saturating_since(self.now()) } else { Duration::ZERO }
    }

    /// Whether the holder may act now. The lock may end during the work that follows, so protect a
    /// side effect with [`step`](Held::step) instead.
    ///
    /// The result is exact: it comes from the clock, not from a background task. But it can be
    /// outdated as soon as it is returned, because the process may be paused. If side effects must
    /// never overlap, pass the [fencing token](Held::fencing_token) to the protected resource with
    /// every read and write.
    pub fn is_valid(&self) -> bool {
        matches!(self.state(), LockState::Held | LockState::Suspect { .. })
    }

    /// The current state: held, suspect, lost or released.
    pub fn state(&self) -> LockState {
        self.holds.iter().map(Hold::state).fold(LockState::Held, LockState::and)
    }

    /// Completes with the next state that differs from `state`. Never completes if `state` is the
    /// final one.
    ///
    /// Cancel safe and level-triggered: if the state already differs, it completes immediately.
    pub async fn state_changed_from(&self, state: LockState) -> LockState {
        loop {
            let states: SmallVec<LockState, 2> = self.holds.iter().map(Hold::state).collect();
            let combined = states.iter().copied().fold(LockState::Held, LockState::and);
            if combined != state {
                return combined;
            }

            // Wait for any hold to change, and then check again, because the combined state may
            // still be the same.
            let changes = self.holds.iter().zip(states).map(|(hold, state)| hold.changed_from(state));
            select_all(changes).await;
        }
    }

    /// Completes when the lock is no longer held: with the reason if it was lost, with `None` if
    /// its guard released it. That is too late for work that is running, so do such work in
    /// [steps](Held::step).
    ///
    /// It completes no later than [`Held::valid_until`], and earlier if a renewal or
    /// [`Held::extend`] learns from a majority of nodes that the lock is gone. Its timer runs on a
    /// thread of the library and counts suspend time. The task that awaits it must still be
    /// scheduled.
    ///
    /// While the whole process is paused (`SIGSTOP`, a paused virtual machine), nothing in it can
    /// react. When it resumes, [`Held::is_valid`] is immediately false, and this future completes
    /// when it is polled. However, the holder may still act on a check that it made before the
    /// pause. Only the protected resource can reject such an action, by checking the
    /// [fencing token](Held::fencing_token).
    ///
    /// Cancel safe and level-triggered: after a loss it completes immediately.
    pub async fn lost(&self) -> Option<LostReason> {
        self.first_of(Hold::lost).await
    }

    /// The error of the latest renewal if it failed, with the reply of each node. It explains
    /// [`LockState::Suspect`] and [`LostReason::Expired`], for example by showing a rejected
    /// password.
    pub fn renewal_error(&self) -> Option<ExtendError> {
        self.holds.iter().find_map(Hold::renewal_error)
    }

    /// Completes when less than `margin` of the validity is left, because renewals are failing, or
    /// when the lock is lost or released. [`stop_requested`](Held::stop_requested) does the same
    /// with the lock's own margin, and also covers the other reasons to stop.
    ///
    /// After this call, [`run`](crate::Lock::run) expects a clean-up. It cancels the work when a
    /// quarter of `margin` is left, or a quarter of the stop margin if that is less.
    ///
    /// Use at most half of the TTL. If the margin is so long that even a healthy lock reaches it,
    /// the warning "settings conflict" is logged.
    ///
    /// Cancel safe and level-triggered. A later renewal can still succeed and end the risk.
    pub async fn at_risk(&self, margin: Duration) {
        warn_of_risk_margin(self, margin);
        self.report(Report::CleanUp(margin));
        self.first_of(|hold| hold.at_risk(margin)).await;
        self.report(Report::ToldOfRisk);
    }

    /// If the lock is lost or its guard is gone, but its keys still keep others out, returns the
    /// time by which they should have expired. Returns `None` while the lock is held, and once its
    /// keys have been released or have expired. If an abandoned [step](crate::Step) delays the
    /// release, this is the time of that release.
    ///
    /// The time is an estimate that includes the [takeover delay](crate::Lock::takeover_delay) and
    /// the store's rounding. The keys may expire earlier, and a restart or an election in etcd
    /// prolongs them. Never use it to decide whether you may act.
    pub fn kept_until(&self) -> Option<Instant> {
        self.holds.iter().filter_map(Hold::kept_until).max()
    }

    /// Completes when the keys that [`kept_until`](Held::kept_until) reports no longer keep others
    /// out, or immediately if it reports none. It polls the nodes once the validity has ended, so
    /// it can complete well before that estimate. Cancel safe.
    pub async fn keys_gone(&self) {
        for hold in &self.holds {
            Box::pin(keys_gone(hold)).await;
        }
    }

    /// Whether the lock is still being renewed. Renewal stops at the renewal limit, or after a
    /// stall.
    pub(crate) fn is_renewed(&self) -> bool {
        self.holds.iter().all(|hold| hold.lease.inspect(|machine, now| machine.may_renew(now)))
    }

    pub(crate) fn now(&self) -> Instant {
        self.holds[0].lease.now()
    }

    /// Waits for a loss in one group, and ends the leases in the other once no work token is left.
    /// They would otherwise be renewed for as long as the lost guard exists.
    async fn spread_loss(self) {
        let Some(reason) = self.lost().await else { return };

        // The other group can still keep rivals away from work that cannot be cancelled.
        self.work_ended().await;

        for hold in self.holds.iter().filter(|hold| hold.state().held().is_ok()) {
            hold.lease.handle(Event::Lose(reason));
        }
    }

    /// How long the keys stay on the nodes after the validity ends, if the clocks run at the same
    /// rate. This does not include any takeover delay.
    pub(crate) fn drift_allowance(&self) -> Duration {
        self.min_of(|hold| hold.lease.driver.drift.allowance(hold.ttl))
    }

    /// Extends the lock now, with one round to the nodes, and returns the new end of its validity.
    /// Renewal happens automatically; call this before work that needs most of the TTL. It also
    /// works after [`renew_at_most`](crate::Lock::renew_at_most) or a shutdown has stopped the
    /// automatic renewals.
    ///
    /// Cancel safe: if the future is dropped, the nodes may keep the lock for longer, but only for
    /// this holder.
    ///
    /// # Errors
    /// * [`ExtendError::Failed`] leaves everything unchanged, including [`Held::valid_until`].
    /// * [`ExtendError::Lost`] and [`ExtendError::Released`] mean that the lock is no longer held,
    ///   or that its leader has stalled. An extension never brings it back.
    pub async fn extend(&self) -> Result<Instant, ExtendError> {
        let ends = join_all(self.holds.iter().map(|hold| hold.extend(Length::FullTtl))).await;

        // The lock is valid only while all of its holds are.
        let mut earliest = Instant::NEVER;
        for end in ends {
            earliest = earliest.min(end?);
        }

        Ok(earliest)
    }

    /// Changes the text of [`Lock::description`](crate::Lock::description) while the lock is held,
    /// with one round to the nodes. An empty text removes it. Waiters are not woken. The lock is
    /// extended only if less than half of its TTL is left, as by [`extend`](Held::extend).
    ///
    /// A request that is delayed on its way to a node can bring back an earlier text there, until
    /// the next renewal. For a leader, this changes the text of
    /// [`Election::description`](crate::Election::description), and keeps the proclaimed value.
    ///
    /// Cancel safe, as [`extend`](Held::extend). If the future is dropped, some nodes may show the
    /// new text; all of them do after the next renewal.
    ///
    /// # Errors
    /// As [`extend`](Held::extend). After [`ExtendError::Failed`] the next renewal tries again.
    pub async fn describe(&self, text: impl Into<Arc<str>>) -> Result<(), ExtendError> {
        let text = text.into();
        match &self.announcement {
            Some(announcement) => announcement.describe(self, &text).await,
            None => self.store_description(text).await,
        }
    }

    /// Stores this text with the lock on the nodes.
    pub(super) async fn store_description(&self, text: Arc<str>) -> Result<(), ExtendError> {
        let results = join_all(self.holds.iter().map(|hold| hold.describe(Arc::clone(&text)))).await;
        results.into_iter().collect()
    }

    /// Ends the period that this holder started with [`once_per`](crate::Lock::once_per), so that a
    /// failed job is due again. Call it after the work has stopped but before releasing the lock,
    /// or else the next caller may skip the job. It does nothing for a lock without a period. If
    /// several locks were acquired together, each guard gives back only its own period.
    ///
    /// It never ends the period of a later holder, however late the request arrives, so it is safe
    /// to call after the lock was lost, and can be repeated. It usually takes one round to the
    /// nodes.
    ///
    /// With [`retry_failed`](crate::Lock::retry_failed), it only undoes an earlier
    /// [`mark_succeeded`](Held::mark_succeeded), which cannot be repeated after that.
    ///
    /// Cancel safe: if the future is dropped, the period may or may not have ended.
    ///
    /// # Errors
    /// [`PeriodError::Unconfirmed`] if too few nodes replied. The period may or may not have ended.
    /// Call this again, or [`reset_period`](crate::Lock::reset_period) after the release.
    pub async fn give_back_period(&self) -> Result<(), PeriodError> {
        period::give_back(self.starts.as_deref().unwrap_or_default()).await
    }

    /// Records that a job with [`retry_failed`](crate::Lock::retry_failed) has succeeded, so that
    /// others skip it for the rest of its period. Call it before releasing the lock, or else the
    /// next caller may run the job again. It does nothing without that option. If several locks
    /// were acquired together, each guard marks only its own job.
    ///
    /// It is safe to call after the lock was lost, and can be repeated. If a later holder has
    /// recorded or reset a period by then, that one counts, and this call still succeeds.
    ///
    /// It usually takes one round to the nodes. In an outage or a planned Sentinel failover, it
    /// keeps trying for half of the [remaining](Held::remaining) validity.
    ///
    /// Cancel safe: if the future is dropped, the success may or may not be recorded.
    ///
    /// # Errors
    /// [`PeriodError::Unconfirmed`] if too few nodes replied. The job may run again, unless you
    /// repeat this call in time.
    pub async fn mark_succeeded(&self) -> Result<(), PeriodError> {
        // Leave the caller time to handle the error before the lock is lost.
        self.record_success(self.remaining() / 2).await
    }

    pub(super) fn has_given_period_back(&self) -> bool {
        period::is_given_back(self.starts.as_deref().unwrap_or_default())
    }

    /// As [`mark_succeeded`](Held::mark_succeeded). Repeats a failed write for up to `patience`.
    pub(super) async fn record_success(&self, patience: Duration) -> Result<(), PeriodError> {
        period::mark_succeeded(self.starts.as_deref().unwrap_or_default(), patience).await
    }
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Held")
            .field("name", self.name())
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}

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

/// Whether the guard still owns the lease of one hold.
enum Ownership {
    /// The guard has yet to release the lease, or the release is not confirmed.
    Owned(Box<LeaseGuard>),
    /// The lease was released, handed over, or left to its work tokens.
    Released,
    /// The release found that the lock had already been lost.
    NotHeld,
}

impl Ownership {
    /// Hands the lease over to its work tokens or to the next waiter, if possible.
    fn hand_off(&mut self, hold: &Hold) {
        let previous = std::mem::replace(self, Self::Released);

        *self = match previous {
            Self::Owned(lease) => match lease.hand_off(hold) {
                // Work tokens take over a lease even if it is lost, so check for a loss here.
                Ok(()) if matches!(hold.state(), LockState::Lost(_)) => Self::NotHeld,
                Ok(()) => Self::Released,
                Err(kept) => Self::Owned(kept),
            },
            ended => ended,
        };
    }

    /// Hands the lease over if possible, and otherwise releases it on the nodes. Once the result is
    /// final, further calls return the same result.
    async fn release(&mut self, hold: &Hold) -> Result<(), ReleaseError> {
        self.hand_off(hold);

        let result = match self {
            Self::Owned(lease) => lease.release().await,
            Self::Released => Ok(()),
            Self::NotHeld => {
                let reason = if let LockState::Lost(reason) = hold.state() { Some(reason) } else { None };
                Err(ReleaseError::NotHeld { name: hold.lease.name.clone(), reason })
            }
        };

        match result {
            Ok(()) => *self = Self::Released,
            Err(ReleaseError::NotHeld { .. }) => *self = Self::NotHeld,
            // Keep the lease, so that the caller can try again.
            Err(ReleaseError::Unconfirmed { .. }) => {}
        }

        result
    }
}

impl LockGuard {
    pub(crate) fn new(lease: Box<LeaseGuard>, hold: Hold) -> Self {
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
            let holds: Vec<&Hold> = guards.iter().flat_map(Self::holds).collect();
            try_join_all(holds.iter().copied().map(Hold::restart_times)).await?;

            // Check all locks again, because one may have been lost while another was being
            // extended.
            holds.iter().try_for_each(|hold| hold.state().held())
        })
    }

    /// The hold in each group of nodes.
    pub(crate) fn holds(&self) -> impl Iterator<Item = &Hold> {
        self.held.holds.iter()
    }

    /// Records the start of the lock's period in each group. Call it before the guard is shared.
    pub(crate) fn set_starts(&mut self, starts: Arc<[Start]>) {
        self.held.starts = Some(starts);
    }

    /// Combines two guards that hold the same name in two groups of nodes.
    pub(crate) fn and(mut self, mut second: Self) -> Self {
        self.held.holds.extend(second.holds().cloned());
        self.leases.append(&mut second.leases);

        self.held.holds[0].lease.env().spawn(Box::pin(self.held().spread_loss()));
        self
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
        if let Err(ReleaseError::NotHeld { reason: Some(reason), .. }) = result
            && lease.may_log(LockEvent::NotHeld)
        {
            events::lock_not_held(&lease.name, reason);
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
                return lease.release(&self.held.holds[0]).await;
            }

            self.share_outage();
            let releases =
                self.leases.iter_mut().zip(&self.held.holds).map(|(lease, hold)| lease.release(hold));
            let results = shareable(Box::pin(join_all(releases))).await;
            combine_releases(results)
        })
    }

    /// Stops renewing the lock without releasing it. Use it if the work may still take effect, and
    /// was not done in a [`step`](Held::step). An abandoned step keeps the lock by itself, even if
    /// your future is cancelled before it could call this. It does not block.
    ///
    /// Nobody gets the lock before the [remaining](Held::remaining) validity has passed, not even a
    /// task in this process. That is usually at least two thirds of the TTL. To get a full TTL,
    /// call [`extend`](Held::extend) first. Any [takeover delay](crate::Lock::takeover_delay) is
    /// added to this time. A reader keeps only writers out. [`shutdown`](crate::Locks::shutdown)
    /// neither releases the lock nor waits for it.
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

    /// Applies an outage in one group of nodes to the other group too. Each lease knows only its
    /// own renewals, and the next holder may need only one of the groups.
    fn share_outage(&self) {
        if self.leases.len() < 2 {
            return;
        }

        let left_of_margin = self.holds().filter_map(Hold::left_of_margin).min();
        if let Some(left) = left_of_margin {
            self.record_ending(Event::AbandonStep(left));
        }
        if self.renewal_error().is_some() || (left_of_margin.is_some() && self.is_renewed()) {
            self.mark_cut_short();
        }
    }

    /// Completes when the work must be cancelled. The caller must then drop it without polling it
    /// again.
    pub(crate) fn cutoff(&self) -> BoxFuture<'_, Cutoff> {
        if let [hold] = &self.held.holds[..] {
            return hold.cutoff();
        }

        Box::pin(async move {
            // Only one group has decided, but the work is cut short for both.
            let cutoff = self.first_of(Hold::cutoff).await;
            self.mark_cut_short();
            cutoff
        })
    }

    /// Records that the work of a leader or a periodic job has ended, and whether it has failed.
    pub(crate) fn end_work(&self, has_failed: bool) {
        self.record_ending(Event::EndWork { has_failed });
    }

    fn record_ending(&self, event: Event) {
        for ownership in &self.leases {
            // A lease that was handed over belongs to its next holder, and after a fork it belongs
            // to the parent.
            if let Ownership::Owned(guard) = ownership
                && !guard.lease().is_forked()
            {
                guard.lease().handle(event);
            }
        }
    }
}

/// Combines the results of releasing a lock in several groups. `NotHeld` takes precedence over
/// `Unconfirmed`.
fn combine_releases(results: Vec<Result<(), ReleaseError>>) -> Result<(), ReleaseError> {
    let mut combined = Ok(());
    for result in results {
        if let Err(ReleaseError::NotHeld { .. }) = result {
            return result;
        }
        combined = combined.and(result);
    }

    combined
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
        self.share_outage();

        // A lease that is not handed over is released in the background when it is dropped.
        for (mut lease, hold) in self.leases.drain(..).zip(&self.held.holds) {
            lease.hand_off(hold);
        }
    }
}

impl fmt::Debug for LockGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.held.fmt(f)
    }
}
