//! What one holder has of a lease: what its guard and all its views say.
//!
//! It ends when it is handed over, released or lost, and says so for ever, whatever becomes of the lease under it.

use std::sync::Arc;
use std::time::Duration;

use super::{Lease, LockState};
use crate::engine::error::ExtendError;
use crate::id::{FencingToken, Instant, Ttl};
use crate::protocol::LostReason;

/// Cloning it is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Hold {
    pub(super) lease: Arc<Lease>,
    /// How many holds of this lease there were before.
    pub(super) number: usize,
    pub(super) token: Option<FencingToken>,
    pub(super) acquired_at: Instant,
    pub(super) ttl: Ttl,
}

impl Hold {
    pub(crate) fn lease(&self) -> &Arc<Lease> {
        &self.lease
    }

    pub(crate) fn ttl(&self) -> Ttl {
        self.ttl
    }

    pub(crate) fn token(&self) -> Option<FencingToken> {
        self.token
    }

    pub(crate) fn acquired_at(&self) -> Instant {
        self.acquired_at
    }

    /// Stays where it was when the hold has ended.
    pub(crate) fn valid_until(&self) -> Instant {
        let inner = self.lease.inner();
        let former = inner.holder.former.get(self.number).copied();
        let former = former.filter(|_| self.lease.driver.protections.handoff_hold());
        former.unwrap_or(inner.session.valid_until())
    }

    /// Exact: the clock is read now. One that was handed over has ended in order, whatever becomes of the lease.
    pub(crate) fn state(&self) -> LockState {
        let lease = &self.lease;
        // Before the lock, which a thread of the parent may have had at the fork.
        if lease.driver.was_left_by_fork() {
            return LockState::Lost(LostReason::Forked);
        }
        let inner = lease.inner();
        if self.number < inner.holder.number() && lease.driver.protections.handoff_hold() {
            return LockState::Released;
        }
        lease.state_of(&inner)
    }

    pub(crate) fn renewal_error(&self) -> Option<ExtendError> {
        if matches!(self.state(), LockState::Released | LockState::Lost(LostReason::Forked)) {
            return None;
        }
        let nodes = self.lease.inner().failed_renewal.clone()?;
        Some(ExtendError::Failed { name: self.lease.name.clone(), nodes })
    }

    /// Runs one round of extend.
    pub(crate) async fn extend(&self) -> Result<Instant, ExtendError> {
        self.state().held()?;
        let result = self.lease.extend().await;
        // It may have been handed over meanwhile; what was prolonged is another's then.
        self.state().held()?;
        result
    }

    /// Counts the renewal limit and the minimum hold time from now, on the nodes too.
    pub(crate) async fn restart_times(&self) -> Result<(), ExtendError> {
        self.state().held()?;
        if self.lease.restart_times() { self.extend().await.map(drop) } else { Ok(()) }
    }

    /// Changes what it says of itself, by a round of extend that prolongs nothing.
    pub(crate) async fn describe(&self, text: Arc<str>) -> Result<(), ExtendError> {
        self.state().held()?;
        self.lease.introduce(self.number, text);
        let result = self.lease.tell_nodes().await;
        self.state().held()?;
        result.map(drop)
    }

    /// Gives it the token `token`, unless its own is greater, and returns once a quorum stores it. The lease is handed over no
    /// more.
    pub(crate) async fn raise_token(&mut self, token: FencingToken) -> Result<(), ExtendError> {
        self.token = self.token.max(Some(token));
        self.lease.raise_token(token).await
    }

    /// Completes when it is no longer held; level-triggered. `None`: it was released, or handed over.
    pub(crate) async fn lost(&self) -> Option<LostReason> {
        self.lease.until_lost(|_| self.state()).await
    }

    /// Completes when less than `margin` of the validity is left, or none.
    pub(crate) async fn at_risk(&self, margin: Duration) {
        let is_at_risk = || {
            let end = self.valid_until().saturating_sub(margin);
            let is_over = matches!(self.state(), LockState::Lost(_) | LockState::Released);
            if is_over || self.lease.now() >= end { Ok(()) } else { Err(end) }
        };
        self.lease.until(is_at_risk).await;
    }

    /// Completes with the next state that differs from `state`.
    pub(crate) async fn changed_from(&self, state: LockState) -> LockState {
        // What has ended stays as it is: there is no point in time to look again.
        if matches!(state, LockState::Lost(_) | LockState::Released) && self.state() == state {
            return std::future::pending().await;
        }
        let changed = || match self.state() {
            same if same == state => Err(self.valid_until()),
            other => Ok(other),
        };
        self.lease.until(changed).await
    }
}
