//! The local queue of readers. They send rounds concurrently as long as those succeed. After a
//! refusal, only the first reader sends. If this process already has as many readers as the lock
//! allows, none of the waiting ones sends.

use std::sync::Arc;

use super::{LocalQueue, LocalQueues, LockKind, Place, QueueKind, Rule};
use crate::id::{Instant, LockName};
use crate::protocol::ReaderWindow;

impl LocalQueue {
    /// Changes the window, which decides how many readers may send. The first reader is notified if
    /// its pause has changed.
    fn change_window(&mut self, change: impl FnOnce(&mut ReaderWindow)) {
        let Rule::Readers(window) = &mut self.rule else { return };
        let pause = window.paused_until();
        change(window);
        if window.paused_until() != pause {
            self.mark_changed();
        }
    }
}

impl LocalQueues {
    /// Counts a reader that the nodes have granted, and takes it out of the queue.
    pub(crate) fn reader_granted(self: &Arc<Self>, name: &LockName, place: Option<Place<'_>>) -> ReaderSlot {
        let mut state = self.state();
        // The slot keeps the queue alive, so that the count of holders survives after the last
        // waiter leaves.
        let queue = state.open(name, QueueKind::Waiters(LockKind::Shared));

        // Remove the reader in the same step, so that it does not occupy a place in the updated
        // window.
        super::change(state, queue, |queue| {
            queue.change_window(ReaderWindow::on_grant);
            let place = place.as_ref()?;
            queue.order.leave(place.id)
        });
        ReaderSlot { local_queues: Arc::clone(self), queue }
    }
}

impl Place<'_> {
    /// The time until which readers must not start rounds, because the lock has reached its reader
    /// limit.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.with_queue(|queue| match &queue.rule {
            Rule::Readers(window) => window.paused_until(),
            _ => None,
        })
    }

    /// Records a failed round. Returns whether this reader is the first, which waits on the nodes
    /// on behalf of the others.
    pub(crate) fn reader_failed(&self, record: impl FnOnce(&mut ReaderWindow)) -> bool {
        self.change(|queue| {
            queue.change_window(record);
            // The width is 0 if this process already has as many readers as the lock allows. Even
            // the first reader must then wait in the local queue.
            queue.order.is_first(self.id) && queue.rule.width() > 0
        })
    }
}

/// Represents one reader entry that this process holds on the nodes. Dropping it lets the next
/// reader go on.
#[derive(Debug)]
pub(crate) struct ReaderSlot {
    local_queues: Arc<LocalQueues>,
    queue: usize,
}

impl Drop for ReaderSlot {
    fn drop(&mut self) {
        super::change(self.local_queues.state(), self.queue, |queue| {
            queue.users -= 1;
            queue.change_window(ReaderWindow::on_end);
        });
    }
}
