//! Issues the work tokens of a hold. The lease's mutex resolves races between taking a token and
//! dropping the guard.

use std::sync::{Arc, Weak};

use super::{Hold, Lease};
use crate::engine::hold::work::Work;
use crate::id::Instant;

#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// Shared by the work tokens of the current hold. The lease is not handed off while any of them
    /// exists.
    work: Weak<Work>,
    /// The number of holds whose guard has ended.
    ended_guards: usize,
    /// Set when a guard ends while work tokens still exist. Contains the number of that hold, and
    /// the time when its guard ended.
    left_to_tokens: Option<(usize, Instant)>,
}

impl Tokens {
    fn exist(&self) -> bool {
        self.work.strong_count() > 0
    }

    /// The time at which the guard of `hold` ended. Returns `None` unless work tokens outlived that
    /// guard.
    fn left_at(&self, hold: usize) -> Option<Instant> {
        let (number, at) = self.left_to_tokens?;
        (number == hold).then_some(at)
    }
}

impl Lease {
    /// Whether the current hold has any work tokens.
    pub(crate) fn has_work(&self) -> bool {
        self.inner().tokens.exist()
    }

    /// Completes when `condition` holds. It is checked now, and after every change.
    pub(super) async fn until_true(&self, condition: impl Fn() -> bool) {
        loop {
            // Subscribe before checking, so that a change in between is not missed.
            let changed = self.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }
}

impl Hold {
    /// Returns a work token, unless the hold has ended or its release is about to begin.
    pub(crate) fn begin_work(&self) -> Option<Arc<Work>> {
        if self.lease.is_forked() {
            return None;
        }

        let mut inner = self.lease.inner();
        if inner.machine.end_of(self.number, self.lease.now()).is_some() {
            return None;
        }
        if let Some(work) = inner.tokens.work.upgrade() {
            return Some(work);
        }
        if self.number < inner.tokens.ended_guards {
            return None;
        }

        let work = Arc::new(Work::new(self.clone()));
        inner.tokens.work = Arc::downgrade(&work);
        Some(work)
    }

    /// Records that the guard has ended, and returns any work that is still running. If there is
    /// none, new work tokens are refused from now on.
    pub(crate) fn end_guard(&self) -> Option<Arc<Work>> {
        let mut inner = self.lease.inner();
        inner.tokens.ended_guards = self.number + 1;
        let work = inner.tokens.work.upgrade()?;

        // Keep the time of the first call, because a leadership calls this more than once.
        if inner.tokens.left_at(self.number).is_none() {
            inner.tokens.left_to_tokens = Some((self.number, self.lease.now()));
        }
        drop(inner);

        self.lease.changed.notify_waiters();
        Some(work)
    }

    pub(super) fn has_guard_ended(&self) -> bool {
        self.number < self.lease.inner().tokens.ended_guards
    }

    /// Whether the guard ended while a work token still existed.
    pub(crate) fn is_left_to_tokens(&self) -> bool {
        self.lease.inner().tokens.left_at(self.number).is_some()
    }

    /// Completes when the guard ends while a work token still exists.
    pub(crate) async fn left_to_tokens(&self) {
        self.lease.until_true(|| self.is_left_to_tokens()).await;
    }

    /// One TTL after the guard ended, when any remaining work tokens count as overdue. `None`
    /// unless the guard ended while work tokens existed.
    pub(crate) fn tokens_overdue_at(&self) -> Option<Instant> {
        let left_at = self.lease.inner().tokens.left_at(self.number)?;
        Some(left_at.saturating_add(self.ttl.get()))
    }

    /// Whether this hold has any work tokens.
    pub(crate) fn has_work(&self) -> bool {
        let inner = self.lease.inner();
        self.number == inner.machine.hold() && inner.tokens.exist()
    }

    /// Completes when all work tokens of this hold have been dropped.
    pub(crate) async fn work_ended(&self) {
        self.lease.until_true(|| !self.has_work()).await;
    }
}
