//! Remembers which tasks are in a step of a guard, so that a shutdown lets them finish it. A step
//! under `run` needs no entry, because its `run` is known while that polls it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;
use std::sync::{Mutex, OnceLock, Weak};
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

/// What a task may begin during a shutdown because one of its steps is open.
///
/// A task's other jobs look like parts of that step. So a step that depends on another one admits
/// less than that one does, or overlapping jobs would keep each other going.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admits {
    /// Acquisitions, and steps on any other lock.
    Everything,
    /// Acquisitions, and steps on the locks that were taken during the shutdown.
    NewLocks,
    /// Steps on those new locks that were held at this time, but had not had a step yet.
    LocksUnusedAt(Instant),
}

impl Admits {
    pub(crate) fn acquisitions(self) -> bool {
        matches!(self, Self::Everything | Self::NewLocks)
    }

    /// `unused` is set for a new lock, to the time from its acquisition until its first step.
    pub(crate) fn step(self, unused: Option<&Range<Instant>>) -> bool {
        match self {
            Self::Everything => true,
            Self::NewLocks => unused.is_some(),
            Self::LocksUnusedAt(time) => unused.is_some_and(|unused| unused.contains(&time)),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OpenStep {
    /// The address of its lease, which tells the caller's locks apart.
    pub(crate) lease: usize,
    pub(crate) stated_end: Instant,
    pub(crate) admits: Admits,
}

#[derive(Debug, Default)]
pub(crate) struct OpenSteps {
    by_caller: Mutex<HashMap<Caller, SmallVec<OpenStep, 2>, RandomState>>,
    /// Set by a shutdown, to the steps of all clients that shut down together.
    group: OnceLock<Vec<Weak<Self>>>,
}

impl OpenSteps {
    pub(crate) fn add(&self, caller: Caller, step: OpenStep) {
        lock(&self.by_caller).entry(caller).or_default().push(step);
    }

    pub(crate) fn remove(&self, caller: Caller, step: OpenStep) {
        let mut callers = lock(&self.by_caller);
        let Entry::Occupied(mut steps) = callers.entry(caller) else { return };
        let Some(index) = steps.get().iter().position(|&open| open == step) else { return };

        steps.get_mut().swap_remove(index);
        if steps.get().is_empty() {
            steps.remove();
        }
    }

    pub(crate) fn begin_shutdown(&self, group: impl Iterator<Item = Weak<Self>>) {
        self.group.get_or_init(|| group.collect());
    }

    pub(crate) fn is_shut_down(&self) -> bool {
        self.group.get().is_some()
    }

    /// The latest stated end of those steps of the current caller that `count`, in the whole group.
    /// `None` before a shutdown.
    pub(crate) fn end_in_shutdown(&self, counts: impl Fn(&OpenStep) -> bool) -> Option<Instant> {
        let group = self.group.get()?;
        let caller = Caller::current();

        let end_in = |client: &Self| {
            let callers = lock(&client.by_caller);
            callers.get(&caller)?.iter().filter(|step| counts(step)).map(|step| step.stated_end).max()
        };
        group.iter().filter_map(|client| end_in(&*client.upgrade()?)).max()
    }
}
