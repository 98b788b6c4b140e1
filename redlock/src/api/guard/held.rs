//! The view of a held lock, which can be cloned and shared.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::select_all;
use smallvec::SmallVec;

use crate::api::election::Announcement;
use crate::api::lock::conflicts::warn_of_risk_margin;
use crate::compact::join_all;
use crate::engine::hold::error::ExtendError;
use crate::engine::hold::lease::{HoldHandle, LockState};
use crate::engine::period::{self, PeriodError, Start};
use crate::engine::query::leftover::keys_gone;
use crate::id::{FencingToken, Instant, LockName, Ttl};
use crate::node::LockMode;
use crate::protocol::LostReason;
use crate::protocol::safety::lease::Length;
use crate::protocol::safety::stop::WorkEvent;

/// A view of a held lock that is cheap to clone. It does not renew or release the lock, which is
/// the job of the [`LockGuard`](crate::LockGuard).
///
/// Every kind of holder has one: guards, permits and a leader's [`Term`](crate::Term) dereference
/// to it, and [`run`](crate::Lock::run) passes it to the work. Wrap each side effect in a
/// [`step`](Held::step) or a [`long_step`](Held::long_step), and await
/// [`stop_requested`](Held::stop_requested) if the work needs to clean up.
#[derive(Clone)]
pub struct Held {
    /// Usually a single hold. While [groups change](crate::LockGroups::changing), a lock may have
    /// one in each of two groups, and is held only as long as both last.
    pub(crate) holds: SmallVec<HoldHandle, 1>,
    /// The start of the lock's period in each group. `None` or empty if the lock has no period.
    pub(super) starts: Option<Arc<[Start]>>,
    /// The text that a leader stores with its lock. `None` for other holders.
    pub(in crate::api) announcement: Option<Arc<Announcement>>,
}

impl Held {
    /// The minimum of `value_of` over all holds. There is always at least one hold.
    fn min_of<T: Ord>(&self, value_of: impl Fn(&HoldHandle) -> T) -> T {
        let first = value_of(&self.holds[0]);
        self.holds[1..].iter().map(value_of).fold(first, T::min)
    }

    /// Creates a future for each hold, and returns the output of the first one that completes.
    pub(in crate::api) async fn first_of<'a, F: Future + Unpin>(
        &'a self,
        of: impl Fn(&'a HoldHandle) -> F,
    ) -> F::Output {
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
        self.min_of(HoldHandle::valid_until)
    }

    /// How much of the validity is left. Zero if the lock is lost or released. To start work only
    /// if enough is left, use [`step`](Held::step). Behind Sentinel, even a new lock can have much
    /// less than its TTL left.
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
        self.holds.iter().map(HoldHandle::state).fold(LockState::Held, LockState::and)
    }

    /// Completes with the next state that differs from `state`. Never completes if `state` is the
    /// final one.
    ///
    /// Cancel safe and level-triggered: if the state already differs, it completes immediately.
    pub async fn state_changed_from(&self, state: LockState) -> LockState {
        loop {
            let states: SmallVec<LockState, 2> = self.holds.iter().map(HoldHandle::state).collect();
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
        self.first_of(HoldHandle::lost).await
    }

    /// The error of the latest renewal if it failed, with the reply of each node. It explains
    /// [`LockState::Suspect`] and [`LostReason::Expired`], for example by showing a rejected
    /// password.
    pub fn renewal_error(&self) -> Option<ExtendError> {
        self.holds.iter().find_map(HoldHandle::renewal_error)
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
        self.report(WorkEvent::CleanUp(margin));
        self.first_of(|hold| hold.at_risk(margin)).await;
        self.report(WorkEvent::TOLD_OF_RISK);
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
        self.holds.iter().filter_map(HoldHandle::kept_until).max()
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
    pub(in crate::api) async fn store_description(&self, text: Arc<str>) -> Result<(), ExtendError> {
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

    pub(in crate::api) fn has_given_period_back(&self) -> bool {
        period::is_given_back(self.starts.as_deref().unwrap_or_default())
    }

    /// As [`mark_succeeded`](Held::mark_succeeded). Repeats a failed write for up to `patience`.
    pub(in crate::api) async fn record_success(&self, patience: Duration) -> Result<(), PeriodError> {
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
