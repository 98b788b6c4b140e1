//! Locks one name in two groups of nodes while the groups are being changed. The caller gets the
//! lock in both groups or in neither.
//!
//! Such a lock is never handed over, because its fencing token may have been raised beyond the
//! range that was reserved for handoffs.

use futures::future::{BoxFuture, pending};

use super::Lock;
use super::failure::Rivals;
use super::request::Siblings;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::engine::acquire::Position;
use crate::engine::acquire::start_over::until_all_held;
use crate::engine::hold::error::ExtendError;
use crate::engine::hold::lease::LockState;
use crate::env::Env;
use crate::id::{Instant, LockName};

impl Lock {
    /// Requires the lock to be held in a second group too. `self` is acquired before `second`.
    pub(crate) fn and_in(mut self, second: Self) -> Self {
        // A period is recorded in both groups, so one that keeps it is enough. A job can then move
        // away from nodes that do not.
        let loses_periods = self.period_loss().is_some() && second.period_loss().is_some();
        self.needs_lasting_record = loses_periods;
        self.second = Some(Box::new(Self { needs_lasting_record: false, ..second }));
        self
    }

    /// Waits until the lock is held in both groups. The first group's lock is renewed while waiting
    /// for the second. If it is lost meanwhile, both are acquired again.
    ///
    /// Cancel safe: guards are dropped with the future.
    pub(super) fn acquire_both<'a>(
        &'a self,
        second: &'a Self,
        started: Instant,
        deadline: Option<Instant>,
        siblings: Siblings<'a>,
    ) -> BoxFuture<'a, Result<LockGuard, AcquireError>> {
        Box::pin(async move {
            // Validate both locks before acquiring either, so that an invalid request does not
            // block other clients.
            let (client, name, _) = self.validate()?;
            second.validate()?;
            let is_limited = deadline.is_some() || self.max_retries.is_some();
            let name = &name;
            let env = &*client.driver.env;

            // The two groups always share one wait limit, so track their rivals even if the caller
            // does not.
            let own_rivals = Rivals::default();
            let rivals = siblings.rivals.unwrap_or(&own_rivals);
            let in_group = move |group| {
                let position = position_of_group(siblings.position, group);
                Siblings { position, rivals: Some(rivals), ..siblings }
            };

            let attempt = |attempts| async move {
                let here = self.acquire_here(started, deadline, in_group(0)).await?;
                let there = tokio::select! {
                    biased;
                    there = second.acquire_here(started, deadline, in_group(1)) => there?,
                    () = loss_before(deadline, &here, env) => return Ok(None),
                };
                self.join_or_repeat([here, there], name, started, attempts, is_limited).await
            };

            until_all_held(attempt).await.map_err(|error| rivals.explain(error))
        })
    }

    /// Combines the guards of both groups. `None` if both must be acquired again.
    async fn join_or_repeat(
        &self,
        [here, there]: [LockGuard; 2],
        name: &LockName,
        started: Instant,
        attempts: u32,
        is_limited: bool,
    ) -> Result<Option<LockGuard>, AcquireError> {
        match join(here, there).await {
            Ok(guard) => Ok(Some(guard)),
            Err(ExtendError::Failed { nodes, .. }) if is_limited => {
                let waited = self.since(started);
                Err(AcquireError::unavailable(name.clone(), waited, attempts, nodes))
            }
            // Start over if a lock was lost, or if the extension failed and the call has no limit.
            Err(_) => Ok(None),
        }
    }

    /// Makes one attempt in each group. Returns `None` unless the lock is available in both.
    pub(super) fn try_both<'a>(
        &'a self,
        second: &'a Self,
        started: Instant,
    ) -> BoxFuture<'a, Result<Option<LockGuard>, AcquireError>> {
        Box::pin(async move {
            let (_, name, _) = self.validate()?;
            second.validate()?;

            let Some(here) = self.try_here(started, Position { earlier: 0, later: 1 }).await? else {
                return Ok(None);
            };
            let Some(there) = second.try_here(second.now()?, Position { earlier: 1, later: 0 }).await? else {
                return Ok(None);
            };

            // A single try is a call with a limit.
            self.join_or_repeat([here, there], &name, started, 1, true).await
        })
    }
}

/// The position of a lock's first (0) or second (1) group among all the acquisitions of the call.
fn position_of_group(lock: Position, group: usize) -> Position {
    Position { earlier: lock.earlier + group, later: lock.later + 1 - group }
}

/// Completes if the guard is lost before the deadline. A later loss is ignored, because starting
/// over would then only delay the error.
async fn loss_before(deadline: Option<Instant>, guard: &LockGuard, env: &dyn Env) {
    guard.lost().await;
    if deadline.is_some_and(|deadline| env.now() >= deadline) {
        pending::<()>().await;
    }
}

/// Combines the guards of two groups into one. Both get the higher of their fencing tokens, which
/// is stored on a quorum of each group. Fails unless both locks are still valid.
///
/// This token is greater than that of every earlier holder in either group, because each earlier
/// token is stored in at least one of the groups. It is smaller than that of every later holder,
/// because both groups' counters continue from it. Extensions send it to the nodes like any other
/// token.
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
