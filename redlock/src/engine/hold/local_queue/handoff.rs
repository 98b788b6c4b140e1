//! The local queue of writers, or of a semaphore. Only its head starts a round, or is handed the
//! lease by the previous holder. A release in this process wakes the head at once.

use std::collections::hash_map::Entry;
use std::sync::Arc;

use super::{LocalQueue, LocalQueues, Place, QueueKind, Rule, State};
use crate::engine::hold::lease::Lease;
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::engine::hold::lock_key::{LockKey, LockKind};
use crate::env::Env;
use crate::id::{Instant, LockName};
use crate::protocol::{Budget, yielding::Gap};

/// How many waiters' limits are considered when shortening a gap. This bounds the time spent under
/// the mutex.
const MAX_CHECKED_WAITERS: usize = 256;

/// The state that passes from one holder or head of a queue to the next.
#[derive(Debug, Default)]
pub(super) struct Handoff {
    /// Leases that were handed off and not taken yet. Only a semaphore has more than one.
    #[allow(clippy::vec_box, reason = "they come and go in boxes")]
    offered: Vec<Box<LeaseGuard>>,
    /// The latest period in which this process left the lock free for other processes.
    gap: Option<Gap>,
    /// Since when the tasks of this process have been passing the lock among themselves without
    /// leaving a gap.
    busy_since: Option<Instant>,
    /// The latest release by a holder from this queue.
    released_at: Instant,
    contention: Contention,
}

/// What is known about other users of a semaphore. Each head of the local queue leaves this for the
/// next one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Contention {
    /// A recent head of the queue got a slot without being refused.
    Absent,
    /// Nothing is known, or some slots may be taken.
    #[default]
    Possible,
    /// An inspection found all slots taken, and this process has not released one since.
    Full,
}

/// The state of a lock for the head of its queue.
#[derive(Debug)]
pub(crate) enum HeadView {
    /// The lock, handed off by its previous holder.
    Offered(Box<LeaseGuard>),
    /// Somebody in this process holds each slot, or is releasing it.
    Held(Vec<Arc<Lease>>),
    /// The head must leave the lock to other processes until this time.
    Yield(Instant),
    /// A round is needed.
    Free,
}

impl Handoff {
    fn begin_gap(&mut self, gap: Gap) {
        self.gap = Some(Gap { earlier_per_caller: self.gap.unwrap_or_default().per_caller, ..gap });
    }

    /// Records a release by a holder from this queue. Without a new gap, an earlier one continues.
    fn on_release(&mut self, gap: Option<Gap>, now: Instant) {
        if let Some(gap) = gap {
            self.begin_gap(gap);
        }
        self.released_at = now;

        if self.contention == Contention::Full {
            self.contention = Contention::Possible;
        }
    }
}

impl LocalQueue {
    fn handoff(&mut self) -> Option<&mut Handoff> {
        if let Rule::Handoff(handoff) = &mut self.rule { Some(handoff) } else { None }
    }

    /// The handoff state, if there are more waiters than offered leases.
    fn unserved_handoff(&mut self) -> Option<&mut Handoff> {
        let waiting = self.order.len();
        let handoff = self.handoff()?;
        if handoff.offered.len() >= waiting {
            return None;
        }

        Some(handoff)
    }
}

impl State {
    /// Removes the lease, unless another lease has replaced it. Drop the result after the mutex is
    /// released.
    fn take_holder(&mut self, lease: &Arc<Lease>) -> Option<Arc<Lease>> {
        match self.holders.entry(lease.name.clone()) {
            Entry::Occupied(entry) if Arc::ptr_eq(entry.get(), lease) => Some(entry.remove()),
            _ => None,
        }
    }

    /// The index of the queue in which callers wait for exactly this key.
    fn queue_of(&self, key: &LockKey) -> Option<usize> {
        let mut queues = self.by_name.get(&key.name)?.iter();
        queues.find(|(kind, _)| *kind == QueueKind::Waiters(key.kind)).map(|&(_, queue)| queue)
    }

