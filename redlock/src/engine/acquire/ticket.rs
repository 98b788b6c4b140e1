//! A caller's ticket, which is its position in the wait queue of the nodes.
//!
//! Within a process, all callers with a retry limit [share one](super::retries), which their local
//! queue keeps.

use std::sync::Arc;

use super::watching::Watching;
use super::{LocalPlace, Request};
use crate::engine::core::ClientState;
use crate::engine::hold::lease::Lease;
use crate::engine::hold::local_queue::Place;
use crate::engine::hold::lock_key::LockKind;
use crate::engine::hold::wait_queue::{Enqueued, QueueEntries};
use crate::id::{Instant, micros};
use crate::node::{QueuePlace, Ticket};

pub(super) struct CallerTicket<'a> {
    client: &'a ClientState,
    /// The caller's own place in the queue, from the first round on.
    enqueued: Option<Enqueued>,
    /// The watches that tell the caller when a full queue has room. They are kept across rounds.
    overflow_watches: Option<Box<Watching>>,
}

impl<'a> CallerTicket<'a> {
    pub(super) fn new(client: &'a ClientState) -> Self {
        Self { client, enqueued: None, overflow_watches: None }
    }

    /// The queue entries of the ticket for the next round. A new ticket is based on `hint`, the
    /// nodes' time.
    pub(super) fn for_round(
        &mut self,
        request: &Request,
        place: &LocalPlace<'_>,
        hint: u64,
    ) -> Option<Arc<QueueEntries>> {
        if let Some(retrier) = place.retrier() {
            return self.shared(request, retrier, hint);
        }

        if can_draw_ticket(hint) && self.enqueued.is_none() {
            // Date the ticket no earlier than this process's last release, so that other processes
            // get their turn first.
            let released_at = place.head().map(Place::released_at).unwrap_or_default();
            self.enqueued =
                Some(self.draw(request, request.priority, self.arrival(request, hint, released_at)));
        }
        self.enqueued.as_ref().map(|enqueued| Arc::clone(enqueued.entries()))
    }

    /// The queue entries of the shared ticket, which is drawn if there is none yet.
    fn shared(&self, request: &Request, retrier: &Place<'_>, hint: u64) -> Option<Arc<QueueEntries>> {
        if can_draw_ticket(hint) && retrier.shared_entries().is_none() {
            // Date the ticket no earlier than the last grant, which sends this process to the end
            // of the queue. Readers are exempt, because a grant to one reader does not use up the
            // turn of the others.
            let is_reader = request.key.kind == LockKind::Shared;
            let served_at = if is_reader { Instant::default() } else { retrier.ticket_used_at() };
            // The 0 means that the shared ticket has no priority.
            retrier.share_ticket(self.draw(request, 0, self.arrival(request, hint, served_at)));
        }
        retrier.shared_entries()
    }

    /// The arrival time for a new ticket: the start of the call by the nodes' clocks, but no
    /// earlier than `served_at`.
    ///
    /// Time spent in the local queue counts as waiting. Otherwise a process would lose its place
    /// whenever its first caller gave up, and could starve.
    fn arrival(&self, request: &Request, hint: u64, served_at: Instant) -> u64 {
        let waited = self.client.driver.env.now().saturating_since(request.arrived.max(served_at));
        hint.saturating_sub(micros(waited))
    }

    /// Creates a place in the wait queue. The nodes learn of it from the next round.
    fn draw(&self, request: &Request, priority: u64, arrival: u64) -> Enqueued {
        let driver = &self.client.driver;
        let options = &request.options;
        let ticket = Ticket::with_priority(priority, arrival, driver.env.jitter()).with_mode(options.mode());
        let place = QueuePlace::new(request.queue_name().clone(), ticket);
        Enqueued::new(
            driver,
            self.client.access(options.step_end).tickets(),
            place,
            options.terms.node_timeout,
        )
    }

    /// Returns the caller's place in the wait queue, which the holder of an exclusive lock keeps
    /// until it releases. Other holders leave the queue now, and get `None`.
    pub(super) fn take_for_holder(
        &mut self,
        kind: LockKind,
        place: &LocalPlace<'_>,
        lease: &Lease,
    ) -> Option<Enqueued> {
        // A shared ticket is good for only one grant. If this round carried it, take it over, so
        // that the other callers have to draw a new one.
        if let Some(retrier) = place.retrier() {
            self.enqueued = match &lease.queue {
                Some(entries) => retrier.take_ticket(entries.place.ticket, lease.now()),
                None => None,
            };
        }

        // Permit holders and readers leave the queue at once, because the next waiter does not need
        // this particular holder to release.
        if kind != LockKind::Exclusive {
            self.enqueued = None;
            return None;
        }

        // The holder stays queued, so that the next waiter is woken once, by the release.
        self.enqueued.take()
    }

    /// Gives up the caller's own ticket. If the caller queues again, it keeps its arrival time.
    pub(super) fn leave(&mut self) {
        self.enqueued = None;
        self.overflow_watches = None;
    }

    /// As [`leave`](Self::leave), but also gives up a shared ticket.
    pub(super) fn leave_with_shared(&mut self, place: &LocalPlace<'_>) {
        self.leave();

        if let Some(retrier) = place.retrier() {
            drop(retrier.take_unused_ticket());
        }
    }

    /// The watches for room in a full queue. `None` without a ticket of the caller's own.
    pub(super) fn overflow_watches(&mut self) -> Option<&mut Watching> {
        let place = &self.enqueued.as_ref()?.entries().place;
        let watch = || Box::new(Watching::for_full_queue(&self.client.driver, place.clone()));
        Some(self.overflow_watches.get_or_insert_with(watch))
    }

    pub(super) fn end_overflow_watches(&mut self) {
        self.overflow_watches = None;
    }
}

/// Whether a ticket can be created, which requires knowing the nodes' time. A ticket with time 0
/// would jump the queue.
fn can_draw_ticket(hint: u64) -> bool {
    hint > 0
}
