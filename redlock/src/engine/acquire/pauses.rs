//! The waits between rounds. Each method carries out the [`Step`] of its name, and returns the next one.

use futures::future::{BoxFuture, OptionFuture, select_all};

use super::Acquisition;
use super::watching::Watching;
use crate::engine::deadline::before;
use crate::engine::hold::lease::RoundError;
use crate::id::Instant;
use crate::node::OwnerId;
use crate::protocol::{AcquireVote, RoundFailure, Step, yielding};

impl Acquisition<'_> {
    /// Pauses after a split vote. The replies that arrive meanwhile may show a holder.
    pub(super) fn back_off(&mut self, until: Instant) -> BoxFuture<'_, Step> {
        Box::pin(async move {
            self.env().sleep_until(until).await;
            let votes = self.latest_votes();
            self.waiter.on_late_replies(&votes, self.env().now(), self.env().jitter())
        })
    }

    /// Gives the last attempt another round, if a node that it lacked connects in time.
    pub(super) fn reconnect(&mut self) -> BoxFuture<'_, Step> {
        Box::pin(async move {
            let Some(failure) = &self.failure else { return Step::GiveUp };
            let ttl = self.request.options.terms.ttl.get();
            let has_connected =
                self.client.driver.await_connections(&failure.nodes, ttl, self.request.deadline).await;
            if has_connected { Step::Round } else { Step::GiveUp }
        })
    }

    /// Sleeps until the next attempt. A release in this process, or nodes that become usable, end the sleep early.
    pub(super) fn sleep(&mut self, mut until: Instant) -> BoxFuture<'_, Step> {
        Box::pin(async move {
            // The waiter has chosen a sleep over notifications from the nodes. So it needs no watches.
            self.watching.clear();

            // Many callers that poll one name would use up the CPU that its holder needs.
            if let Some(retrier) = self.place.retrier() {
                // The queue counts this caller too.
                let delay = self.waiter.slow_down_among(retrier.waiting() - 1);
                until = until.saturating_add(delay);
            }

            let lacks_nodes =
                self.failure.as_ref().is_some_and(|failure| failure.cause == RoundFailure::Unreachable);
            if !lacks_nodes {
                until = self.within_limit(until);
            }

            // Rounds are useless while too few nodes are connected, and their return wakes the caller.
            let disconnected = lacks_nodes.then(|| self.client.driver.disconnected());
            if let Some(nodes) = &disconnected
                && nodes.block_quorum()
            {
                let ttl = self.request.options.terms.ttl.get();
                until = self.waiter.sleep_without_quorum(until, ttl, self.request.deadline, self.env().now());
            }

            let reconnected = OptionFuture::from(disconnected.map(|nodes| nodes.until_reconnected()));
            let replies = match &self.failure {
                Some(failure) => failure.nodes.as_slice(),
                None => &[],
            };
            tokio::select! {
                biased;
                _ = before(self.env(), Some(until), self.place.released_here()) => {}
                Some(()) = reconnected => {}
                true = self.client.driver.await_new_servers(replies, until) => {}
            }

            Step::Attempt
        })
    }

    /// Brings a poll forward if it would come too late for the wait limit.
    pub(super) fn within_limit(&self, poll_at: Instant) -> Instant {
        let Some(deadline) = self.request.deadline else { return poll_at };

        // A reader can inherit a pause before it has made a round of its own.
        let round_trip = self.waiter.last_round().max(self.client.driver.dispatcher.typical_round());
        yielding::last_poll(poll_at, deadline, round_trip, self.env().now())
    }

    /// Waits until the nodes report a free slot, this process releases one, or it is time to poll.
    pub(super) fn watch(&mut self, poll_at: Instant) -> BoxFuture<'_, Step> {
        Box::pin(async move {
            if self.watching.is_empty() {
                let mode = self.request.options.mode();
                let names = self.request.names();
                self.watching =
                    names.iter().map(|name| Watching::new(&self.client.driver, name, mode)).collect();
            }

            let random = self.env().jitter();
            let free_slot = tokio::select! {
                biased;
                () = self.place.released_here() => return Step::Attempt,
                slot = until_one_is_free(&mut self.watching, random, poll_at) => slot,
            };

            match free_slot {
                Some(slot) => self.waiter.on_notified(slot, self.env().now(), self.env().jitter()),
                None => self.waiter.on_poll(&self.latest_votes(), self.env().now()),
            }
        })
    }

    /// Polls with an inspection while the same holder has the lock. A round could occupy a node that the holder lacks.
    pub(super) fn check_holder(&mut self) -> BoxFuture<'_, Step> {
        Box::pin(async move {
            // The next attempt reports a change of the node set.
            if self.client.driver.health.as_ref().is_some_and(|health| health.replaced().is_some()) {
                return Step::Attempt;
            }

            let inspection = self.inspect_slots().await;
            // The latest round has requested one slot, so its votes name the holder of that slot only.
            let is_full = inspection.iter().all(|slot| slot.holder().is_some());
            let is_same_holder = self.latest_votes().iter().any(|vote| match *vote {
                AcquireVote::Held { owner: Some(owner), .. } => {
                    inspection[self.slot()].view.is_held_by(owner)
                }
                _ => false,
            });
            if !is_full || !is_same_holder {
                return Step::Attempt;
            }

            self.waiter.on_same_holder(self.env().now(), self.env().jitter())
        })
    }

    /// The votes of the latest failed round, with the replies that came after its decision.
    fn latest_votes(&self) -> Vec<AcquireVote<OwnerId>> {
        self.failure.as_ref().map(RoundError::latest_votes).unwrap_or_default()
    }
}

/// Returns a slot that may be free, or `None` when it is time to poll. The order is random, so that waiters choose
/// different slots.
async fn until_one_is_free(watching: &mut [Watching], random: u64, poll_at: Instant) -> Option<usize> {
    let mut waits: Vec<BoxFuture<'_, Option<usize>>> = Vec::with_capacity(watching.len());
    for (slot, watches) in watching.iter_mut().enumerate() {
        waits.push(Box::pin(async move {
            let is_free = watches.until_free(poll_at).await;
            is_free.then_some(slot)
        }));
    }

    let first = random.checked_rem(waits.len() as u64)?;
    waits.rotate_left(first as usize);

    let (free_slot, _, _) = select_all(waits).await;
    free_slot
}
