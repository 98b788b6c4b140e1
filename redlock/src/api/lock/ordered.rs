//! Passes the locks of one call to the engine's pipeline, each with its limits.

use std::sync::OnceLock;
use std::time::Duration;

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
    locks: &'a [&'a Lock],
    /// The start and deadline of a wait that all locks share. If `None`, each lock has its own wait
    /// limit.
    wait: Option<(Instant, Option<Instant>)>,
    /// The rivals that the call met during the shared wait.
    rivals: Rivals,
    /// Whether each lock is requested only after the previous one has been granted.
    is_sequential: bool,
    /// The start of the call, once it has had to start over.
    arrived: OnceLock<Instant>,
}

impl<'a> Ordered<'a> {
    pub(super) fn new(locks: &'a [&'a Lock], wait: Option<(Instant, Option<Instant>)>) -> Self {
        // Acquire one lock at a time if any of them has a limited number of attempts. A round that
        // starts early may be cancelled, which would cost an extra attempt. Also, two callers with
        // one attempt each could both take some of the locks, so that both fail.
        let is_sequential = locks.iter().any(|lock| limits_attempts(lock));

        Self { locks, wait, rivals: Rivals::default(), is_sequential, arrived: OnceLock::new() }
    }

    /// Keeps the arrival time of the call in the wait queues when it starts over.
    pub(super) fn keep_arrival(&self, arrived: Instant) {
        self.arrived.get_or_init(|| arrived);
    }

    /// The start and deadline of the wait for a lock whose acquisition begins now.
    fn wait_of(&self, lock: &Lock, now: Instant) -> (Instant, Option<Instant>) {
        self.wait.unwrap_or((now, lock.wait_deadline(now)))
    }

    /// The position of a lock in the call, which flow control uses to divide the wait limit. The
    /// later locks count as a single one if they can be acquired concurrently.
    fn position(&self, index: usize) -> Position {
        let later = self.locks.len() - index - 1;
        if later > 1 && !self.is_sequential && has_capacity(self.locks[index]) {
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
        if self.is_sequential {
            return false;
        }

        // A repeated name may be the same lock, reached through other addresses. Checking that
        // needs the earlier guard, so wait for it.
        let lock = self.locks[index];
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
            let arrived = self.arrived.get().copied();
            let siblings =
                Siblings { position: self.position(index), signal: Some(&signal), rivals, arrived };
            lock.acquire_until(started, deadline, siblings).await.map_err(|error| self.rivals.explain(error))
        })
    }

    fn must_repeat(&self, error: &AcquireError) -> bool {
        // A round takes longer when it overlaps with many others. If that made a lock miss its own
        // wait limit, try it again.
        self.wait.is_none() && ran_out_of_time(error)
    }
}

/// Whether the lock has a fixed number of attempts. A wait limit of zero means one.
fn limits_attempts(lock: &Lock) -> bool {
    lock.max_retries.is_some() || lock.wait_limit == Some(Duration::ZERO)
}

/// Whether flow control would let a round start immediately. It would not if other callers are
/// already waiting for capacity.
fn has_capacity(lock: &Lock) -> bool {
    lock.clients().all(|client| client.driver.dispatcher.is_open())
}
