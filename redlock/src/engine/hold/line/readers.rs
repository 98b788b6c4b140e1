//! The lane of readers. They ask the nodes side by side while they are granted. After a refusal only the first one
//! does, and nobody while this process alone fills the name.

use std::sync::Arc;

use super::{Lane, LaneKind, Lines, LockKind, Place, Rule};
use crate::id::{Instant, LockName};
use crate::protocol::ReaderWindow;

impl Lane {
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
    /// Counts a reader that the nodes have granted, and takes it out of the lane.
    pub(crate) fn reader_granted(self: &Arc<Self>, name: &LockName, place: Option<Place<'_>>) -> ReaderSlot {
        let mut state = self.state();
        let lane = state.open(name, LaneKind::Waiters(LockKind::Shared));
        super::change(state, lane, |lane| {
            lane.change_window(ReaderWindow::on_grant);
            place.as_ref().map(|place| lane.order.leave(place.id))
        });
        ReaderSlot { lines: Arc::clone(self), lane }
    }
}

impl Place<'_> {
    /// The time before which no reader asks, because the nodes have reported that the name is full.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        self.with_lane(
            |lane| if let Rule::Readers(window) = &lane.rule { window.paused_until() } else { None },
        )
    }

    /// Records a failed round. Returns whether this reader is the first, which waits on the nodes for all.
    pub(crate) fn reader_failed(&self, record: impl FnOnce(&mut ReaderWindow)) -> bool {
        self.change(|lane| {
            lane.change_window(record);
            lane.order.is_first(self.id) && lane.rule.width() > 0
        })
    }
}

/// One entry that this process has on the nodes. Dropping it lets the next reader ask.
#[derive(Debug)]
pub(crate) struct ReaderSlot {
    lines: Arc<Lines>,
    lane: usize,
}

impl Drop for ReaderSlot {
    fn drop(&mut self) {
        super::change(self.lines.state(), self.lane, |lane| {
            lane.users -= 1;
            lane.change_window(ReaderWindow::on_end);
        });
    }
}
