//! The local queues of this process. Only the first few callers in a queue send rounds to the
//! nodes. The others wait in order of arrival, without sending anything.
//!
//! A name has a queue for each kind of caller, because `try_acquire` must not wait behind a waiter,
//! and a writer must not be handed a shared lease. The queues differ only in their [`Rule`].
//!
//! A queue only orders and delays. A lease on offer has one owner, its `LeaseGuard`, and that
//! refuses a caller of another lock.

mod handoff;
mod order;
mod readers;
mod retries;
mod shedding;
mod tries;
mod turns;

use std::collections::HashMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use foldhash::fast::RandomState;
use slab::Slab;
use smallvec::SmallVec;

use crate::engine::hold::lease::Lease;
use crate::engine::hold::lock_key::LockKind;
use crate::engine::hold::recent_names::RecentNames;
use crate::env::{MutexGuard, lock};
use crate::id::LockName;
use crate::node::{LockMode, ReaderEntry};
use crate::protocol::ReaderWindow;
use handoff::Handoff;
pub(crate) use handoff::{Contention, HeadView};
use order::Order;
use retries::SharedTicket;
use shedding::Shedding;
use tries::Tries;
pub(crate) use tries::Try;

/// The callers that share a local queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueKind {
    /// Callers without a retry limit.
    Waiters(LockKind),
    /// Callers with a retry limit, for the duration of one round that carries no ticket.
    Tries(LockMode),
    /// Callers with a retry limit, for the duration of one round that carries the shared ticket of
    /// [`Retries`](Self::Retries). Such a round can be refused where one without a ticket would
    /// succeed, so the two kinds must not share results.
    QueuedTries(LockKind),
    /// Callers with a retry limit, for their whole call.
    Retries(LockKind),
}

/// Decides how many callers of a queue send at a time.
#[derive(Debug)]
enum Rule {
    /// Only the head sends rounds, or is handed a lease.
    Handoff(Handoff),
    /// Readers send concurrently as long as their rounds succeed.
    Readers(ReaderWindow),
    /// A few callers send rounds at a time. If a round is refused, the callers that were already
    /// waiting reuse that result.
    Tries(Tries),
    /// Every caller makes its own attempts, but only the first one watches for a turn in the nodes'
    /// wait queue.
    Retries(SharedTicket),
}

impl Rule {
    fn of(kind: QueueKind) -> Self {
        match kind {
            QueueKind::Waiters(LockKind::Shared) => {
                Self::Readers(ReaderWindow::new(ReaderEntry::MAX_PER_NAME))
            }
            QueueKind::Waiters(_) => Self::Handoff(Handoff::default()),
            QueueKind::Tries(mode) => Self::Tries(Tries::new(mode)),
            QueueKind::QueuedTries(LockKind::Shared) => Self::Tries(Tries::new(LockMode::Shared)),
            QueueKind::QueuedTries(_) => Self::Tries(Tries::new(LockMode::Exclusive)),
            QueueKind::Retries(_) => Self::Retries(SharedTicket::default()),
        }
    }

    /// The number of callers that are active. The others wait behind them.
    fn width(&self) -> usize {
        match self {
            Self::Handoff(_) | Self::Retries(_) => 1,
            Self::Readers(window) => window.width(),
            Self::Tries(tries) => tries.width,
        }
    }
}

#[derive(Debug)]
struct LocalQueue {
    name: LockName,
    /// The number of places and reader slots that refer to the queue. The queue is removed when
    /// this reaches zero.
    users: usize,
    order: Order,
    rule: Rule,
    shedding: Shedding,
    /// The first caller must inspect the queue again.
    has_changed: bool,
    /// Wakes the caller that is waiting for `has_changed`.
    watcher: Option<Waker>,
}

impl LocalQueue {
    /// Makes the first caller inspect the queue again. It is woken after the mutex is released.
    fn mark_changed(&mut self) {
        self.has_changed = true;
        self.order.woken.extend(self.watcher.take());
    }
}

