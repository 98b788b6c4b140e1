//! A shareable view of one leadership.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{Mutex, watch};

use super::candidate::Candidate;
use super::eligibility::{Candidacy, Mandate};
use super::ending::Ending;
use super::error::{MAX_VALUE_BYTES, ProclaimError};
use super::grace::Grace;
use super::heartbeat::{Heartbeat, InUse};
use super::record::{CandidateText, Record};
use crate::env::Env;
use crate::{ExtendError, FencingToken, Held, Instant, LockName, LockState, LostReason};

/// The state of a leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeadershipState {
    /// The candidate leads, and the last renewal succeeded.
    Leading,
    /// The candidate leads, but renewals are failing. The leadership is lost at `until` unless a
    /// renewal succeeds.
    Suspect {
        /// The end of the validity.
        until: Instant,
    },
    /// The candidate no longer leads, and somebody else may.
    Lost(LostReason),
    /// The term was resigned or left to expire, or its [`Leadership`](crate::Leadership) was
    /// dropped. A leader that has stopped in time after [`StopReason::AtRisk`] has this state too,
    /// but the log and the metrics report a loss.
    Resigned,
}

impl From<LockState> for LeadershipState {
    fn from(state: LockState) -> Self {
        match state {
            LockState::Held => Self::Leading,
            LockState::Suspect { until } => Self::Suspect { until },
            LockState::Lost(reason) => Self::Lost(reason),
            LockState::Released => Self::Resigned,
        }
    }
}

impl From<LeadershipState> for LockState {
    fn from(state: LeadershipState) -> Self {
        match state {
            LeadershipState::Leading => Self::Held,
            LeadershipState::Suspect { until } => Self::Suspect { until },
            LeadershipState::Lost(reason) => Self::Lost(reason),
            LeadershipState::Resigned => Self::Released,
        }
    }
}

/// Why a leader must stop working.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StopReason {
    /// [`Election::set_eligible(false)`](crate::Election::set_eligible) was called.
    Ineligible,
    /// [`Election::retire`](crate::Election::retire) was called.
    Retired,
    /// [`Locks::shutdown`](crate::Locks::shutdown) was called.
    ShutDown,
    /// Renewals are failing, and less validity is left than
    /// [`Election::stop_margin`](crate::Election::stop_margin).
    AtRisk,
    /// The leadership was lost.
    Lost(LostReason),
    /// The leadership was resigned, or will be when its last [work token](Term::working) is
    /// dropped.
    Resigned,
    /// No heartbeat came within
    /// [`Election::heartbeat_timeout`](crate::Election::heartbeat_timeout). The leadership is not
    /// renewed any more.
    Stalled,
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ineligible => f.write_str("the candidate is not eligible any more"),
            Self::Retired => f.write_str("the candidate has retired"),
            Self::ShutDown => f.write_str("its locks are shut down"),
            Self::AtRisk => f.write_str("renewals are failing"),
            Self::Lost(reason) => write!(f, "the leadership is lost: {reason}"),
            Self::Resigned => f.write_str("the leader has resigned"),
            Self::Stalled => f.write_str("the work has sent no heartbeat in time"),
        }
    }
}

/// A view of one leadership, from the election win to its end. It is cheap to clone. Dropping a
/// `Term` does not end the leadership: that happens when the [`Leadership`](crate::Leadership) is
/// dropped, or when the work in [`Election::run`](crate::Election::run) ends. Holding a `Term` does
/// not prolong the leadership either. Use a [work token](Term::working) for that.
///
/// There is no `is_leader()`, because its result could be outdated when it is returned. Use what
/// fits the purpose:
///
/// * [`step`](Term::step) around each side effect
/// * [`verify`](Term::verify) before work that needs much of the validity
/// * [`state`](Term::state) if it matters how the leadership has ended
/// * [`epoch`](Term::epoch) for resources that can refuse an older one
#[derive(Clone)]
pub struct Term {
    pub(crate) held: Held,
    pub(super) epoch: FencingToken,
    pub(super) candidate: Candidate,
    pub(super) description: CandidateText,
    pub(super) mandate: Mandate,
    pub(super) shutdown: watch::Receiver<bool>,
    pub(super) stop_margin: Duration,
    pub(super) grace: Option<Grace>,
    pub(super) shared: Arc<super::ElectionState>,
    pub(crate) ending: Arc<Ending>,
    /// How many values have been proclaimed. The mutex is held during each announcement, so that
    /// the values are stored in order.
    pub(super) revision: Arc<Mutex<u64>>,
    /// `None` without a heartbeat timeout.
    pub(super) heartbeat: Option<Arc<Heartbeat>>,
    /// While this is set, the code that owns this `Term` counts as running work, and can be
    /// reported as stuck.
    pub(super) in_use: Option<InUse>,
}

