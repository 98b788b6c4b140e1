//! The local queue. For each lock or semaphore, one waiter of this process at a time asks the nodes, or is
//! handed the lease by the previous holder.
//!
//! The others wait in FIFO order without network traffic. A release in this process wakes the waiter at the
//! head at once.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use foldhash::fast::RandomState;
use slab::Slab;
use smallvec::SmallVec;
use tokio::sync::{Notify, Semaphore};

use crate::engine::lease::Lease;
use crate::engine::lease_guard::LeaseGuard;
use crate::engine::wait_queue::QueueEntries;
use crate::env::{Env, lock};
use crate::id::{Instant, LockName};

/// Identifies a queue. A lease is handed over only within the queue that it was acquired for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueueKey {
    pub(crate) name: LockName,
    pub(crate) kind: LockKind,
}

/// The kind of lock that a caller asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LockKind {
    Exclusive,
    /// Readers have a queue of their own (`readers.rs`): a writer must not be handed a shared lease.
    Shared,
    Semaphore {
        permits: u32,
    },
}

impl LockKind {
    /// Whether waiters of the other kind compete with this one on the nodes.
    fn competes_with(self, other: Self) -> bool {
        std::mem::discriminant(&self) == std::mem::discriminant(&other)
    }
}

/// The waiters and the holders of this process.
#[derive(Debug, Default)]
pub(crate) struct LocalQueue {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// A line exists while it has a waiter.
    lines: Slab<Line>,
    /// The ids of the lines of each name.
    ids: HashMap<LockName, SmallVec<[(LockKind, usize); 1]>, RandomState>,
    /// Leases by their name on the nodes. A permit has the name of its slot.
    holders: HashMap<LockName, Arc<Lease>, RandomState>,
}

impl State {
    fn line(&mut self, key: &QueueKey) -> Option<&mut Line> {
        let &(_, id) = self.ids.get(&key.name)?.iter().find(|(kind, _)| *kind == key.kind)?;
        self.lines.get_mut(id)
    }

    /// Returns the id of a key's line, and creates the line if there is none.
    fn open_line(&mut self, key: &QueueKey) -> usize {
        let ids = self.ids.entry(key.name.clone()).or_default();
        if let Some(&(_, id)) = ids.iter().find(|(kind, _)| *kind == key.kind) {
            return id;
        }
        let id = self.lines.insert(Line::default());
        ids.push((key.kind, id));
        id
    }

    fn remove_line(&mut self, name: &LockName, id: usize) {
        self.lines.try_remove(id);
        if let Some((name, mut ids)) = self.ids.remove_entry(name).filter(|(_, ids)| ids.len() > 1) {
            ids.retain(|(_, other)| *other != id);
            self.ids.insert(name, ids);
        }
    }

    /// Removes the lease, unless another one has its place. Drop the result after the mutex is released.
    fn take_holder(&mut self, lease: &Arc<Lease>) -> Option<Arc<Lease>> {
        match self.holders.entry(lease.name.clone()) {
            Entry::Occupied(entry) if Arc::ptr_eq(entry.get(), lease) => Some(entry.remove()),
            _ => None,
        }
    }
}

/// The waiters for one key.
#[derive(Debug, Default)]
struct Line {
    /// How many waiters there are, including the one at the head.
    waiting: usize,
    /// The signals of the waiters. Created when the first one has to wait.
    signals: Option<Arc<Signals>>,
    /// The head must look at the queue again, but `signals` did not exist when this was noticed.
    must_look: bool,
    /// Leases that were handed over and not taken yet: only of a semaphore more than one. There are some only while
    /// somebody waits.
    #[allow(clippy::vec_box, reason = "they come and go in boxes")]
    offered: Vec<Box<LeaseGuard>>,
    /// Until then other processes may ask the nodes first.
    yield_until: Option<Instant>,
    /// The latest release by a holder from this line.
    released_at: Instant,
    /// The entries of the head in the wait queue of the nodes.
    entries: Weak<QueueEntries>,
}

#[derive(Debug)]
struct Signals {
    /// Has a permit while nobody is at the head.
    head: Semaphore,
    /// The head must look at the queue again.
    changed: Notify,
}

/// The state of the queue for the waiter at the head.
#[derive(Debug)]
pub(crate) enum QueueView {
    /// The lock, handed over by its previous holder.
    Offered(Box<LeaseGuard>),
    /// Somebody in this process holds each slot, or is releasing it.
    Held(Vec<Arc<Lease>>),
    /// Other processes get their turn until then.
    Yield(Instant),
    /// Nothing. The nodes must be asked.
    Free,
}

impl Line {
    fn signals(&mut self) -> &Arc<Signals> {
        self.signals
            .get_or_insert_with(|| Arc::new(Signals { head: Semaphore::new(0), changed: Notify::new() }))
    }

