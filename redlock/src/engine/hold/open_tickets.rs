//! Tracks the tickets of a `Locks` that may have entries on the nodes, so that a shutdown can
//! remove those entries.
//!
//! A shutdown cannot leave that to the waiters, because the process may exit before they are
//! polled. A ticket is only added once a node has refused it, so an uncontended lock never comes
//! here.

use std::sync::{Arc, Mutex, Weak};

use slab::Slab;

use crate::engine::hold::wait_queue::QueueEntries;
use crate::env::lock;

/// Contains `None` after a shutdown.
#[derive(Debug)]
pub(crate) struct OpenTickets(Mutex<Option<Slab<Weak<QueueEntries>>>>);

impl OpenTickets {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Some(Slab::new()))))
    }

    /// Tracks a ticket, and returns the key for its removal. Returns `None` after a shutdown.
    pub(super) fn add(&self, entries: &Arc<QueueEntries>) -> Option<usize> {
        Some(lock(&self.0).as_mut()?.insert(Arc::downgrade(entries)))
    }

    pub(super) fn remove(&self, key: usize) {
        if let Some(tickets) = &mut *lock(&self.0) {
            tickets.try_remove(key);
        }
    }

    /// Refuses new tickets, and leaves the wait queues with all that do not belong to a holder.
    pub(crate) fn shut_down(&self) {
        let tickets = lock(&self.0).take();

        for (_, entries) in tickets.unwrap_or_default() {
            if let Some(entries) = entries.upgrade() {
                entries.leave_unless_held();
            }
        }
    }
}