impl Term {
    /// The longest value that can be [proclaimed](Term::proclaim), in bytes.
    pub const MAX_VALUE_BYTES: usize = MAX_VALUE_BYTES;

    /// The name of the election.
    pub fn name(&self) -> &LockName {
        self.held.name()
    }

    /// The number of this term, which is strictly greater for every later leader of this name. It
    /// is the [fencing token](Held::fencing_token) of the lock. Send it with every read and write
    /// of the protected resource, as [`FencingToken`] explains.
    pub fn epoch(&self) -> FencingToken {
        self.epoch
    }

    /// The candidate that leads.
    pub fn candidate(&self) -> &Candidate {
        &self.candidate
    }

    /// When the election was won, on a local clock that includes suspend time.
    pub fn since(&self) -> Instant {
        self.held.acquired_at()
    }

    /// The time until which the leader may act. Each renewal moves this time forward; see
    /// [`Held::valid_until`].
    pub fn valid_until(&self) -> Instant {
        self.held.valid_until()
    }

    /// Whether the leader may act now; see [`Held::is_valid`]. The leadership may end
    /// during the work that follows, so protect a side effect with [`step`](Term::step) instead.
    pub fn is_valid(&self) -> bool {
        self.held.is_valid()
    }

    /// How much of the validity is left. Zero if the leadership was lost or resigned. To start
    /// work only if enough is left, use [`step`](Term::step).
    pub fn remaining(&self) -> Duration {
        self.held.remaining()
    }

    /// The current state. It is exact, because it comes from the clock and not from a background
    /// task.
    pub fn state(&self) -> LeadershipState {
        self.held.state().into()
    }

    /// Completes with the next state that differs from `state`. Never completes if `state` is the
    /// final one.
    ///
    /// Cancel safe and level-triggered.
    pub async fn state_changed_from(&self, state: LeadershipState) -> LeadershipState {
        self.held.state_changed_from(state.into()).await.into()
    }

    /// Completes when the leadership has ended: with the reason if it was lost, with `None` if it
    /// was resigned or dropped. That is too late for work that is running, so do such work in
    /// [steps](Term::step).
    ///
    /// It completes no later than [`Term::valid_until`], with the caveats
    /// that [`Held::lost`] describes.
    ///
    /// Cancel safe and level-triggered.
    pub async fn lost(&self) -> Option<LostReason> {
        self.held.lost().await
    }

    /// As [`Held::kept_until`].
    pub fn kept_until(&self) -> Option<Instant> {
        self.held.kept_until()
    }

    /// As [`Held::keys_gone`]. If you call [`campaign`](crate::Election::campaign) in a loop, await
    /// this after a failed term, and then pause for a second, or for longer than the others'
    /// [polling interval](crate::LocksBuilder::acquire_interval). Without a
    /// [wait queue](crate::LocksBuilder::wait_queue), the failed leader could otherwise win again
    /// ahead of a healthy standby. Blocking code can sleep until [`kept_until`](Term::kept_until).
    pub async fn keys_gone(&self) {
        self.held.keys_gone().await;
    }

    /// As [`Held::renewal_error`].
    pub fn renewal_error(&self) -> Option<ExtendError> {
        self.held.renewal_error()
    }

    /// Completes when less than `margin` of the validity is left, or when the leadership has ended.
    /// A later renewal can still succeed and end the risk. Cancel safe and level-triggered.
    pub async fn at_risk(&self, margin: Duration) {
        self.held.at_risk(margin).await;
        self.record_risk();
    }

    /// Reports that the work is making progress; see
    /// [`Election::heartbeat_timeout`](crate::Election::heartbeat_timeout). It does nothing without
    /// that setting. It only reads the clock, so any thread can call it, as often as it likes.
    ///
    /// Call it from the loop that does the work, even while it is idle. A separate timer would keep
    /// firing when the work hangs. A late heartbeat does not save the term, but lets the candidate
    /// campaign again.
    pub fn heartbeat(&self) {
        if let Some(heartbeat) = &self.heartbeat
            && !self.is_forked()
        {
            heartbeat.beat();
        }
    }

