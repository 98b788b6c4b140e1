//! Plays an executor that moves its task, so that only the waker of the latest poll works.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Wake, Waker};

/// The wakers of one call.
#[derive(Default)]
pub(super) struct FreshWakers {
    polls: Arc<AtomicU64>,
}

impl FreshWakers {
    /// Returns a waker for `task`, and switches all earlier ones off.
    pub(super) fn for_next_poll(&self, task: &Waker) -> Waker {
        let poll = self.polls.fetch_add(1, Ordering::Relaxed) + 1;
        Arc::new(WakerOfPoll { task: task.clone(), poll, polls: Arc::clone(&self.polls) }).into()
    }
}

struct WakerOfPoll {
    task: Waker,
    poll: u64,
    polls: Arc<AtomicU64>,
}

impl Wake for WakerOfPoll {
    fn wake(self: Arc<Self>) {
        if self.poll == self.polls.load(Ordering::Relaxed) {
            self.task.wake_by_ref();
        }
    }
}
