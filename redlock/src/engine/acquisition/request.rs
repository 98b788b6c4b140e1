//! The validated input of an acquisition.

use crate::engine::lease::HoldOptions;
use crate::engine::queue::{LockKind, QueueKey};
use crate::id::{Instant, LockName};

pub(crate) struct Request {
    pub(crate) key: QueueKey,
    /// The name of each permit on the nodes. Empty for a plain lock.
    pub(crate) permits: Vec<LockName>,
    pub(crate) options: HoldOptions,
    pub(crate) started: Instant,
    /// The end of the wait limit.
    pub(crate) deadline: Option<Instant>,
    pub(crate) max_retries: Option<u32>,
}

impl Request {
    /// The name of the wait queue on the nodes. Semaphores with different numbers of permits have different
    /// queues, so that a narrow one blocks no wider one.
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
