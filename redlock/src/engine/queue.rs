//! The local queue. For each name, one waiter of this process at a time asks the nodes, or is handed the lock
//! by the previous holder.
//!
//! The others wait in FIFO order without network traffic. A release in this process wakes the waiter at the
//! head at once. Entering and leaving take constant time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, Semaphore};

use crate::engine::lease::Lease;
use crate::engine::lease_guard::LeaseGuard;
use crate::id::{Instant, LockName};

/// The queues of all names that somebody in this process waits for or holds.
#[derive(Debug, Default)]
pub(crate) struct LocalQueue {
    lines: Mutex<HashMap<LockName, Line>>,
}

/// The queue of one name.
#[derive(Debug, Default)]
struct Line {
    /// How many waiters there are, including the one at the head.
    waiting: usize,
    /// What the waiters wait on. Created when the first one has to wait.
    signals: Option<Arc<Signals>>,
    /// The head must look at the queue again, but `signals` did not exist when this was noticed.
    must_look: bool,
    /// The lease of this name that this process holds, if that is known.
    holder: Option<Arc<Lease>>,
    /// Leases that were handed over and not taken yet: only of a semaphore more than one. There are some only while
    /// somebody waits.
    #[allow(clippy::vec_box, reason = "they come and go in boxes")]
    offered: Vec<Box<LeaseGuard>>,
    /// Until then other processes may ask the nodes first.
    yield_until: Instant,
}

#[derive(Debug)]
struct Signals {
    /// Has a permit while nobody is at the head.
    head: Semaphore,
    /// The head must look at the queue again.
    changed: Notify,
}

/// What the waiter at the head finds in the queue.
#[derive(Debug)]
pub(crate) enum QueueView {
    /// The lock, handed over by its previous holder.
    Offered(Box<LeaseGuard>),
    /// Somebody in this process holds the lock, or is releasing it.
    Held(Arc<Lease>),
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

    /// Whether somebody waits whom no lease was offered to.
    fn wants_lease(&self) -> bool {
        self.waiting > self.offered.len()
    }

    /// Marks the queue as changed. Returns the signals, which must be notified after the mutex is released.
    fn mark_changed(&mut self) -> Option<Arc<Signals>> {
        self.must_look = self.signals.is_none() && self.waiting > 0;
        self.signals.clone()
    }
}

impl LocalQueue {
    fn lines(&self) -> MutexGuard<'_, HashMap<LockName, Line>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until this caller is at the head. Cancel safe: a dropped future leaves the queue.
    pub(crate) async fn enter(&self, name: &LockName) -> QueueTicket<'_> {
        let signals = {
            let mut lines = self.lines();
            let line = lines.entry(name.clone()).or_default();
            line.waiting += 1;
            // The only waiter is at the head at once.
            (line.waiting > 1).then(|| Arc::clone(line.signals()))
        };
        // Create the ticket before waiting, so that a dropped future leaves the queue.
        let mut turn = QueueTicket { queue: self, name: name.clone(), is_head: signals.is_none() };
        if let Some(signals) = signals {
            // The semaphore is fair, and is never closed.
            if let Ok(permit) = signals.head.acquire().await {
                permit.forget();
            }
            turn.is_head = true;
        }
        turn
    }

    /// Whether somebody in this process waits for this name, and no lease was offered to it.
    pub(crate) fn is_waited_for(&self, name: &LockName) -> bool {
        self.lines().get(name).is_some_and(Line::wants_lease)
    }

    /// The lease of this name that this process holds, if that is known.
    pub(crate) fn holder(&self, name: &LockName) -> Option<Arc<Lease>> {
        self.lines().get(name)?.holder.clone()
    }

    /// Notes that this process now holds the lock. A permit is noted under the name of its slot.
    pub(crate) fn held(&self, lease: &Arc<Lease>) {
        let mut lines = self.lines();
        let line = lines.entry(lease.name.clone()).or_default();
        let earlier = line.holder.replace(Arc::clone(lease));
        drop(lines);
        drop(earlier);
    }

    /// Offers a lease to the waiter at the head. Returns it if nobody waits any more.
    pub(crate) fn offer(&self, guard: Box<LeaseGuard>) -> Result<(), Box<LeaseGuard>> {
        let mut lines = self.lines();
        let line = lines.get_mut(guard.line()).filter(|line| line.wants_lease());
        let Some(line) = line else { return Err(guard) };
        line.offered.push(guard);
        let signals = line.mark_changed();
        drop(lines);
        notify(signals);
        Ok(())
    }

    /// Notes that a lock with this name was released in this process, and wakes the head of its queue. With
    /// `yield_until`, other processes may ask the nodes first.
    pub(crate) fn released(&self, name: &LockName, lease: &Arc<Lease>, yield_until: Option<Instant>) {
        let mut lines = self.lines();
        let was_holder = take_holder(&mut lines, lease);
        let signals = lines.get_mut(name).and_then(|line| {
            line.yield_until = yield_until.unwrap_or(line.yield_until);
            line.mark_changed()
        });
        drop(lines);
        drop(was_holder);
        notify(signals);
    }
}

fn notify(signals: Option<Arc<Signals>>) {
    if let Some(signals) = signals {
        signals.changed.notify_one();
    }
}

/// Takes the lease out, unless another one has its place. Drop the result after the mutex is released.
fn take_holder(lines: &mut HashMap<LockName, Line>, lease: &Arc<Lease>) -> Option<Arc<Lease>> {
    let holder = lines.get_mut(&lease.name)?.holder.take_if(|holder| Arc::ptr_eq(holder, lease));
    remove_if_empty(lines, &lease.name);
    holder
}

