//! The wait queues of a memory node.

use std::collections::{BTreeMap, BTreeSet};

use crate::backend::common::rules::{Decision, Record};
use crate::id::{Instant, LockName, Ttl};
use crate::node::{AcquireRequest, LockMode, QueuePlace, Refusal, RefusalReason, Reply, Ticket};

#[derive(Debug, Default)]
pub(super) struct Queues {
    queues: BTreeMap<LockName, BTreeMap<Ticket, Entry>>,
    /// The tickets that have found a queue full, until they leave.
    overflow: BTreeMap<LockName, BTreeSet<Ticket>>,
    /// The places that were left, each until it may be forgotten.
    left: BTreeMap<QueuePlace, Instant>,
    next_sweep: Instant,
}

#[derive(Debug)]
struct Entry {
    ends: Instant,
    /// Whether the waiter's latest acquire was granted here.
    is_granted: bool,
}

/// Whether an end lies ahead. One that is too far ahead was written before the clock was set back.
fn is_live(ends: Instant, now: Instant) -> bool {
    now < ends && ends <= now.saturating_add(QueuePlace::MAX_LIFETIME)
}

impl Queues {
    /// Applies the queue to the decision on an acquire. It can only turn that into a refusal.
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
        if matches!(&decision.0, Reply::Refused(refusal) if refusal.reason != RefusalReason::Held) {
            return decision;
        }
        let decision = self.refusal(request, now).map_or(decision, |refusal| (Reply::Refused(refusal), None));
        let Some(place) = &request.place else { return decision };
        match decision.0 {
            Reply::Granted(_) => self.mark_granted(place),
            Reply::Refused(_) => self.enter(place, request.ttl, now),
        }
        decision
    }

    /// The refusal behind an earlier live entry. A reader waits only for writers; without a place, for all of them.
    fn refusal(&self, request: &AcquireRequest, now: Instant) -> Option<Refusal> {
        let earlier = match (&request.place, request.mode) {
            (Some(place), _) => self.queues.get(&place.queue)?.range(..place.ticket),
            (None, LockMode::Shared) => self.queues.get(&request.name)?.range(..),
            (None, LockMode::Exclusive) => return None,
        };
        let mut earlier = earlier.filter(|(_, entry)| is_live(entry.ends, now));
        let has_capacity = earlier.clone().count() < QueuePlace::MAX_ENTRIES;
        let conflicts = |ticket: &Ticket| [request.mode, ticket.mode()].contains(&LockMode::Exclusive);
        let (&ahead, entry) = earlier.rfind(|(ticket, _)| conflicts(ticket))?;
        Some(Refusal {
            ahead: has_capacity.then_some(ahead),
            ..Refusal::behind(ahead, entry.ends.saturating_since(now))
        })
    }

    /// Writes or refreshes the entry of a waiter that was refused.
    fn enter(&mut self, place: &QueuePlace, ttl: Ttl, now: Instant) {
        self.sweep(now);
        let queue = self.queues.entry(place.queue.clone()).or_default();
        queue.retain(|_, entry| is_live(entry.ends, now));
        queue.insert(
            place.ticket,
            Entry { ends: now.saturating_add(QueuePlace::lifetime(ttl)), is_granted: false },
        );
        if queue.len() > QueuePlace::MAX_ENTRIES {
            queue.pop_last();
        }
    }

    /// Stops counting an entry as a waiter. It keeps its rank.
    fn mark_granted(&mut self, place: &QueuePlace) {
        if let Some(entry) = self.queues.get_mut(&place.queue).and_then(|queue| queue.get_mut(&place.ticket))
        {
            entry.is_granted = true;
        }
    }

    /// Lists a waiter behind a full queue. Returns the ticket that it must watch, or `None` if there is room.
    pub(super) fn overflow(&mut self, place: &QueuePlace, now: Instant) -> Option<Ticket> {
        let entries = self.queues.get(&place.queue)?.range(..place.ticket);
        let mut earlier: BTreeSet<Ticket> =
            entries.filter(|(_, entry)| is_live(entry.ends, now)).map(|(&ticket, _)| ticket).collect();
        let first = *earlier.first()?;
        let listed = self.overflow.entry(place.queue.clone()).or_default();
        // Tickets ahead of the whole queue are dead, or will find room when they ask.
        *listed = listed.split_off(&first);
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
        self.left.insert(place.clone(), now.saturating_add(QueuePlace::MAX_LIFETIME));
    }

    pub(super) fn has_left(&self, place: &QueuePlace, now: Instant) -> bool {
        self.left.get(place).is_some_and(|&ends| is_live(ends, now))
    }

    pub(super) fn waiters(&self, queue: &LockName, now: Instant) -> usize {
        let entries = self.queues.get(queue).into_iter().flat_map(BTreeMap::values);
        entries.filter(|entry| !entry.is_granted && is_live(entry.ends, now)).count()
    }

    /// Removes what has expired, at most once in a lifetime.
    fn sweep(&mut self, now: Instant) {
        if !is_live(self.next_sweep, now) {
            self.next_sweep = now.saturating_add(QueuePlace::MAX_LIFETIME);
            self.queues.retain(|_, queue| queue.values().any(|entry| is_live(entry.ends, now)));
            self.overflow.retain(|name, _| self.queues.contains_key(name));
            self.left.retain(|_, &mut ends| is_live(ends, now));
        }
    }
}
