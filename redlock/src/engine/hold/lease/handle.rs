//! A hold is the part of a lease's life that belongs to one holder. The holder's guard and all
//! views of that guard reach the lease through a handle to their hold.
//!
//! A hold ends when it is handed off, released or lost. Later changes of the lease do not affect
//! it.

mod leftovers;
mod steps;
mod tokens;
mod work;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::descriptions::describe_first_holder;
use super::{Check, HoldOptions, Inner, Lease, LockState};
use crate::engine::hold::error::ExtendError;
use crate::id::{FencingToken, Instant, Ttl};
use crate::protocol::safety::lease::{Event, Length, Outcome, Standing, State};
use crate::protocol::{LostReason, RequestKind};
use crate::telemetry::log;
pub(super) use tokens::Tokens;

#[derive(Debug, Clone)]
pub(crate) struct HoldHandle {
    pub(crate) lease: Arc<Lease>,
    /// The number of earlier holds of this lease.
    pub(super) number: usize,
    pub(crate) token: Option<FencingToken>,
    pub(crate) acquired_at: Instant,
    pub(crate) ttl: Ttl,
}

impl Lease {
    /// The current hold.
    pub(crate) fn hold(self: &Arc<Self>) -> HoldHandle {
        self.hold_of(&self.inner())
    }

    fn hold_of(self: &Arc<Self>, inner: &Inner) -> HoldHandle {
        let machine = &inner.machine;
        HoldHandle {
            lease: Arc::clone(self),
            number: machine.hold(),
            token: machine.token(),
            acquired_at: machine.held_since(),
            ttl: machine.ttl(),
        }
    }

    /// The hold that began with the grant, or `None` if the lease is still waiting for
    /// [`begin`](Self::begin).
    pub(crate) fn first_hold(self: &Arc<Self>) -> Option<HoldHandle> {
        let inner = self.inner();
        if inner.machine.state() == State::Offered {
            return None;
        }

        Some(self.hold_of(&inner))
    }

    /// Begins the next hold of an offered lease. Extends the lease first if too little of its
    /// validity is left. Returns `None` if the lease cannot serve this caller, for example because
    /// it is lost.
    pub(crate) async fn begin(self: &Arc<Self>, options: &HoldOptions) -> Option<HoldHandle> {
        describe_first_holder(self, options).await;

        match self.try_begin(options) {
            Ok(hold) => Some(hold),
            Err(Outcome::NeedsExtension) => {
                // Ignore the result and check the validity instead, because the scheduler may also
                // have renewed the lease.
                let _ = self.extend(Length::FullTtl, RequestKind::FollowUp).await;
                self.try_begin(options).ok()
            }
            Err(_) => None,
        }
    }

    /// Begins the next hold without a request, or returns the machine's refusal.
    fn try_begin(self: &Arc<Self>, options: &HoldOptions) -> Result<HoldHandle, Outcome> {
        let info = options.info.now(&*self.driver.env);
        self.handle_with(Event::Begin(options.terms), |inner, outcome| {
            if outcome != Outcome::Done {
                return Err(outcome);
            }

            inner.info = info;
            Ok(self.hold_of(inner))
        })
    }
}

impl HoldHandle {
    /// Passes an event to the lease. A forked child does nothing, because the lease belongs to its
    /// parent.
    pub(crate) fn handle(&self, event: Event) -> Outcome {
        if self.lease.is_forked() {
            return Outcome::Refused;
        }

        self.lease.handle(event)
    }

    /// Releases the lease whatever its safeguards, because no work will ever begin under it.
    pub(crate) fn abandon(&self) {
        self.handle(Event::Abandon);
    }

    /// The end of this hold's validity. It stays the same once the hold has ended.
    pub(crate) fn valid_until(&self) -> Instant {
        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        if self.lease.is_forked() {
            return self.acquired_at;
        }

        self.lease.inner().machine.valid_until(self.number)
    }

    /// How the renewals are going. `None` in a forked child.
    pub(crate) fn standing(&self) -> Option<Standing> {
        self.lease.inspect_unless_forked(|machine, now| machine.standing(self.number, now))
    }

    pub(crate) fn state(&self) -> LockState {
        self.lease.state_of(Some(self.number))
    }