    /// Whether this is a forked child. A child must not touch the term's state, because one of the
    /// parent's threads may have held its mutexes during the fork.
    pub(super) fn is_forked(&self) -> bool {
        self.held.holds[0].lease.is_forked()
    }

    pub(super) fn env(&self) -> &dyn Env {
        self.held.holds[0].lease.env()
    }

    /// Completes when a heartbeat is overdue.
    pub(super) async fn stalled(&self) {
        match &self.heartbeat {
            Some(heartbeat) => heartbeat.stalled().await,
            None => std::future::pending().await,
        }
    }

    /// Records that the leader's work has ended, so that this `Term` no longer counts as running
    /// work. Heartbeats are no longer expected, unless a work token still exists.
    ///
    /// Restores the candidate's priority if the leader was healthy, and either handed over or
    /// stepped down on request.
    pub(super) fn end_work(&mut self, is_handover: bool) {
        if self.is_forked() {
            return;
        }

        self.in_use = None;
        let was_left_to_tokens = self.held.is_left_to_tokens();
        if self.held.end_guard() {
            // Do this only once. A leadership that has resigned calls `end_work` again when it is
            // dropped.
            if !was_left_to_tokens {
                self.limit_tokens();
            }
        } else if let Some(heartbeat) = &self.heartbeat {
            heartbeat.end();
        }
        self.record_end(is_handover);
        self.shared.ended(self);

        let has_failed = !self.is_valid() || self.has_stalled() || std::thread::panicking();
        let is_voluntary = is_handover && self.remaining() > self.stop_margin;
        if !has_failed && (is_voluntary || self.mandate.has_ended()) {
            self.shared.restore_priority();
        }
    }

    pub(super) fn has_stalled(&self) -> bool {
        self.heartbeat.as_ref().is_some_and(|heartbeat| heartbeat.stalled_at().is_some())
    }

    /// Fails if the work has stalled, or if the term is being left to expire after its grace. Call
    /// this before a round to the nodes, which would extend the term.
    pub(super) fn refuse_if_stalled(&self) -> Result<(), ExtendError> {
        if !self.is_forked() && (self.has_stalled() || self.is_left_to_expire()) && self.is_valid() {
            return Err(ExtendError::Lost(LostReason::Stalled));
        }

        Ok(())
    }

    /// Completes with the reason when the leader must stop working:
    ///
    /// * The leadership was lost, resigned or dropped, or the future of its work has returned,
    ///   panicked or been cancelled. This also applies while a [work token](Term::working) defers
    ///   the resignation.
    /// * Renewals are failing, and less validity is left than
    ///   [`Election::stop_margin`](crate::Election::stop_margin).
    /// * A [heartbeat](Term::heartbeat) is overdue.
    /// * The candidate has become [ineligible](crate::Election::set_eligible) during this term,
    ///   however briefly.
    /// * Its locks are [shut down](crate::Locks::shutdown).
    ///
    /// Only the request for failing renewals can be withdrawn: if a late renewal succeeds, another
    /// call waits again. Cancel safe and level-triggered.
    pub async fn stop_requested(&self) -> StopReason {
        self.ending.expect_clean_up();
        self.must_stop().await
    }

    /// Whether the leader must stop working: see [`stop_requested`](Term::stop_requested). A loop
    /// should call [`step`](Term::step) instead, which also checks that the leadership outlasts the
    /// work.
    ///
    /// This does not block or need a runtime. Polling
    /// `stop_requested` once instead can miss a request while the task has used up tokio's
    /// cooperative budget.
    pub fn is_stop_requested(&self) -> bool {
        self.ending.expect_clean_up();

        // This comes before the other checks, because it also detects a fork.
        if self.held.is_stop_requested() {
            return true;
        }

        if self.remaining() <= self.stop_margin {
            self.record_risk();
            return true;
        }

        self.must_step_down()
    }

    /// Whether [`step_down_requested`](Self::step_down_requested) would complete.
    pub(super) fn must_step_down(&self) -> bool {
        self.has_stalled() || self.mandate.has_ended() || *self.shutdown.borrow()
    }

