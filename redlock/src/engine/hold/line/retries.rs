//! The callers with retries. Each makes its own attempts, but they share one ticket, so that a process has one place in
//! the wait queue of the nodes. Only the first of them watches for its turn.

use std::sync::Arc;

use super::{LocalQueue, Place, Rule};
use crate::engine::hold::wait_queue::{Enqueued, QueueEntries};
use crate::node::Ticket;

impl LocalQueue {
    pub(super) fn shared_entries(&self) -> Option<Arc<QueueEntries>> {
        let Rule::Retries(Some(enqueued)) = &self.rule else { return None };
        Some(Arc::clone(enqueued.entries()))
    }
}

impl Place<'_> {
    pub(crate) fn shared_entries(&self) -> Option<Arc<QueueEntries>> {
        self.with_queue(|queue| queue.shared_entries())
    }

    /// Makes this the shared ticket, unless another caller was faster.
    pub(crate) fn share_ticket(&self, drawn: Enqueued) {
        // An unused ticket is dropped outside of the mutex.
        let mut drawn = Some(drawn);
        self.with_queue(|queue| {
            if let Rule::Retries(shared @ None) = &mut queue.rule {
                *shared = drawn.take();
            }
        });
    }

    /// Takes this ticket out, if it is still the shared one. The other callers then go to the end of the wait queue.
    pub(crate) fn take_ticket(&self, ticket: Ticket) -> Option<Enqueued> {
        self.with_queue(|queue| {
            let Rule::Retries(shared) = &mut queue.rule else { return None };
            shared.take_if(|enqueued| enqueued.entries().place.ticket == ticket)
        })
    }
}