    fn handoff_of(&mut self, key: &LockKey) -> Option<&mut Handoff> {
        let queue = self.queue_of(key)?;
        self.queues[queue].handoff()
    }
}

impl LocalQueues {
    /// Whether a caller in this process is waiting for this lock and has not been offered a lease
    /// yet.
    pub(super) fn has_unserved_waiter(&self, key: &LockKey) -> bool {
        let mut state = self.state();
        state.queue_of(key).is_some_and(|queue| state.queues[queue].unserved_handoff().is_some())
    }

    /// The end of the latest pause in which this queue has let other processes go first.
    pub(super) fn last_pause(&self, key: &LockKey) -> Option<Instant> {
        Some(self.state().handoff_of(key)?.gap?.end)
    }

    /// Tells the next head of the queue since when this process has kept the lock. The head copies
    /// the time to its guard, because the queue is removed when its last waiter leaves.
    pub(super) fn set_busy_since(&self, key: &LockKey, since: Instant) {
        if let Some(handoff) = self.state().handoff_of(key) {
            handoff.busy_since = Some(since);
        }
    }

    /// The lease of this name that this process holds, if that is known.
    pub(crate) fn holder(&self, name: &LockName) -> Option<Arc<Lease>> {
        self.state().holders.get(name).cloned()
    }

    /// Notes that this process now holds the lock. A permit is noted under the name of its slot.
    pub(crate) fn held(&self, guard: &LeaseGuard) {
        // Writers wait for local holders without contacting the nodes. So leave out a reader,
        // because a writer must queue on the nodes to hold back new readers.
        if guard.key().kind == LockKind::Shared {
            return;
        }
        let lease = guard.lease();

        // The earlier lease is dropped outside of the mutex.
        let earlier = self.state().holders.insert(lease.name.clone(), Arc::clone(lease));
        drop(earlier);
    }

    /// Removes a lease that has ended without a call of [`released`](Self::released).
    pub(crate) fn forget(&self, lease: &Arc<Lease>) {
        // The lease is dropped outside of the mutex.
        let forgotten = self.state().take_holder(lease);
        drop(forgotten);
    }

    /// Offers a lease to the head of its queue. Gives the lease back as the error if nobody is
    /// waiting, or if every waiter already has an offer.
    pub(super) fn try_offer(&self, guard: Box<LeaseGuard>) -> Result<(), Box<LeaseGuard>> {
        let state = self.state();
        let Some(queue) = state.queue_of(guard.key()) else { return Err(guard) };

        super::change(state, queue, |queue| {
            let Some(handoff) = queue.unserved_handoff() else { return Err(guard) };
            handoff.offered.push(guard);
            queue.mark_changed();
            Ok(())
        })
    }

    /// Releases the leases that were offered and not taken.
    pub(crate) fn shut_down(&self) {
        let mut offers = Vec::new();
        for (_, queue) in &mut self.state().queues {
            let Some(handoff) = queue.handoff() else { continue };
            offers.append(&mut handoff.offered);
        }

        // Drop the offered leases only now, because releasing them takes the mutex again.
        drop(offers);
    }

    /// Records a release in this process, and wakes the first waiter of each queue that competes
    /// for the lock. If a `gap` is given, the waiters for `key` let others go first until it ends.
    pub(super) fn released(&self, key: &LockKey, lease: &Arc<Lease>, gap: Option<Gap>) {
        let mut state = self.state();
        let former_holder = state.take_holder(lease);

        let State { queues, by_name, .. } = &mut *state;
        let mut woken = Vec::new();
        for &(queue_kind, index) in by_name.get(&key.name).into_iter().flatten() {
            let QueueKind::Waiters(kind) = queue_kind else { continue };
            let queue = &mut queues[index];
            let Some(handoff) = queue.handoff() else { continue };

            if kind == key.kind {
                handoff.on_release(gap, lease.now());
            }

            // Ignore the number of permits when comparing kinds, because semaphores of different
            // sizes share slots.
            let competes = std::mem::discriminant(&kind) == std::mem::discriminant(&key.kind);
            if competes {
                queue.mark_changed();
                woken.extend(queue.order.woken.drain(..));
            }
        }
        drop(state);

        drop(former_holder);
        woken.into_iter().for_each(std::task::Waker::wake);
    }
}

