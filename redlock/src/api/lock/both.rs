//! Locks one name in two groups of nodes while groups change: in both, or in neither.
//!
//! Such a lock is never handed over, because its token was raised above its span.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _, pending};

use super::Lock;
use super::failure::Rivals;
use super::request::Siblings;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::engine::acquire::Position;
use crate::engine::acquire::sequence::acquire_sequence;
use crate::engine::hold::error::ExtendError;
use crate::engine::hold::lease::LockState;
use crate::env::Env;
use crate::id::Instant;

impl Lock {
    /// Requires the lock in a second group too. This one is acquired first.
    pub(crate) fn and_in(mut self, second: Self) -> Self {
        self.second = Some(Box::new(second));
        self
    }

    /// Waits until both are held. The first is renewed while the second is waited for. If it is lost
    /// meanwhile, both are acquired anew.
    ///
    /// Cancel safe: guards are dropped with the future.
    pub(super) fn acquire_both<'a>(
        &'a self,
        second: &'a Self,
        started: Instant,
        give_up_at: Option<Instant>,
        siblings: Siblings<'a>,
    ) -> BoxFuture<'a, Result<LockGuard, AcquireError>> {
        Box::pin(async move {
            // Report an invalid request before anything is held, so that it keeps nobody out.
            let (core, name, _) = self.checked()?;
            second.checked()?;
            let is_limited = give_up_at.is_some() || self.max_retries.is_some();
            let name = &name;

            // Both groups share one wait limit, even if the locks of the call do not.
            let own_rivals = Rivals::default();
            let rivals = siblings.rivals.unwrap_or(&own_rivals);

            let Position { earlier, later } = siblings.position;
            let acquire = |held: &[LockGuard]| {
                let position = Position { earlier: earlier + held.len(), later: later + 1 - held.len() };
                let siblings = Siblings { position, rivals: Some(rivals), ..siblings };
                [self, second][held.len()].acquire_here(started, give_up_at, siblings)
            };
            let combine = |guards: Vec<LockGuard>, attempts| async move {
                let Ok([here, there]) = <[_; 2]>::try_from(guards) else { return Ok(None) };
                match join(here, there).await {
                    Err(ExtendError::Failed { nodes, .. }) if is_limited => {
                        let waited = core.driver.env.now().saturating_since(started);
                        Err(AcquireError::Unavailable { name: name.clone(), waited, attempts, nodes })
                    }
                    // After a loss, or without a limit, both are acquired again.
                    joined => Ok(joined.ok()),
                }
            };
            acquire_sequence(
                2,
                acquire,
                |held| loss_of_first(held, give_up_at, Arc::clone(&core.driver.env)),
                combine,
            )
            .await
            .map_err(|error| rivals.explain(error))
        })
    }

    /// Tries both once. `None` if either is not available now.
    pub(super) fn try_both<'a>(
        &'a self,
        second: &'a Self,
        started: Instant,
    ) -> BoxFuture<'a, Result<Option<LockGuard>, AcquireError>> {
        Box::pin(async move {
            let (core, name, _) = self.checked()?;
            second.checked()?;
            let Some(here) = self.try_here(started, Position { earlier: 0, later: 1 }).await? else {
                return Ok(None);
            };
            let Some(there) = second.try_here(second.now()?, Position { earlier: 1, later: 0 }).await? else {
                return Ok(None);
            };
            match join(here, there).await {
                Ok(guard) => Ok(Some(guard)),
                Err(ExtendError::Failed { nodes, .. }) => {
                    let waited = core.driver.env.now().saturating_since(started);
                    Err(AcquireError::Unavailable { name, waited, attempts: 1, nodes })
                }
                Err(_) => Ok(None),
            }
        })
    }
}

/// Completes if the first guard is lost before the deadline. A later start would only delay the error.
fn loss_of_first(guards: &[LockGuard], deadline: Option<Instant>, env: Arc<dyn Env>) -> BoxFuture<'_, ()> {
    let Some(first) = guards.first() else { return pending().boxed() };
    Box::pin(async move {
        first.lost().await;
        if deadline.is_some_and(|deadline| env.now() >= deadline) {
            pending::<()>().await;
        }
    })
}

/// Combines two guards into one, with one fencing token that a quorum of each group stores. Both must still
/// be valid.
///
/// The token is greater than that of every earlier holder in either group, because each earlier token is
/// stored in at least one of them. It is smaller than that of every later holder, because their counters go
/// on from it. Extensions carry it to the nodes like any token.
async fn join(mut here: LockGuard, mut there: LockGuard) -> Result<LockGuard, ExtendError> {
    if let Some(top) = here.fencing_token().max(there.fencing_token()) {
        here.raise_token(top).await?;
        there.raise_token(top).await?;
    }
    let guard = here.and(there);
    match guard.state() {
        LockState::Lost(reason) => Err(ExtendError::Lost(reason)),
        _ => Ok(guard),
    }
}
