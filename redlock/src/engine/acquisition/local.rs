//! Waits for the holders and earlier waiters in this process, and takes a lease that they hand over.
//!
//! A waiter behind a local holder sends and watches nothing, even with handoff off. It continues when that
//! holder releases or loses the lock, so a leaked guard blocks it no longer than the lock lasts.

use std::sync::Arc;

use futures::future::{BoxFuture, select_all};

use super::{Acquired, Acquisition};
use crate::engine::deadline::{before, reached};
use crate::engine::lease::Lease;
use crate::engine::lease_guard::LeaseGuard;
use crate::engine::queue::{QueueTicket, QueueView};
use crate::id::Instant;
use crate::telemetry::events;

impl Acquisition<'_> {
    /// Waits while asking the nodes is pointless. Returns a lease that was handed over, or `None` when the nodes
    /// must be asked.
    ///
    /// Cancel safe: a lease that was offered stays in the queue, and one that was taken is released.
    pub(super) async fn wait_for_turn(&mut self) -> Option<Acquired> {
        let head = match self.head.take() {
            Some(head) => head,
            None => self.core.queue.enter(&self.request.key).await,
        };
        loop {
            match head.inspect(self.request.names(), self.env()) {
                QueueView::Offered(guard) => {
                    if let Some(acquired) = self.take(guard).await {
                        return Some(acquired);
                    }
                }
                QueueView::Held(leases) => Box::pin(self.wait_for_holders(&head, &leases)).await,
                QueueView::Yield(until) => {
                    Box::pin(before(self.env(), Some(until), head.changed())).await;
                }
                QueueView::Free => break,
            }
        }
        self.head = Some(head);
        None
    }

    /// Waits until the queue changes, or one of these leases ends.
    async fn wait_for_holders(&mut self, head: &QueueTicket<'_>, leases: &[Arc<Lease>]) {
        let env = self.env();
        let node_timeout = self.request.options.terms.node_timeout;
        let held_since = leases.iter().map(|lease| lease.inspect(|machine, _| machine.held_since())).max();
        let report_at = held_since.and_then(|since| self.report_own_hold(since));
        let ended = async {
            let (lost, index, _) = select_all(leases.iter().map(|lease| Box::pin(lease.lost(None)))).await;
            if lost.is_none() {
                // The release notifies the queue, but its future may never be polled again.
                env.sleep_until(env.now().saturating_add(node_timeout)).await;
            }
            head.forget(&leases[index]);
        };
        tokio::select! {
            biased;
            () = head.changed() => {}
            () = ended => {}
            () = reached(env, report_at) => {}
        }
    }

    /// Logs once that one hold of this process has kept the acquisition waiting for a TTL, since the waiting task
    /// may be the holder. Returns when to check again.
    fn report_own_hold(&mut self, held_since: Instant) -> Option<Instant> {
        if self.is_own_hold_reported || held_since > self.request.started {
            return None;
        }
        let now = self.env().now();
        let due = self.request.started.saturating_add(self.request.options.terms.ttl.get());
        if now < due {
            return Some(due);
        }
        self.is_own_hold_reported = true;
        events::waits_for_own_process(
            &self.request.key.name,
            self.waited(),
            now.saturating_since(held_since),
        );
        None
    }

    /// Begins a hold of an offered lease, or releases the lease.
    pub(super) fn take(&self, guard: Box<LeaseGuard>) -> BoxFuture<'_, Option<Acquired>> {
        let options = &self.request.options;
        Box::pin(async move { Some(Acquired { hold: guard.lease().begin(options).await?, guard }) })
    }
}