impl Place<'_> {
    /// Accesses the handoff state without waking any caller. Returns the default in a queue of
    /// another kind.
    fn with_handoff<T: Default>(&self, access: impl FnOnce(&mut Handoff) -> T) -> T {
        self.with_queue(|queue| queue.handoff().map(access)).unwrap_or_default()
    }

    /// Whether the lock has a single slot, and no other local caller has a part in it. The head
    /// then needs no [inspection](Self::inspect), and no wait.
    pub(crate) fn is_undisturbed(&self, names: &[LockName]) -> bool {
        let [name] = names else { return false };
        let State { queues, holders, .. } = &mut *self.local_queues.state();
        let Some(handoff) = queues[self.queue].handoff() else { return false };

        handoff.offered.is_empty() && handoff.gap.is_none() && !holders.contains_key(name)
    }

    /// Tells the head of the queue what to do next, given the `names` of the lock's slots. Takes an
    /// offered lease if there is one. Also shortens the current gap to fit the head's `budget` and
    /// the wait limits of the callers behind it.
    pub(crate) fn inspect(&self, names: &[LockName], budget: Option<Budget>, env: &dyn Env) -> HeadView {
        let State { queues, holders, .. } = &mut *self.local_queues.state();
        let queue = &mut queues[self.queue];
        if names.len() > 1 {
            // Clear notifications about permits that earlier heads already took. They would only
            // trigger a needless round.
            queue.has_changed = false;
        }

        let Rule::Handoff(handoff) = &mut queue.rule else { return HeadView::Free };
        if let Some(guard) = handoff.offered.pop() {
            return HeadView::Offered(guard);
        }

        // Wait locally only if this process holds every slot. Otherwise a round is worthwhile.
        let holders_of_all: Option<Vec<_>> = names.iter().map(|name| holders.get(name).cloned()).collect();
        if let Some(leases) = holders_of_all {
            return HeadView::Held(leases);
        }

        let Some(gap) = handoff.gap.as_mut().filter(|gap| env.now() < gap.end) else { return HeadView::Free };
        let budgets = [budget].into_iter().chain(queue.order.budgets());
        for (ahead, budget) in budgets.enumerate().take(MAX_CHECKED_WAITERS) {
            gap.shorten_for(budget, ahead, queue.order.len());
        }

        if env.now() < gap.end { HeadView::Yield(gap.end) } else { HeadView::Free }
    }

    /// Makes the head of the queue wait out this gap, so that other processes can take the lock.
    pub(crate) fn set_gap(&self, gap: Gap) {
        self.with_handoff(|handoff| handoff.begin_gap(gap));
    }

    /// The number of waiters behind the head that have not been offered a lease.
    pub(crate) fn unserved_followers(&self) -> usize {
        self.with_queue(|queue| {
            let offered = queue.handoff().map_or(0, |handoff| handoff.offered.len());
            queue.order.len().saturating_sub(offered + 1)
        })
    }

    /// Since when this process has kept the lock, as [recorded](LocalQueues::set_busy_since) by the
    /// previous holder.
    pub(crate) fn busy_since(&self) -> Option<Instant> {
        self.with_handoff(|handoff| handoff.busy_since)
    }

    pub(crate) fn contention(&self) -> Contention {
        self.with_handoff(|handoff| handoff.contention)
    }

    pub(crate) fn set_contention(&self, contention: Contention) {
        self.with_handoff(|handoff| handoff.contention = contention);
    }

    /// When a holder from this queue last released. The head's ticket is never dated earlier, so
    /// that other processes get their turn.
    pub(crate) fn released_at(&self) -> Instant {
        self.with_handoff(|handoff| handoff.released_at)
    }
}
