//! The local queue of readers. They send rounds side by side while they are granted. After a refusal only the first one
//! does, and nobody while this process alone fills the name.

use std::sync::Arc;

use super::{LocalQueue, LocalQueues, LockKind, Place, QueueKind, Rule};
use crate::id::{Instant, LockName};
use crate::protocol::ReaderWindow;

impl LocalQueue {
    /// Changes the window, which decides how many readers may send. The first is notified if its pause has changed.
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
        // The slot counts as a user of the queue, so the number of holders outlasts the last waiter.
        let queue = state.open(name, QueueKind::Waiters(LockKind::Shared));

        // The reader leaves in the same change, so that it takes no place in the new window.
        super::change(state, queue, |queue| {
            queue.change_window(ReaderWindow::on_grant);
            let place = place.as_ref()?;
            queue.order.leave(place.id)
        });
        ReaderSlot { local_queues: Arc::clone(self), queue }
    }
}

impl Place<'_> {
    /// The time before which no reader starts a round, because the nodes have reported that the name is full.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.with_queue(|queue| match &queue.rule {
            Rule::Readers(window) => window.paused_until(),
            _ => None,
        })
    }

    /// Records a failed round. Returns whether this reader is the first, which waits on the nodes for all.
    pub(crate) fn reader_failed(&self, record: impl FnOnce(&mut ReaderWindow)) -> bool {
        self.change(|queue| {
            queue.change_window(record);
            // The width is 0 while this process alone fills the name. Even the first reader then waits here.
            queue.order.is_first(self.id) && queue.rule.width() > 0
        })
    }
}

/// One entry that this process has on the nodes. Dropping it lets the next reader go on.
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