    /// As [`stop_requested`](Self::stop_requested), for the library's own use. Unlike that method,
    /// it does not record that the work has a clean-up.
    pub(super) async fn must_stop(&self) -> StopReason {
        let lost = async {
            match self.held.lost().await {
                Some(reason) => StopReason::Lost(reason),
                None => StopReason::Resigned,
            }
        };

        let at_risk = async {
            self.at_risk(self.stop_margin).await;

            // `at_risk` also completes when the leadership ends, so check which of the two
            // happened.
            match self.held.state() {
                LockState::Lost(reason) => StopReason::Lost(reason),
                LockState::Released => StopReason::Resigned,
                _ => StopReason::AtRisk,
            }
        };

        tokio::select! {
            biased;
            reason = lost => reason,
            reason = self.step_down_requested() => reason,
            reason = at_risk => reason,
            () = self.held.left_to_tokens() => StopReason::Resigned,
        }
    }

    /// Completes when the leader must stop for a local reason: a stall, a shutdown, or the
    /// candidate no longer being eligible.
    pub(super) async fn step_down_requested(&self) -> StopReason {
        let mut shutdown = self.shutdown.clone();
        let shut_down = async {
            // If the `Locks` was dropped, it can never be shut down, so wait forever.
            let are_locks_dropped = shutdown.wait_for(|is_on| *is_on).await.is_err();
            if are_locks_dropped {
                std::future::pending().await
            }
        };

        tokio::select! {
            biased;
            () = self.stalled() => StopReason::Stalled,
            candidacy = self.mandate.ended() => match candidacy {
                Candidacy::Retired => StopReason::Retired,
                _ => StopReason::Ineligible,
            },
            () = shut_down => StopReason::ShutDown,
        }
    }

    /// Publishes a value, usually an address, to anyone who asks for the leader or observes the
    /// election. This takes one round to the nodes. The value is stored there unencrypted until it
    /// is replaced or the leadership ends. It can extend the leadership, as [`Held::describe`]
    /// does.
    ///
    /// Cancel safe: if the future is dropped, some nodes may show the new value; all of them do
    /// after the next renewal. Concurrent calls are carried out one after the other.
    ///
    /// # Errors
    /// * [`ProclaimError::TooLong`] if the value exceeds [`Term::MAX_VALUE_BYTES`]. Nothing has
    ///   changed.
    /// * [`ProclaimError::Extend`] if the candidate does not lead, or if no quorum stored the value
    ///   in time. In the second case, the next renewal tries again.
    pub async fn proclaim(&self, value: impl AsRef<str>) -> Result<(), ProclaimError> {
        let value = value.as_ref();
        if value.len() > MAX_VALUE_BYTES {
            return Err(ProclaimError::TooLong { bytes: value.len() });
        }
        if self.is_forked() {
            return Err(ExtendError::Lost(LostReason::Forked).into());
        }
        let mut revision = self.revision.lock().await;
        *revision += 1;
        Ok(self.announce(*revision, value).await?)
    }

    /// Announces the leadership on the nodes, unless `proclaim` has already done so. If the
    /// announcement fails, the next renewal tries again.
    pub(super) async fn announce_win(&self) {
        let revision = self.revision.lock().await;
        if *revision == 0 {
            let _ = self.announce(0, "").await;
        }
    }

    /// Stores the announcement on the nodes.
    pub(super) fn announce<'a>(
        &'a self,
        revision: u64,
        value: &'a str,
    ) -> BoxFuture<'a, Result<(), ExtendError>> {
        Box::pin(async move {
            self.refuse_if_stalled()?;

            let record = Record {
                candidate: self.candidate.clone(),
                epoch: self.epoch,
                revision,
                description: self.description.clone(),
                value: value.to_owned(),
            };
            self.held.describe(record.to_string()).await
        })
    }

    /// Asks the nodes whether this candidate still leads, and returns the new end of its validity.
    /// Call it before a step that needs much of the validity, or before answering a request that a
    /// former leader must not answer. Like [`Held::extend`], it also works after a renewal limit or
    /// a shutdown has stopped the automatic renewals.
    ///
    /// Cancel safe, as [`Held::extend`].
    ///
    /// # Errors
    /// * [`ExtendError::Lost`] or [`ExtendError::Released`] if the candidate no longer leads, or
    ///   has stalled.
    /// * [`ExtendError::Failed`] if no quorum confirmed in time. The candidate still leads until
    ///   [`Term::valid_until`].
    pub async fn verify(&self) -> Result<Instant, ExtendError> {
        self.refuse_if_stalled()?;
        self.held.extend().await
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Term")
            .field("name", self.name())
            .field("epoch", &self.epoch)
            .field("state", &self.state())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