fn remove_if_empty(lines: &mut HashMap<LockName, Line>, name: &LockName) {
    if lines.get(name).is_some_and(|line| line.waiting == 0 && line.holder.is_none()) {
        lines.remove(name);
    }
}

/// The right to ask the nodes about a name, and to be handed its lock. Dropping it passes the right on.
#[derive(Debug)]
pub(crate) struct QueueTicket<'a> {
    queue: &'a LocalQueue,
    name: LockName,
    is_head: bool,
}

impl QueueTicket<'_> {
    /// Completes when the waiter at the head must look at the queue again, because the lock was released or
    /// handed over in this process since the last call.
    pub(crate) async fn changed(&self) {
        let signals = {
            let mut lines = self.queue.lines();
            // The queue exists as long as anybody waits in it.
            let Some(line) = lines.get_mut(&self.name) else { return };
            if std::mem::take(&mut line.must_look) {
                return;
            }
            Arc::clone(line.signals())
        };
        signals.changed.notified().await;
    }

    /// The state of the queue. An offered lease is taken out by this call.
    pub(crate) fn look(&self, now: Instant) -> QueueView {
        let mut lines = self.queue.lines();
        let Some(line) = lines.get_mut(&self.name) else { return QueueView::Free };
        match (line.offered.pop(), &line.holder) {
            (Some(guard), _) => QueueView::Offered(guard),
            (None, Some(lease)) => QueueView::Held(Arc::clone(lease)),
            (None, None) if now < line.yield_until => QueueView::Yield(line.yield_until),
            (None, None) => QueueView::Free,
        }
    }

    /// Removes a lease that has ended without a notice to the queue.
    pub(crate) fn forget(&self, lease: &Arc<Lease>) {
        let mut lines = self.queue.lines();
        let forgotten = take_holder(&mut lines, lease);
        drop(lines);
        drop(forgotten);
    }
}

impl Drop for QueueTicket<'_> {
    fn drop(&mut self) {
        let mut lines = self.queue.lines();
        let Some(line) = lines.get_mut(&self.name) else { return };
        line.waiting -= 1;
        let mut unclaimed = Vec::new();
        let mut next = None;
        if line.waiting == 0 {
            line.signals = None;
            line.must_look = false;
            unclaimed = std::mem::take(&mut line.offered);
            remove_if_empty(&mut lines, &self.name);
        } else if self.is_head {
            next = line.signals.clone();
        }
        drop(lines);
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

    fn name(text: &str) -> LockName {
        LockName::new(text).unwrap()
    }

    #[test]
    fn turns_come_in_fifo_order_and_a_cancelled_waiter_is_skipped() {
        let queue = LocalQueue::default();
        let name = name("n");
        let first = block_on(queue.enter(&name));
        let mut second = Box::pin(queue.enter(&name));
        let mut third = Box::pin(queue.enter(&name));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(third.as_mut().now_or_never().is_none());
        drop(second);
        drop(first);
        assert!(third.as_mut().now_or_never().is_some());
    }

    #[test]
    fn one_who_was_made_the_head_and_never_looked_passes_it_on() {
        let queue = LocalQueue::default();
        let name = name("n");
        let first = block_on(queue.enter(&name));
        let mut second = Box::pin(queue.enter(&name));
        let mut third = Box::pin(queue.enter(&name));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(third.as_mut().now_or_never().is_none());
        drop(first);
        drop(second);
        assert!(third.as_mut().now_or_never().is_some());
    }

    #[test]
    fn an_empty_line_leaves_nothing_behind() {
        let queue = LocalQueue::default();
        let name = name("n");
        let turn = block_on(queue.enter(&name));
        assert!(queue.enter(&name).now_or_never().is_none());
        assert_eq!(queue.lines().len(), 1);
        drop(turn);
        assert!(queue.lines().is_empty());
    }

    #[test]
    fn those_who_leave_at_the_same_moment_leave_nothing_behind() {
        let queue = LocalQueue::default();
        let name = name("n");
        for _ in 0..1_000 {
            let turn = block_on(queue.enter(&name));
            let mut waiting = Box::pin(queue.enter(&name));
            assert!(waiting.as_mut().now_or_never().is_none());
            std::thread::scope(|scope| {
                scope.spawn(|| drop(turn));
                scope.spawn(|| drop(waiting));
            });
            assert!(queue.lines().is_empty());
        }
    }

    #[test]
    fn of_many_who_come_and_go_on_several_threads_one_at_a_time_is_at_the_head() {
        let queue = LocalQueue::default();
        let name = name("n");
        let at_head = std::sync::atomic::AtomicUsize::new(0);
        std::thread::scope(|scope| {
            for thread in 0..4 {
                let (queue, name, at_head) = (&queue, &name, &at_head);
                scope.spawn(move || {
                    for round in 0..2_000 {
                        // Some waiters give up at once, whether they have reached the head or not.
                        if (round + thread) % 3 == 0 {
                            drop(Box::pin(queue.enter(name)).as_mut().now_or_never());
                            continue;
                        }
                        let turn = block_on(queue.enter(name));
                        let others = at_head.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
                        assert_eq!(others, 0);
                        at_head.fetch_sub(1, std::sync::atomic::Ordering::SeqCst);
                        drop(turn);
                    }
                });
            }
        });
        assert!(queue.lines().is_empty());
    }
}