/// The waiters and the holders of this process.
#[derive(Debug, Default)]
pub(crate) struct LocalQueues {
    state: Mutex<State>,
    pub(crate) recent_names: RecentNames,
    /// Whether waiters use the wait queue of the nodes.
    has_wait_queue: bool,
    /// How often other processes poll for a lock.
    poll_interval: Duration,
}

#[derive(Debug, Default)]
struct State {
    queues: Slab<LocalQueue>,
    /// The queues of each name.
    by_name: HashMap<LockName, SmallVec<(QueueKind, usize), 1>, RandomState>,
    /// Leases by their name on the nodes. A permit has the name of its slot.
    holders: HashMap<LockName, Arc<Lease>, RandomState>,
    /// The id of the next caller. Ids rise in the order of arrival.
    next_id: u64,
}

impl State {
    /// Adds a user to a queue, which is created if necessary. Returns the queue's index.
    fn open(&mut self, name: &LockName, kind: QueueKind) -> usize {
        let indices = self.by_name.entry(name.clone()).or_default();
        if let Some(&(_, index)) = indices.iter().find(|(other, _)| *other == kind) {
            self.queues[index].users += 1;
            return index;
        }

        let index = self.queues.insert(LocalQueue {
            name: name.clone(),
            users: 1,
            order: Order::default(),
            rule: Rule::of(kind),
            shedding: Shedding::default(),
            has_changed: false,
            watcher: None,
        });
        indices.push((kind, index));
        index
    }

    /// Removes the index of a queue, and also its name if that has no other queue.
    fn forget_name(&mut self, name: &LockName, index: usize) {
        // Remove the name, and put it back if it has other queues. Most names have only one, so
        // this usually saves a lookup.
        if let Some((name, mut indices)) = self.by_name.remove_entry(name)
            && indices.len() > 1
        {
            indices.retain(|(_, other)| *other != index);
            self.by_name.insert(name, indices);
        }
    }
}

/// Changes a queue, releases the mutex, and wakes the callers that may go on.
fn change<T>(mut state: MutexGuard<'_, State>, index: usize, apply: impl FnOnce(&mut LocalQueue) -> T) -> T {
    let result = apply(&mut state.queues[index]);
    finish_change(state, index);
    result
}

fn finish_change(mut state: MutexGuard<'_, State>, index: usize) {
    // Update the active callers, because one may have left or the rule's limit may have changed.
    let queue = &mut state.queues[index];
    queue.order.resize(queue.rule.width());
    let woken = std::mem::take(&mut queue.order.woken);

    // Dropping the queue releases any unclaimed leases. That locks the mutex again, so it must
    // happen last.
    let removed;
    if queue.users == 0 {
        removed = state.queues.remove(index);
        state.forget_name(&removed.name, index);
    }
    drop(state);

    woken.into_iter().for_each(Waker::wake);
}

impl LocalQueues {
    pub(crate) fn new(has_wait_queue: bool, poll_interval: Duration) -> Self {
        Self { has_wait_queue, poll_interval, ..Self::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Adds a caller at the end of a queue. Also returns whether it is active at once.
    pub(crate) fn join(&self, name: &LockName, kind: QueueKind) -> (Place<'_>, bool) {
        let mut state = self.state();
        let index = state.open(name, kind);
        let id = state.next_id;
        state.next_id += 1;

        let queue = &mut state.queues[index];
        let is_active = queue.order.join(id, queue.rule.width());
        (Place { local_queues: self, queue: index, id }, is_active)
    }
}

/// A caller's place in a queue. Dropping it lets the next one go on.
#[derive(Debug)]
pub(crate) struct Place<'a> {
    local_queues: &'a LocalQueues,
    queue: usize,
    id: u64,
}

impl Place<'_> {
    /// Accesses the queue without waking any caller.
    fn with_queue<T>(&self, access: impl FnOnce(&mut LocalQueue) -> T) -> T {
        access(&mut self.local_queues.state().queues[self.queue])
    }

