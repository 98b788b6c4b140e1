//! The validated input of an acquisition.

use crate::engine::hold::lease::HoldOptions;
use crate::engine::hold::lock_key::{LockKey, LockKind};
use crate::id::{Instant, LockName};
use crate::protocol::{Attempts, Budget, CallerKind};
use crate::telemetry::Purpose;

/// The position of a lock among all the locks that one call acquires.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Position {
    /// The number of locks that the call already holds.
    pub(crate) earlier: usize,
    /// The number of locks that the call acquires after this one.
    pub(crate) later: usize,
}

/// The lock that a caller wants, and the limits of its wait.
pub(crate) struct Request {
    pub(crate) key: LockKey,
    /// The name of each permit on the nodes. Empty for a plain lock.
    pub(crate) permits: Vec<LockName>,
    pub(crate) options: HoldOptions,
    pub(crate) started: Instant,
    /// The time by which the wait queue orders the caller. It precedes `started` if a call for
    /// several locks has had to start over.
    pub(crate) arrived: Instant,
    /// The end of the wait limit.
    pub(crate) deadline: Option<Instant>,
    pub(crate) position: Position,
    pub(crate) attempts: Attempts,
    /// The rank in the wait queue of the nodes: the highest goes first. 0 if they have no queue.
    pub(crate) priority: u64,
    pub(crate) purpose: Purpose,
}

impl Request {
    /// The time that the call has for this lock and the later ones. `None` without a wait limit.
    pub(super) fn budget(&self) -> Option<Budget> {
        let deadline = self.deadline?;
        let locks = u32::try_from(self.position.later + 1).unwrap_or(u32::MAX);
        Some(Budget { started: self.started, deadline, locks })
    }

    pub(super) fn caller(&self) -> CallerKind {
        CallerKind::of(self.attempts, self.key.kind == LockKind::Shared, self.priority)
    }

    /// The name of the wait queue on the nodes. Semaphores with different numbers of permits have
    /// different queues, so that a waiter that can only use 2 slots cannot block one that could use
    /// any of 8.
    pub(super) fn queue_name(&self) -> &LockName {
        self.permits.last().unwrap_or(&self.key.name)
    }

    /// The name of each slot on the nodes. A plain lock has one slot.
    pub(super) fn names(&self) -> &[LockName] {
        match self.key.kind {
            LockKind::Exclusive | LockKind::Shared => std::slice::from_ref(&self.key.name),
            LockKind::Semaphore { .. } => &self.permits,
        }
    }
}
