//! The local queue of readers. They ask the nodes side by side while they are granted. After a refusal only the
//! first one does, and nobody while this process alone fills the name.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard};

use foldhash::fast::RandomState;
use tokio::sync::oneshot;

use crate::engine::deadline::before;
use crate::engine::line::{Line, Wakeups};
use crate::env::{Env, lock};
use crate::id::{Instant, LockName};
use crate::node::ReaderEntry;
use crate::protocol::ReaderWindow;

#[derive(Debug, Default)]
pub(crate) struct Readers {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// A name is present while it has a waiter or a holder.
    names: HashMap<LockName, Name, RandomState>,
    next_id: u64,
}

#[derive(Debug)]
struct Name {
    line: Line<()>,
    window: ReaderWindow,
    /// Wakes the first reader from its pause.
    paused: Option<oneshot::Sender<()>>,
}

impl Readers {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Adds a reader at the end of the line.
    pub(crate) fn enter(&self, name: &LockName) -> ReaderTicket<'_> {
        let mut state = self.state();
        let id = state.next_id;
        state.next_id += 1;
        let Name { line, window, .. } = state.names.entry(name.clone()).or_insert_with(Name::new);
        line.join(id, window.width());
        ReaderTicket { readers: self, name: name.clone(), id }
    }

    /// Counts a reader that the nodes have granted, and takes it out of the line.
    pub(crate) fn granted(
        self: &Arc<Self>,
        name: &LockName,
        ticket: Option<&ReaderTicket<'_>>,
    ) -> ReaderSlot {
        self.change(name, |name, wakeups| {
            name.window.on_grant();
            ticket.into_iter().for_each(|ticket| name.line.leave(ticket.id, wakeups));
        });
        ReaderSlot { readers: Arc::clone(self), name: name.clone() }
    }

    /// Changes the state of a name, and then wakes the readers that may ask.
    fn change<T>(&self, name: &LockName, change: impl FnOnce(&mut Name, &mut Wakeups<()>) -> T) -> T {
        let mut wakeups = Wakeups::new();
        let mut state = self.state();
        let mut entry = match state.names.entry(name.clone()) {
            Entry::Occupied(entry) => entry,
            vacant => vacant.insert_entry(Name::new()),
        };
        let name = entry.get_mut();
        let pause = name.window.paused_until();
        let result = change(name, &mut wakeups);
        name.line.resize(name.window.width(), &mut wakeups);
        let is_unused = name.line.len() == 0 && !name.window.has_holders();
        if is_unused || name.window.paused_until() != pause {
            wakeups.extend(name.paused.take());
        }
        if is_unused {
            entry.remove();
        }
        drop(state);
        drop(wakeups);
        result
    }
}

impl Name {
    fn new() -> Self {
        Self { line: Line::default(), window: ReaderWindow::new(ReaderEntry::MAX_PER_NAME), paused: None }
    }
}

/// A reader's place in the line. Dropping it leaves the line.
#[derive(Debug)]
pub(crate) struct ReaderTicket<'a> {
    readers: &'a Readers,
    name: LockName,
    id: u64,
}

/// The reason why a reader must not ask yet.
pub(crate) enum ReaderWait {
    /// Earlier readers of this process are first, or its holders fill the name.
    Behind(oneshot::Receiver<()>),
    /// The nodes have reported that the name is full.
    Paused(oneshot::Receiver<()>, Instant),
}

impl ReaderWait {
    /// Completes when it is time to call [`ReaderTicket::must_wait`] again.
    pub(crate) async fn ended(self, env: &dyn Env) {
        match self {
            Self::Behind(woken) => before(env, None, woken).await,
            Self::Paused(woken, until) => before(env, Some(until), woken).await,
        };
    }
}

impl ReaderTicket<'_> {
    /// Returns `None` if this reader may ask the nodes now.
    pub(crate) fn must_wait(&self, env: &dyn Env) -> Option<ReaderWait> {
        self.readers.change(&self.name, |name, wakeups| {
            if let Some(woken) = name.line.subscribe(self.id, wakeups) {
                return Some(ReaderWait::Behind(woken));
            }
            let until = name.window.paused_until().filter(|&until| env.now() < until)?;
            let (sender, woken) = oneshot::channel();
            wakeups.extend(name.paused.replace(sender));
            Some(ReaderWait::Paused(woken, until))
        })
    }

    /// Records a failed round. Returns whether this reader is the first, which waits on the nodes for all.
    pub(crate) fn failed(&self, record: impl FnOnce(&mut ReaderWindow)) -> bool {
        self.readers.change(&self.name, |name, _| {
            record(&mut name.window);
            name.line.is_first(self.id) && name.window.width() > 0
        })
    }

    /// The number of readers in the line.
    pub(crate) fn waiting(&self) -> usize {
        self.readers.state().names.get(&self.name).map_or(0, |name| name.line.len())
    }
}

impl Drop for ReaderTicket<'_> {
    fn drop(&mut self) {
        self.readers.change(&self.name, |name, wakeups| name.line.leave(self.id, wakeups));
    }
}

/// One entry that this process has on the nodes. Dropping it lets the next reader ask.
#[derive(Debug)]
pub(crate) struct ReaderSlot {
    readers: Arc<Readers>,
    name: LockName,
}

impl Drop for ReaderSlot {
    fn drop(&mut self) {
        self.readers.change(&self.name, |name, _| name.window.on_end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_name_is_removed() {
        let (readers, name) = (Arc::new(Readers::default()), LockName::new("n").unwrap());
        let tickets: Vec<_> = (0..200).map(|_| readers.enter(&name)).collect();
        let slot = readers.granted(&name, tickets.first());
        drop(tickets);
        assert_eq!(readers.state().names.len(), 1);
        drop(slot);
        assert!(readers.state().names.is_empty());
    }
}