    /// Changes the queue, and wakes the callers that may go on.
    fn change<T>(&self, apply: impl FnOnce(&mut LocalQueue) -> T) -> T {
        change(self.local_queues.state(), self.queue, apply)
    }

    /// The number of callers in the queue.
    pub(crate) fn waiting(&self) -> usize {
        self.with_queue(|queue| queue.order.len())
    }

    /// Whether the caller must wait for earlier ones.
    pub(crate) fn is_behind(&self) -> bool {
        self.with_queue(|queue| queue.order.waker_of(self.id).is_some())
    }

    /// Completes when the caller is not [behind](Self::is_behind) others.
    pub(crate) async fn turn(&self) {
        self.wait(|queue| queue.order.waker_of(self.id)).await;
    }

    /// Completes when the first caller must inspect the queue again, for example after a release in
    /// this process.
    pub(crate) async fn changed(&self) {
        self.wait(|queue| {
            if queue.has_changed {
                queue.has_changed = false;
                return None;
            }
            Some(&mut queue.watcher)
        })
        .await;
    }

    /// Waits for a condition on the queue. `slot` returns `None` once the condition is met, and
    /// otherwise the place to store the task's waker. Wakers are cloned and dropped outside of the
    /// mutex.
    async fn wait(&self, slot: impl Fn(&mut LocalQueue) -> Option<&mut Option<Waker>>) {
        poll_fn(|context| {
            let mut waker = Some(context.waker().clone());
            self.with_queue(|queue| {
                let Some(stored) = slot(queue) else { return Poll::Ready(()) };
                std::mem::swap(stored, &mut waker);
                Poll::Pending
            })
        })
        .await;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        // Return the waker and the ticket, so that they are dropped outside the mutex.
        self.change(|queue| {
            queue.users -= 1;
            let waker = queue.order.leave(self.id);
            let ticket = queue.take_ticket_of(self.id);
            (waker, ticket)
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::executor::block_on;

    use super::*;

    fn join(local_queues: &LocalQueues, kind: LockKind) -> Place<'_> {
        local_queues.join(&LockName::new("n").unwrap(), QueueKind::Waiters(kind)).0
    }

    fn is_empty(local_queues: &LocalQueues) -> bool {
        let state = local_queues.state();
        state.queues.is_empty() && state.by_name.is_empty()
    }

    #[test]
    fn cancelled_waiter_passes_its_turn_on() {
        for was_head in [false, true] {
            let local_queues = LocalQueues::default();
            let [first, second, third] = [(); 3].map(|()| join(&local_queues, LockKind::Exclusive));
            assert!(second.is_behind() && third.is_behind());
            drop(if was_head { [first, second] } else { [second, first] });
            assert!(!third.is_behind());
        }
    }

    #[test]
    fn queue_ends_with_its_last_user() {
        let local_queues = Arc::new(LocalQueues::default());
        let kinds = [LockKind::Exclusive].into_iter().chain([LockKind::Shared; 200]);
        let mut places: Vec<_> = kinds.map(|kind| join(&local_queues, kind)).collect();
        let slot = local_queues.reader_granted(&LockName::new("n").unwrap(), places.pop());
        drop(places);
        assert_eq!(local_queues.state().queues.len(), 1);
        drop(slot);
        assert!(is_empty(&local_queues));
    }

    #[test]
    fn one_thread_at_a_time_is_the_head() {
        let local_queues = LocalQueues::default();
        let at_head = AtomicUsize::new(0);
        let take_turns = || {
            for round in 0..2_000 {
                let place = join(&local_queues, LockKind::Exclusive);
                // The others give up at once, whether they have reached the head or not.
                if round % 3 != 0 {
                    block_on(place.turn());
                    assert_eq!(at_head.fetch_add(1, Ordering::SeqCst), 0);
                    at_head.fetch_sub(1, Ordering::SeqCst);
                }
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(take_turns))));
        assert!(is_empty(&local_queues));
    }
}