    /// Whether there are more waiters than offered leases.
    fn wants_lease(&self) -> bool {
        self.waiting > self.offered.len()
    }

    /// Marks the queue as changed. Returns the signals, which must be notified after the mutex is released.
    fn mark_changed(&mut self) -> Option<Arc<Signals>> {
        self.must_look = self.signals.is_none();
        self.signals.clone()
    }
}

impl LocalQueue {
    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Waits until this caller is at the head. Cancel safe: a dropped future leaves the queue.
    pub(crate) async fn enter(&self, key: &QueueKey) -> QueueTicket<'_> {
        let (id, signals) = {
            let mut state = self.state();
            let id = state.open_line(key);
            let line = &mut state.lines[id];
            line.waiting += 1;
            // The only waiter is at the head at once.
            (id, (line.waiting > 1).then(|| Arc::clone(line.signals())))
        };
        // Create the ticket before waiting, so that a dropped future leaves the queue.
        let mut turn = QueueTicket { queue: self, name: key.name.clone(), id, is_head: signals.is_none() };
        if let Some(signals) = signals {
            // The semaphore is fair, and is never closed.
            if let Ok(permit) = signals.head.acquire().await {
                permit.forget();
            }
            turn.is_head = true;
        }
        turn
    }

    /// Whether somebody in this process waits for this key, and no lease was offered to it.
    pub(crate) fn is_waited_for(&self, key: &QueueKey) -> bool {
        self.state().line(key).is_some_and(|line| line.wants_lease())
    }

    /// The lease of this name that this process holds, if that is known.
    pub(crate) fn holder(&self, name: &LockName) -> Option<Arc<Lease>> {
        self.state().holders.get(name).cloned()
    }

    /// Notes that this process now holds the lock. A permit is noted under the name of its slot.
    pub(crate) fn held(&self, lease: &Arc<Lease>) {
        let earlier = self.state().holders.insert(lease.name.clone(), Arc::clone(lease));
        drop(earlier);
    }

    /// Offers a lease to the waiter at the head. Returns it if nobody waits any more.
    pub(crate) fn offer(&self, guard: Box<LeaseGuard>) -> Result<(), Box<LeaseGuard>> {
        let mut state = self.state();
        let line = state.line(&guard.key).filter(|line| line.wants_lease());
        let Some(line) = line else { return Err(guard) };
        line.offered.push(guard);
        let signals = line.mark_changed();
        drop(state);
        notify(signals);
        Ok(())
    }

    /// Releases the leases that were offered and not taken, and leaves the wait queues of the nodes.
    pub(crate) fn shut_down(&self) {
        let mut state = self.state();
        let offers: Vec<_> = state.lines.iter_mut().flat_map(|(_, line)| line.offered.drain(..)).collect();
        let entries: Vec<_> = state.lines.iter().filter_map(|(_, line)| line.entries.upgrade()).collect();
        drop(state);
        entries.iter().for_each(QueueEntries::leave_all);
        // Each release calls the queue again, so the mutex must be free.
        drop(offers);
    }

    /// Notes that a lease was released in this process, and wakes the heads of the queues that compete for it.
    /// With `yield_until`, the queue of `key` lets all others ask the nodes first.
    pub(crate) fn released(
        &self,
        key: &QueueKey,
        lease: &Arc<Lease>,
        yield_until: Option<Instant>,
        env: &dyn Env,
    ) {
        let mut state = self.state();
        let was_holder = state.take_holder(lease);
        let State { lines, ids, .. } = &mut *state;
        let mut signals = Vec::new();
        for &(kind, id) in ids.get(&key.name).into_iter().flatten() {
            let line = &mut lines[id];
            if kind == key.kind {
                line.yield_until = yield_until.or(line.yield_until);
                line.released_at = env.now();
            }
            if kind.competes_with(key.kind) {
                signals.extend(line.mark_changed());
            }
        }
        drop(state);
        drop(was_holder);
        notify(signals);
    }
}

fn notify(signals: impl IntoIterator<Item = Arc<Signals>>) {
    signals.into_iter().for_each(|signals| signals.changed.notify_one());
}

/// The right to ask the nodes about a name, and to be handed its lock. Dropping it passes the right on.
#[derive(Debug)]
pub(crate) struct QueueTicket<'a> {
    queue: &'a LocalQueue,
    name: LockName,
    /// The id of its line.
    id: usize,
    is_head: bool,
}

