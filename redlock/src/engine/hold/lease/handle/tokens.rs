//! Issues the work tokens of a hold, and ends its guard. The lease's mutex resolves races between
//! the two.

use std::sync::{Arc, Weak};

use super::HoldHandle;
use crate::engine::hold::work::Work;
use crate::id::Instant;
use crate::protocol::safety::lease::{Disposal, Event, GuardEnd, Outcome};

#[derive(Debug, Default)]
pub(in crate::engine::hold::lease) struct Tokens {
    /// Shared by the work tokens of the current hold. The lease is not handed off while any of them
    /// exists.
    work: Weak<Work>,
    /// The number of holds whose guard has ended.
    ended_guards: usize,
}

impl HoldHandle {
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

    /// Returns the work that is still running when the guard ends. If there is none, new work
    /// tokens are refused from now on. The result counts as a token.
    pub(crate) fn close_tokens(&self) -> Option<Arc<Work>> {
        let mut inner = self.lease.inner();

        // After a handoff, the tokens are those of the next holder.
        if self.number != inner.machine.hold() {
            return None;
        }

        inner.tokens.ended_guards = self.number + 1;
        inner.tokens.work.upgrade()
    }

    /// Lets the machine decide what becomes of the lease. Call
    /// [`close_tokens`](Self::close_tokens) first, and keep its result during this call.
    pub(crate) fn end_guard(&self, end: GuardEnd) -> Disposal {
        let lease = &self.lease;
        let end = GuardEnd { hold: self.number, ..end };
        let Outcome::Disposed(disposal) = lease.handle(Event::EndGuard(end)) else {
            return Disposal::Release;
        };

        if matches!(disposal, Disposal::KeepForWork | Disposal::ReleaseAt(_)) {
            lease.notify_watchers();
        }

        // Store the reason for a delay now, because waiters would take the lock for one with a live
        // holder.
        if matches!(disposal, Disposal::ReleaseAt(_))
            && lease.inspect(|machine, _| machine.waits_for_dropped_step())
        {
            lease.renew_now();
        }
        disposal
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
        self.number == inner.machine.hold() && inner.tokens.work.strong_count() > 0
    }

    /// Completes when all work tokens of this hold have been dropped.
    pub(crate) async fn work_ended(&self) {
        self.lease.until_true(|| !self.has_work()).await;
    }
}
