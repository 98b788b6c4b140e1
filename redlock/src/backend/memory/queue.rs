//! The wait queues of a memory node.

use std::collections::{BTreeMap, BTreeSet};

use crate::backend::record::rules::{Decision, Record};
use crate::id::{Instant, LockName, Ttl};
use crate::node::{AcquireRequest, LockMode, QueuePlace, Refusal, RefusalReason, Reply, Ticket};

#[derive(Debug, Default)]
pub(super) struct Queues {
    queues: BTreeMap<LockName, BTreeMap<Ticket, Entry>>,
    /// The tickets of waiters that found their queue full. Each is listed until its waiter leaves.
    overflow: BTreeMap<LockName, BTreeSet<Ticket>>,
    /// The places that waiters have recently left, with the time until which each is remembered.
    left: BTreeMap<QueuePlace, Instant>,
    next_sweep: Instant,
}

#[derive(Debug)]
struct Entry {
    ends: Instant,
    /// Whether the waiter's latest acquire was granted here.
    is_granted: bool,
}

/// Whether an entry has not expired yet. An expiry that is too far in the future means that the
/// clock was set back, and counts as expired.
fn is_live(ends: Instant, now: Instant) -> bool {
    now < ends && ends <= now.saturating_add(QueuePlace::MAX_LIFETIME)
}

/// Whether two modes exclude each other. Only readers can share a lock.
fn modes_conflict(first: LockMode, second: LockMode) -> bool {
    first == LockMode::Exclusive || second == LockMode::Exclusive
}

impl Queues {
    /// Applies the queue's rules to the decision on an acquire, and updates the waiter's entry. The
    /// queue can turn a grant into a refusal, but never the reverse.
    pub(super) fn apply(
        &mut self,
        request: &AcquireRequest,
        record: &Record,
        decision: Decision<Reply>,
        now: Instant,
    ) -> Decision<Reply> {
        let is_repeated = record.holder(now).is_some_and(|(owner, _)| owner == request.owner);
        if is_repeated {
            return decision;
        }

        // Only a held lock is a reason to queue, so return any other refusal unchanged.
        if matches!(&decision.0, Reply::Refused(refusal) if refusal.reason != RefusalReason::Held) {
            return decision;
        }

        let decision = match self.refusal(request, now) {
            Some(refusal) => (Reply::Refused(refusal), None),
            None => decision,
        };

        let Some(place) = &request.place else { return decision };
        match decision.0 {
            Reply::Granted(_) => self.mark_granted(place),
            Reply::Refused(_) => self.enter(place, request.ttl, now),
        }
        decision
    }

    /// Refuses the request if a live entry is ahead of it in the queue. A reader waits only for
    /// writers, and a reader without a place waits for every queued writer.
    fn refusal(&self, request: &AcquireRequest, now: Instant) -> Option<Refusal> {
        let earlier = match (&request.place, request.mode) {
            (Some(place), _) => self.queues.get(&place.queue)?.range(..place.ticket),
            (None, LockMode::Shared) => self.queues.get(&request.name)?.range(..),
            (None, LockMode::Exclusive) => return None,
        };
        let mut earlier = earlier.filter(|(_, entry)| is_live(entry.ends, now));
        let has_capacity = earlier.clone().count() < QueuePlace::MAX_ENTRIES;
        let (&ahead, entry) = earlier.rfind(|(ticket, _)| modes_conflict(request.mode, ticket.mode()))?;

        let refusal = Refusal::behind(ahead, entry.ends.saturating_since(now));
        if !has_capacity {
            // The queue is full. Omitting the ticket tells the waiter that it did not get an entry.
            return Some(Refusal { ahead: None, ..refusal });
        }

        Some(refusal)
    }

    /// Writes or refreshes the entry of a waiter that was refused.
    fn enter(&mut self, place: &QueuePlace, ttl: Ttl, now: Instant) {
        self.sweep(now);
        let queue = self.queues.entry(place.queue.clone()).or_default();
        queue.retain(|_, entry| is_live(entry.ends, now));

        let ends = now.saturating_add(QueuePlace::lifetime(ttl));
        queue.insert(place.ticket, Entry { ends, is_granted: false });

        // A full queue drops its latest ticket, which may be this one.
        if queue.len() > QueuePlace::MAX_ENTRIES {
            queue.pop_last();
        }
    }

    /// Marks an entry as granted. It no longer counts as a waiter, but keeps its position.
    fn mark_granted(&mut self, place: &QueuePlace) {
        let Some(queue) = self.queues.get_mut(&place.queue) else { return };
        if let Some(entry) = queue.get_mut(&place.ticket) {
            entry.is_granted = true;
        }
    }

    /// Adds a waiter to the overflow list of a full queue. Returns the ticket that it must watch,
    /// or `None` if the queue has room.
    pub(super) fn overflow(&mut self, place: &QueuePlace, now: Instant) -> Option<Ticket> {
        let entries = self.queues.get(&place.queue)?.range(..place.ticket);
        let mut earlier: BTreeSet<Ticket> =
            entries.filter(|(_, entry)| is_live(entry.ends, now)).map(|(&ticket, _)| ticket).collect();
        let first = *earlier.first()?;

        // Drop the tickets that are older than the queue's first entry. Their waiters are either
        // dead, or will get an entry with their next acquire.
        let listed = self.overflow.entry(place.queue.clone()).or_default();
        *listed = listed.split_off(&first);

        // Each waiter watches the ticket `LEAD` places ahead of it, so that they wake one by one.
        earlier.extend(listed.range(..place.ticket).rev().take(QueuePlace::LEAD));
        let ahead = *earlier.iter().nth_back(QueuePlace::LEAD - 1)?;

        listed.insert(place.ticket);
        if listed.len() > QueuePlace::MAX_OVERFLOW {
            listed.pop_last();
        }
        Some(ahead)
    }

    pub(super) fn leave(&mut self, place: &QueuePlace, now: Instant) {
        self.sweep(now);
        if let Some(queue) = self.queues.get_mut(&place.queue) {
            queue.remove(&place.ticket);
        }
        if let Some(listed) = self.overflow.get_mut(&place.queue) {
            listed.remove(&place.ticket);
        }

        // Remember the departure, because a later waiter may start watching this one after it has
        // left.
        self.left.insert(place.clone(), now.saturating_add(QueuePlace::MAX_LIFETIME));
    }

    pub(super) fn has_left(&self, place: &QueuePlace, now: Instant) -> bool {
        self.left.get(place).is_some_and(|&ends| is_live(ends, now))
    }

    pub(super) fn waiters(&self, queue: &LockName, now: Instant) -> usize {
        let entries = self.queues.get(queue).into_iter().flat_map(BTreeMap::values);
        entries.filter(|entry| !entry.is_granted && is_live(entry.ends, now)).count()
    }

    /// Removes expired state, at most once per [`QueuePlace::MAX_LIFETIME`].
    fn sweep(&mut self, now: Instant) {
        if is_live(self.next_sweep, now) {
            return;
        }

        self.next_sweep = now.saturating_add(QueuePlace::MAX_LIFETIME);
        self.queues.retain(|_, queue| queue.values().any(|entry| is_live(entry.ends, now)));
        self.overflow.retain(|name, _| self.queues.contains_key(name));
        self.left.retain(|_, &mut ends| is_live(ends, now));
    }
}