impl QueueTicket<'_> {
    /// Completes when the waiter at the head must look at the queue again, because the lock was released or
    /// handed over in this process since the last call.
    pub(crate) async fn changed(&self) {
        let signals = {
            let mut state = self.queue.state();
            // The queue exists as long as anybody waits in it.
            let Some(line) = state.lines.get_mut(self.id) else { return };
            if std::mem::take(&mut line.must_look) {
                return;
            }
            Arc::clone(line.signals())
        };
        signals.changed.notified().await;
    }

    /// The state of the queue, whose slots have these `names`. An offered lease is taken out by this call.
    pub(crate) fn inspect(&self, names: &[LockName], env: &dyn Env) -> QueueView {
        let mut state = self.queue.state();
        let State { lines, holders, .. } = &mut *state;
        let Some(line) = lines.get_mut(self.id) else { return QueueView::Free };
        if let Some(guard) = line.offered.pop() {
            return QueueView::Offered(guard);
        }
        if let Some(leases) = names.iter().map(|name| holders.get(name).cloned()).collect() {
            return QueueView::Held(leases);
        }
        line.yield_until.filter(|&until| env.now() < until).map_or(QueueView::Free, QueueView::Yield)
    }

    /// Records the head's entries on the nodes, for a shutdown.
    pub(crate) fn set_entries(&self, entries: &Arc<QueueEntries>) {
        if let Some(line) = self.queue.state().lines.get_mut(self.id) {
            line.entries = Arc::downgrade(entries);
        }
    }

    /// The number of callers in the line.
    pub(crate) fn waiting(&self) -> usize {
        self.queue.state().lines.get(self.id).map_or(0, |line| line.waiting)
    }

    /// The latest release by a holder from this queue.
    pub(crate) fn released_at(&self) -> Instant {
        self.queue.state().lines.get(self.id).map(|line| line.released_at).unwrap_or_default()
    }

    /// Removes a lease that has ended without a notice to the queue.
    pub(crate) fn forget(&self, lease: &Arc<Lease>) {
        let forgotten = self.queue.state().take_holder(lease);
        drop(forgotten);
    }
}

impl Drop for QueueTicket<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state();
        let Some(line) = state.lines.get_mut(self.id) else { return };
        line.waiting -= 1;
        let mut unclaimed = Vec::new();
        let mut next = None;
        if line.waiting == 0 {
            unclaimed = std::mem::take(&mut line.offered);
            state.remove_line(&self.name, self.id);
        } else if self.is_head {
            next = line.signals.clone();
        }
        drop(state);
        if let Some(signals) = next {
            signals.head.add_permits(1);
        }
        // Drop it after the mutex is released: this releases the lease, which calls the queue again.
        drop(unclaimed);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::executor::block_on;

    use super::*;

    fn key(name: &str) -> QueueKey {
        QueueKey { name: LockName::new(name).unwrap(), kind: LockKind::Exclusive }
    }

    #[test]
    fn cancelled_waiter_passes_its_turn_on() {
        for was_head in [false, true] {
            let (queue, key) = (LocalQueue::default(), key("n"));
            let mut first = Some(block_on(queue.enter(&key)));
            let [mut second, mut third] = [(); 2].map(|()| Box::pin(queue.enter(&key)));
            assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
            drop(first.take_if(|_| was_head));
            drop(second);
            drop(first);
            assert!(third.as_mut().now_or_never().is_some());
        }
    }

    #[test]
    fn an_empty_line_leaves_nothing_behind() {
        let queue = LocalQueue::default();
        let key = key("n");
        let turn = block_on(queue.enter(&key));
        assert!(queue.enter(&key).now_or_never().is_none());
        assert_eq!(queue.state().lines.len(), 1);
        drop(turn);
        assert!(queue.state().lines.is_empty());
        assert!(queue.state().ids.is_empty());
    }

    #[test]
    fn concurrent_exits_leave_nothing() {
        let queue = LocalQueue::default();
        let key = key("n");
        for _ in 0..1_000 {
            let turn = block_on(queue.enter(&key));
            let mut waiting = Box::pin(queue.enter(&key));
            assert!(waiting.as_mut().now_or_never().is_none());
            std::thread::scope(|scope| {
                scope.spawn(|| drop(turn));
                scope.spawn(|| drop(waiting));
            });
            assert!(queue.state().lines.is_empty());
        }
    }

    #[test]
    fn one_thread_at_a_time_is_the_head() {
        let queue = LocalQueue::default();
        let key = key("n");
        let at_head = std::sync::atomic::AtomicUsize::new(0);
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let (queue, key, at_head) = (&queue, &key, &at_head);
                scope.spawn(move || {
                    for round in 0..2_000 {
                        // Some waiters give up at once, whether they have reached the head or not.
                        if (round + thread) % 3 == 0 {
                            drop(Box::pin(queue.enter(key)).as_mut().now_or_never());
                            continue;
                        }
                        let turn = block_on(queue.enter(key));
                        let others = at_head.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
                        assert_eq!(others, 0);
                        at_head.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                        drop(turn);
                    }
                });
            }
        });
        assert!(queue.state().lines.is_empty());
    }
}