    /// The error of the latest extension, if that has failed.
    pub(crate) fn renewal_error(&self) -> Option<ExtendError> {
        // Report nothing after a release or handoff, because a later failure concerns the next
        // holder. Also return early in a forked child, which must not take the mutex.
        if matches!(self.state(), LockState::Released | LockState::Lost(LostReason::Forked)) {
            return None;
        }

        let nodes = self.lease.inner().renewals.failure()?;
        Some(ExtendError::Failed { name: self.lease.name.clone(), nodes })
    }

    /// Extends the lease, and returns the end of its validity. Fails if this hold has already
    /// ended, or ends during the extension.
    pub(crate) fn extend(&self, length: Length) -> BoxFuture<'_, Result<Instant, ExtendError>> {
        Box::pin(async move {
            let result = self.extend_while_held(length).await;
            if result.is_err() {
                log::flush_within(log::SHORT_WAIT);
            }
            result
        })
    }

    async fn extend_while_held(&self, length: Length) -> Result<Instant, ExtendError> {
        self.may_extend()?;
        let result = self.lease.extend(length, RequestKind::FollowUp).await;

        // Check again, because the new validity belongs to the next holder if there was a handoff
        // meanwhile.
        self.state().held()?;

        // The validity from this extension may have passed already, for example because logging
        // blocked. Later renewals have kept the lock in that case, so return the up-to-date end of
        // the validity.
        result.map(|end| if end > self.lease.now() { end } else { self.valid_until() })
    }

    /// Fails if the hold has ended, or is being left to expire because its work has stalled.
    pub(super) fn may_extend(&self) -> Result<(), ExtendError> {
        self.state().held()?;
        if self.is_left_to_expire() {
            return Err(ExtendError::Lost(LostReason::Stalled));
        }

        Ok(())
    }

    /// Restarts the renewal limit and the minimum hold time, so that both count from now. Extends
    /// the keys on the nodes if that is necessary.
    pub(crate) async fn restart_times(&self) -> Result<(), ExtendError> {
        self.state().held()?;
        self.handle_and_extend(Event::RestartTimes).await
    }

    /// Raises the token to at least `token`, and returns once a quorum stores it.
    /// Call it before the hold is cloned, because each clone keeps its own copy of the token.
    pub(crate) async fn raise_token(&mut self, token: FencingToken) -> Result<(), ExtendError> {
        self.token = self.token.max(Some(token));
        self.handle_and_extend(Event::RaiseToken(token)).await
    }

    /// Applies an event, and extends the lease if the nodes must store its effect.
    async fn handle_and_extend(&self, event: Event) -> Result<(), ExtendError> {
        match self.lease.handle(event) {
            Outcome::NeedsExtension => self.extend(Length::FullTtl).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Completes when the hold ends, or immediately if it already has. Returns the reason for a
    /// loss, and `None` after a release or a handoff.
    pub(crate) fn lost(&self) -> BoxFuture<'_, Option<LostReason>> {
        Box::pin(async move {
            let reason = self.lease.lost(Some(self.number)).await?;
            log::flush_within(log::SHORT_WAIT);
            Some(reason)
        })
    }

    /// Completes when less than `margin` of the validity is left, or the hold has ended.
    pub(crate) fn at_risk(&self, margin: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.lease.until(move || {
            let at_risk_from = self.valid_until().saturating_sub(margin);
            let has_ended = matches!(self.state(), LockState::Lost(_) | LockState::Released);
            if has_ended || self.lease.now() >= at_risk_from {
                return Check::Done(());
            }

            Check::RepeatAt(at_risk_from)
        }))
    }

    /// Completes with the next state that differs from `state`.
    pub(crate) fn changed_from(&self, state: LockState) -> BoxFuture<'_, LockState> {
        Box::pin(async move {
            // A final state never changes.
            if matches!(state, LockState::Lost(_) | LockState::Released) && self.state() == state {
                return std::future::pending().await;
            }

            self.lease.until(|| self.check_for_change(state)).await
        })
    }

    /// Checks whether the state differs from `known`. If not, asks to be called again when the
    /// validity ends.
    fn check_for_change(&self, known: LockState) -> Check<LockState> {
        let current = self.state();
        if current == known {
            return Check::RepeatAt(self.valid_until());
        }

        Check::Done(current)
    }
}
