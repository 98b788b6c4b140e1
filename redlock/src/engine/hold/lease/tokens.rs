//! Issues the work tokens of a hold. The lease's mutex decides each race between a new token and the end of the guard.

use std::sync::{Arc, Weak};

use super::{Hold, Lease};
use crate::engine::hold::work::Work;

#[derive(Debug, Default)]
pub(super) struct Tokens {
    /// The work of the current hold. No handoff happens while it lives.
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
    /// Whether a token of the current hold lives.
    pub(crate) fn has_work(&self) -> bool {
        self.inner().tokens.exist()
    }
}

impl Hold {
    /// Returns a token, unless the hold has ended or its release is about to begin.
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

    /// Records that the guard ends, and returns the work that outlasts it. Without such work, no more can begin.
    pub(crate) fn end_guard(&self) -> Option<Arc<Work>> {
        let mut inner = self.lease.inner();
        inner.tokens.ended_guards = self.number + 1;
        inner.tokens.work.upgrade()
    }

    /// Whether a token of this hold lives.
    pub(crate) fn has_work(&self) -> bool {
        let inner = self.lease.inner();
        self.number == inner.machine.hold() && inner.tokens.exist()
    }

    /// Completes when no token of this hold lives.
    pub(crate) async fn work_ended(&self) {
        loop {
            // Subscribe before checking, so that a drop in between is not missed.
            let changed = self.lease.changed.notified();
            if !self.has_work() {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn notify_work_ended(&self) {
        self.lease.changed.notify_waiters();
    }
}
