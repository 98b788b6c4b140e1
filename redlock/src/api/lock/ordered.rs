//! Passes the locks of one call to the engine's pipeline, each with its limits.

use futures::future::BoxFuture;

use super::Lock;
use super::duplicates::owners_of;
use super::failure::{Rivals, ran_out_of_time};
use super::request::Siblings;
use crate::api::error::AcquireError;
use crate::api::guard::LockGuard;
use crate::engine::acquire::Position;
use crate::engine::acquire::pipeline::{OrderedLocks, WaitSignal};
use crate::id::Instant;

pub(super) struct Ordered<'a> {
    pub(super) locks: &'a [&'a Lock],
    /// The start and the deadline of a wait for all locks. Without it, each has its own limit.
    pub(super) wait: Option<(Instant, Option<Instant>)>,
    /// The rivals that were met during that wait.
    pub(super) rivals: Rivals,
}

impl Ordered<'_> {
    /// The start and the deadline for a lock that begins now.
    fn wait_of(&self, lock: &Lock, now: Instant) -> (Instant, Option<Instant>) {
        self.wait.unwrap_or((now, lock.wait_limit.map(|limit| now.saturating_add(limit))))
    }

    /// Flow control divides the wait limit among the later locks. They count as one while they can overlap.
    fn position(&self, index: usize) -> Position {
        let later = self.locks.len() - index - 1;
        if later > 1 && has_capacity(self.locks[index]) {
            return Position { earlier: index, later: 1 };
        }

        Position { earlier: index, later }
    }
}

impl OrderedLocks for Ordered<'_> {
    type Guard = LockGuard;
    type Error = AcquireError;

    fn count(&self) -> usize {
        self.locks.len()
    }

    fn may_overlap(&self, index: usize) -> bool {
        let lock = self.locks[index];

        // An equal name may be the same lock under other addresses. Only the earlier guard can show that.
        let is_repeated = self.locks[..index].last().is_some_and(|previous| previous.name == lock.name);
        !is_repeated && has_capacity(lock)
    }

    fn acquire(
        &self,
        index: usize,
        held: &[LockGuard],
        signal: WaitSignal,
    ) -> BoxFuture<'_, Result<LockGuard, AcquireError>> {
        let lock = self.locks[index];
        let owners = lock.name.as_ref().map(|name| owners_of(name, held)).unwrap_or_default();

        Box::pin(async move {
            let (started, deadline) = self.wait_of(lock, lock.now()?);
            if !owners.is_empty() {
                lock.refuse_if_held_by(&owners).await?;
            }

            let rivals = self.wait.is_some().then_some(&self.rivals);
            let siblings = Siblings { position: self.position(index), signal: Some(&signal), rivals };
            lock.acquire_until(started, deadline, siblings).await.map_err(|error| self.rivals.explain(error))
        })
    }

    fn must_repeat(&self, index: usize, error: &AcquireError) -> bool {
        let lock = self.locks[index];
        let Ok(now) = lock.now() else { return false };
        let (started, deadline) = self.wait_of(lock, now);

        let has_zero_limit = deadline == Some(started);
        if !has_zero_limit && deadline.is_some_and(|deadline| now >= deadline) {
            return false;
        }

        // Two callers may have refused each other. The one with the earlier lock gets the later one now.
        let has_one_attempt = has_zero_limit || lock.max_retries == Some(0);
        if has_one_attempt && error.is_busy() {
            return true;
        }

        // A round takes longer among many others.
        ran_out_of_time(error)
    }
}

/// Whether flow control lets a round start at once. Other callers that wait for capacity go first.
fn has_capacity(lock: &Lock) -> bool {
    lock.cores().all(|core| core.driver.dispatcher.is_open())
}
