//! Shares refusals among the callers that skip the local queue: `try_acquire`, and those with a limit of retries.
//!
//! A few of them ask for a name at a time, and one after a refusal. The others take the next refusal as their own,
//! if its round was sent after they arrived. So no result is older than its call. A grant is never shared.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use foldhash::fast::RandomState;
use tokio::sync::oneshot;

use crate::engine::lease::RoundError;
use crate::engine::line::{Line, Wakeups};
use crate::env::lock;
use crate::id::LockName;
use crate::node::{LockMode, ReaderEntry};

/// The writers that ask for one name at a time before any is refused. More would only split the votes.
const WRITERS: usize = 4;

type Key = (LockName, LockMode);

#[derive(Debug, Default)]
pub(crate) struct Coalescer {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// A key is present while it has a caller.
    groups: HashMap<Key, Group, RandomState>,
    next_id: u64,
    /// The number of callers that sleep between two attempts. A key is present while it has one.
    sleepers: HashMap<Key, usize, RandomState>,
}

#[derive(Debug)]
struct Group {
    line: Line<Arc<RoundError>>,
    /// The number of callers that ask at a time.
    width: usize,
}

fn max_width(mode: LockMode) -> usize {
    match mode {
        LockMode::Exclusive => WRITERS,
        LockMode::Shared => ReaderEntry::MAX_PER_NAME,
    }
}

impl Coalescer {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Adds a caller for one round. One that must wait gets a channel, which has a refusal or closes at its turn.
    pub(crate) fn join(
        &self,
        name: &LockName,
        mode: LockMode,
    ) -> (Member<'_>, Option<oneshot::Receiver<Arc<RoundError>>>) {
        let key = (name.clone(), mode);
        let mut state = self.state();
        let id = state.next_id;
        state.next_id += 1;
        let new = || Group { line: Line::default(), width: max_width(mode) };
        let Group { line, width } = state.groups.entry(key.clone()).or_insert_with(new);
        let turn = if line.join(id, *width) { None } else { line.subscribe(id, &mut Wakeups::new()) };
        (Member { coalescer: self, key, id, sent_before: id }, turn)
    }

    /// Counts a caller while it sleeps between two attempts. Also returns the number of the others.
    pub(crate) fn sleep(&self, name: &LockName, mode: LockMode) -> (Sleeper<'_>, usize) {
        let key = (name.clone(), mode);
        let mut state = self.state();
        let count = state.sleepers.entry(key.clone()).or_default();
        *count += 1;
        (Sleeper { coalescer: self, key }, *count - 1)
    }
}

/// Drop guard: ends the count of a sleeping caller.
#[derive(Debug)]
pub(crate) struct Sleeper<'a> {
    coalescer: &'a Coalescer,
    key: Key,
}

impl Drop for Sleeper<'_> {
    fn drop(&mut self) {
        let mut state = self.coalescer.state();
        match state.sleepers.get_mut(&self.key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(state.sleepers.remove(&self.key)),
        }
    }
}

/// A caller's place for one round. Dropping it lets the next one ask.
#[derive(Debug)]
pub(crate) struct Member<'a> {
    coalescer: &'a Coalescer,
    key: Key,
    id: u64,
    /// The id of the first caller that arrived after the round was sent.
    sent_before: u64,
}

impl Member<'_> {
    /// Call this before the round is sent.
    pub(crate) fn begin_round(&mut self) {
        self.sent_before = self.coalescer.state().next_id;
    }

    pub(crate) fn granted(self) {
        self.change(|group, _| group.width = max_width(self.key.1).min(group.width + 1));
    }

    /// Passes the refusal to all that were waiting when the round was sent.
    pub(crate) fn refused(self, failure: &RoundError) {
        let waiters = self.change(|group, _| {
            group.width = 1;
            group.line.take_before(self.sent_before)
        });
        drop(self);
        if let Some(waiters) = waiters.filter(|waiters| !waiters.is_empty()) {
            let failure = Arc::new(failure.clone());
            // The send fails if the caller has gone.
            waiters.into_iter().for_each(|waiter| drop(waiter.send(Arc::clone(&failure))));
        }
    }

    /// Stops waiting for the callers that ask now. Their futures may never be polled again.
    pub(crate) fn pass_active(&self) {
        self.change(|group, _| group.line.evict_active());
    }

    /// Changes the group, and then wakes the callers that may ask.
    fn change<T>(&self, change: impl FnOnce(&mut Group, &mut Wakeups<Arc<RoundError>>) -> T) -> Option<T> {
        let mut wakeups = Wakeups::new();
        let mut state = self.coalescer.state();
        let group = state.groups.get_mut(&self.key)?;
        let result = change(group, &mut wakeups);
        group.line.resize(group.width, &mut wakeups);
        if group.line.len() == 0 {
            state.groups.remove(&self.key);
        }
        drop(state);
        drop(wakeups);
        Some(result)
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        self.change(|group, wakeups| group.line.leave(self.id, wakeups));
    }
}
