//! Remembers which tasks are in a step of a guard, so that a shutdown lets them take further locks.
//! A step under `run` needs no entry, because its `run` is known while that polls it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Mutex;
use std::thread::ThreadId;

use foldhash::fast::RandomState;
use smallvec::SmallVec;

use crate::env::lock;
use crate::id::Instant;

/// The tokio task that is running, or else the thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Caller {
    Task(tokio::task::Id),
    Thread(ThreadId),
}

impl Caller {
    pub(crate) fn current() -> Self {
        tokio::task::try_id().map_or_else(|| Self::Thread(std::thread::current().id()), Self::Task)
    }
}

/// The stated ends of each caller's steps.
#[derive(Debug, Default)]
pub(crate) struct OpenSteps(Mutex<HashMap<Caller, SmallVec<Instant, 2>, RandomState>>);

impl OpenSteps {
    pub(crate) fn add(&self, caller: Caller, stated_end: Instant) {
        lock(&self.0).entry(caller).or_default().push(stated_end);
    }

    pub(crate) fn remove(&self, caller: Caller, stated_end: Instant) {
        let mut callers = lock(&self.0);
        let Entry::Occupied(mut ends) = callers.entry(caller) else { return };
        let Some(index) = ends.get().iter().position(|&end| end == stated_end) else { return };

        ends.get_mut().swap_remove(index);
        if ends.get().is_empty() {
            ends.remove();
        }
    }

    /// The latest stated end of this caller's steps.
    pub(crate) fn end_for(&self, caller: Caller) -> Option<Instant> {
        lock(&self.0).get(&caller)?.iter().copied().max()
    }
}
