//! The local queue of readers. They ask the nodes side by side while they are granted. After a refusal only the first one
//! does, and nobody while this process alone fills the name.

use std::sync::Arc;

use super::{Lines, LocalQueue, LockKind, Place, QueueKind, Rule};
use crate::id::{Instant, LockName};
use crate::protocol::ReaderWindow;

impl LocalQueue {
    fn change_window(&mut self, change: impl FnOnce(&mut ReaderWindow)) {
        let Rule::Readers(window) = &mut self.rule else { return };
        let pause = window.paused_until();
        change(window);
        if window.paused_until() != pause {
            self.mark_changed();
        }
    }
}

impl Lines {
    /// Counts a reader that the nodes have granted, and takes it out of the queue.
    pub(crate) fn reader_granted(self: &Arc<Self>, name: &LockName, place: Option<Place<'_>>) -> ReaderSlot {
        let mut state = self.state();
        let queue = state.open(name, QueueKind::Waiters(LockKind::Shared));
        super::change(state, queue, |queue| {
            queue.change_window(ReaderWindow::on_grant);
            place.as_ref().map(|place| queue.order.leave(place.id))
        });
        ReaderSlot { lines: Arc::clone(self), queue }
    }
}

impl Place<'_> {
    /// The time before which no reader asks, because the nodes have reported that the name is full.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.with_queue(
            |queue| if let Rule::Readers(window) = &queue.rule { window.paused_until() } else { None },
        )
    }

    /// Records a failed round. Returns whether this reader is the first, which waits on the nodes for all.
    pub(crate) fn reader_failed(&self, record: impl FnOnce(&mut ReaderWindow)) -> bool {
        self.change(|queue| {
            queue.change_window(record);
            queue.order.is_first(self.id) && queue.rule.width() > 0
        })
    }
}

/// One entry that this process has on the nodes. Dropping it lets the next reader ask.
#[derive(Debug)]
pub(crate) struct ReaderSlot {
    lines: Arc<Lines>,
    queue: usize,
}

impl Drop for ReaderSlot {
    fn drop(&mut self) {
        super::change(self.lines.state(), self.queue, |queue| {
            queue.users -= 1;
            queue.change_window(ReaderWindow::on_end);
        });
    }
}
