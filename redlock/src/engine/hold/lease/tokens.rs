//! Issues the work tokens of a hold. The lease's mutex resolves races between taking a token and
//! dropping the guard.

use std::sync::{Arc, Weak};

use super::{Hold, Lease};
use crate::engine::hold::work::Work;
use crate::id::Instant;
use crate::protocol::safety::lease::Event;
use crate::protocol::safety::stop::Report;

#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// Shared by the work tokens of the current hold. The lease is not handed off while any of them
    /// exists.
    work: Weak<Work>,
    /// The number of holds whose guard has ended.
    ended_guards: usize,
}

impl Tokens {
    fn exist(&self) -> bool {
        self.work.strong_count() > 0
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
    /// Returns a work token, unless the hold has ended, its release is about to begin, or its
    /// leader has stalled or outlasted its grace.
    pub(crate) fn begin_work(&self) -> Option<Arc<Work>> {
        if self.lease.is_forked() {
            return None;
        }

        let mut inner = self.lease.inner();
        if !inner.machine.admits_work(self.number, self.lease.now()) {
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
        drop(inner);

        // The lease cannot be handed off meanwhile, because `work` counts as a token.
        self.lease.handle(Event::EndWork { has_failed: false });
        self.report(Report::LeftToTokens);
        Some(work)
    }

    pub(super) fn has_guard_ended(&self) -> bool {
        self.number < self.lease.inner().tokens.ended_guards
    }

    /// The time from which any remaining work tokens count as overdue. `None` unless the guard
    /// ended while work tokens existed.
    pub(crate) fn tokens_overdue_at(&self) -> Option<Instant> {
        self.work(|work, _| work.tokens_overdue_at(self.ttl))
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
