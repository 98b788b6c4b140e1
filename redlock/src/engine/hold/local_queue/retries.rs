//! The callers with a retry limit. Each makes its own attempts, but they share one ticket, so that
//! a process has one place in the wait queue of the nodes. Only the first of them watches for its
//! turn.

use std::sync::Arc;

use super::{LocalQueue, Place, Rule};
use crate::engine::hold::wait_queue::{Enqueued, QueueEntries};
use crate::id::Instant;
use crate::node::Ticket;

/// The ticket that the callers with a retry limit share.
#[derive(Debug, Default)]
pub(super) struct SharedTicket {
    enqueued: Option<Enqueued>,
    /// The id of the caller that created the ticket.
    drawn_by: u64,
    /// When a round with the shared ticket was last granted.
    used_at: Instant,
}

impl LocalQueue {
    /// Removes the shared ticket if it was drawn by `caller`, which is leaving. Otherwise a series
    /// of overlapping calls could keep one old ticket, and stay at the front of the wait queue
    /// forever.
    pub(super) fn take_ticket_of(&mut self, caller: u64) -> Option<Enqueued> {
        let Rule::Retries(shared) = &mut self.rule else { return None };
        if shared.drawn_by != caller {
            return None;
        }

        shared.enqueued.take()
    }
}

impl Place<'_> {
    /// The entries of the shared ticket on the nodes, if a caller has drawn one.
    pub(crate) fn shared_entries(&self) -> Option<Arc<QueueEntries>> {
        self.with_queue(|queue| {
            let Rule::Retries(shared) = &queue.rule else { return None };
            Some(Arc::clone(shared.enqueued.as_ref()?.entries()))
        })
    }

    /// Makes `drawn` the shared ticket, unless another caller has already set one.
    pub(crate) fn share_ticket(&self, drawn: Enqueued) {
        // An unused ticket is dropped outside of the mutex.
        let mut drawn = Some(drawn);
        self.with_queue(|queue| {
            if let Rule::Retries(shared) = &mut queue.rule
                && shared.enqueued.is_none()
            {
                shared.enqueued = drawn.take();
                shared.drawn_by = self.id;
            }
        });
    }

    /// Records that a round with `ticket` won the lock. If that is still the shared ticket, removes
    /// and returns it.
    pub(crate) fn take_ticket(&self, ticket: Ticket, now: Instant) -> Option<Enqueued> {
        self.with_queue(|queue| {
            let Rule::Retries(shared) = &mut queue.rule else { return None };
            shared.used_at = now;

            let current = shared.enqueued.as_ref()?.entries().place.ticket;
            if current != ticket {
                return None;
            }
            shared.enqueued.take()
        })
    }

    /// Takes the shared ticket. No grant is recorded, so this process is not sent to the back of
    /// the wait queue when it queues again.
    pub(crate) fn take_unused_ticket(&self) -> Option<Enqueued> {
        self.with_queue(|queue| match &mut queue.rule {
            Rule::Retries(shared) => shared.enqueued.take(),
            _ => None,
        })
    }

    /// When a shared ticket of this queue last won the lock.
    ///
    /// Writers date their next ticket no earlier than this, which sends the process to the back of
    /// the wait queue.
    pub(crate) fn ticket_used_at(&self) -> Instant {
        self.with_queue(|queue| match &queue.rule {
            Rule::Retries(shared) => shared.used_at,
            _ => Instant::default(),
        })
    }
}
