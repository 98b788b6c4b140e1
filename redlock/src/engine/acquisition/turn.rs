//! Waits for a turn in the wait queue. On each node, a waiter watches what that node's refusal has named.

use std::sync::Arc;

use futures::StreamExt;
use futures::future::select_all;
use futures::stream::FuturesUnordered;

use super::pauses::released_here;
use super::{Acquisition, Request};
use crate::engine::deadline::before;
use crate::engine::driver::Driver;
use crate::engine::lease::RoundError;
use crate::engine::queue::{LockKind, QueueTicket};
use crate::engine::report::NodeVote;
use crate::engine::wait_queue::{Enqueued, QueueEntries};
use crate::id::Instant;
use crate::node::{Blocker, OwnerId, QueuePlace, Refusal, RefusalReason, Ticket};
use crate::protocol::{RoundFailure, Step};

impl Acquisition<'_> {
    /// The entries whose ticket the next round carries. Draws the ticket from `hint`, the time of the nodes.
    pub(super) fn ticket_for_round(&mut self, hint: u64) -> Option<Arc<QueueEntries>> {
        if !self.waiter.carries_ticket() {
            return None;
        }
        // Without the nodes' time, a ticket would rank before all others.
        if self.enqueued.is_none() && hint > 0 {
            // The time behind local tasks that gave up counts, or a process with wait limits would starve. After
            // its turn, a process goes to the end.
            let released_at = self.head.as_ref().map(QueueTicket::released_at).unwrap_or_default();
            let waited = self.env().now().saturating_since(self.request.started.max(released_at));
            let arrival = hint.saturating_sub(u64::try_from(waited.as_micros()).unwrap_or(u64::MAX));
            let ticket = Ticket::new(arrival, self.random()).with_mode(self.request.options.mode);
            let place = QueuePlace::new(self.request.queue_name().clone(), ticket);
            let enqueued = Enqueued::new(&self.core.driver, place, self.request.options.node_timeout);
            if let Some(head) = &self.head {
                head.set_entries(enqueued.entries());
            }
            self.enqueued = Some(enqueued);
        }
        self.enqueued.as_ref().map(|enqueued| Arc::clone(enqueued.entries()))
    }

    /// Carries out [`Step::AwaitTurn`].
    pub(super) async fn await_turn(&mut self, refresh_at: Instant) -> Step {
        self.watching.clear();
        let env = self.env();
        let turn = {
            let Some(failure) = &self.failure else { return Step::Attempt };
            // Only the first waiter of a semaphore watches all slots.
            let slots = match failure.cause {
                RoundFailure::Queued => self.slot()..self.slot() + 1,
                _ => 0..self.request.names().len(),
            };
            let blockers = Blockers {
                driver: &self.core.driver,
                request: &self.request,
                failure,
                asked_slot: self.slot(),
            };
            let any_slot = select_all(slots.map(|slot| Box::pin(blockers.until_quorum_is_clear(slot))));
            tokio::select! {
                biased;
                () = released_here(self.head.as_ref()) => return Step::Attempt,
                (turn, ..) = any_slot => turn,
                () = env.sleep_until(refresh_at) => return Step::Attempt,
            }
        };
        match turn {
            Some(slot) => self.waiter.on_turn(slot, env.now(), self.random()),
            None => {
                self.enqueued = None;
                self.waiter.on_unwatchable(env.now(), self.random())
            }
        }
    }
}

/// The holders and waiters that a failed round has met.
struct Blockers<'a> {
    driver: &'a Driver,
    request: &'a Request,
    failure: &'a RoundError,
    asked_slot: usize,
}

impl Blockers<'_> {
    /// Returns the slot when a quorum may grant it, or `None` if too few nodes can notify.
    async fn until_quorum_is_clear(&self, slot: usize) -> Option<usize> {
        let quorum = self.driver.quorum;
        let mut nodes: FuturesUnordered<_> =
            (0..quorum.nodes()).map(|node| self.until_clear(slot, node)).collect();
        let mut missing = quorum.size();
        while missing > 0 && missing <= nodes.len() {
            missing -= usize::from(nodes.next().await?);
        }
        (missing == 0).then_some(slot)
    }

    /// Returns `true` when this node may grant the slot, or `false` if it cannot notify.
    async fn until_clear(&self, slot: usize, index: usize) -> bool {
        let node = Arc::clone(&self.driver.nodes()[index]);
        let name = self.request.names()[slot].clone();
        let (watch, expires_in) = match self.failure.vote_of(index).await {
            NodeVote::Granted if slot == self.asked_slot => return true,
            NodeVote::Refused(Refusal { ahead: Some(ticket), remaining, .. }) => {
                let ahead = QueuePlace::new(self.request.queue_name().clone(), ticket);
                (node.watch_blocker(Blocker::Waiter(ahead)), remaining)
            }
            // The renewals of many readers would each cost a writer a round.
            NodeVote::Refused(Refusal { owner: Some(OwnerId::SHARED), .. })
                if self.request.key.kind == LockKind::Exclusive =>
            {
                (node.watch(name), None)
            }
            NodeVote::Granted | NodeVote::Refused(Refusal { reason: RefusalReason::Held, .. }) => {
                match self.request.key.kind {
                    LockKind::Exclusive => (node.watch_blocker(Blocker::Holder(name)), None),
                    LockKind::Shared => (node.watch_blocker(Blocker::Writer(name)), None),
                    // The renewals of many permits would each cost a round.
                    LockKind::Semaphore { .. } => (node.watch(name), None),
                }
            }
            _ => return false,
        };
        let expiry = expires_in.map(|left| self.driver.env.now().saturating_add(left));
        before(&*self.driver.env, expiry, async { watch.await?.await })
            .await
            .is_none_or(|notified| notified.is_ok())
    }
}
