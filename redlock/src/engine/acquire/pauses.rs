//! The waits between rounds. Each method carries out the [`Action`] that it is named after, and
//! returns the next one.

use std::future::poll_fn;
use std::task::Poll;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};

use super::Acquisition;
use super::rejoin::RejoinCheck;
use super::watching::Watching;
use crate::engine::deadline::before;
use crate::engine::hold::lease::RoundError;
use crate::id::Instant;
use crate::node::OwnerId;
use crate::protocol::{AcquireVote, Action, RoundFailure, yielding};

impl Acquisition<'_> {
    /// Pauses after a split vote. The replies that arrive meanwhile may show a holder.
    pub(super) fn back_off(&mut self, until: Instant) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            self.env().sleep_until(until).await;
            let votes = self.latest_votes();
            self.waiter.on_late_replies(&votes, self.env().now(), self.env().jitter())
        })
    }

    /// Gives the last attempt another round, if a missing node connects in time.
    pub(super) fn reconnect(&mut self) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            let Some(failure) = &self.failure else { return Action::GiveUp };
            let ttl = self.request.options.terms.ttl.get();
            let has_connected =
                self.client.driver.await_connections(&failure.nodes, ttl, self.request.deadline).await;
            if has_connected { Action::Round } else { Action::GiveUp }
        })
    }

    /// Sleeps until the next attempt. A release in this process, or nodes that become usable, end
    /// the sleep early.
    pub(super) fn sleep(&mut self, mut until: Instant) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            // The waiter is sleeping instead of waiting for notifications, so drop its watches.
            self.watching.clear();

            // Sleep longer if many local callers poll this name, so that they do not use up the CPU
            // that its holder needs.
            if let Some(retrier) = self.place.retrier() {
                // Subtract one, because the count includes this caller.
                let delay = self.waiter.slow_down_among(retrier.waiting() - 1);
                until = until.saturating_add(delay);
            }

            let lacks_nodes =
                self.failure.as_ref().is_some_and(|failure| failure.cause == RoundFailure::Unreachable);
            if !lacks_nodes {
                until = self.within_limit(until);
            }

            // Sleep longer while too few nodes are connected for a quorum. A reconnect ends the
            // sleep early.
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

            Action::Attempt
        })
    }

    /// Brings a poll forward if it would come too late for the wait limit.
    pub(super) fn within_limit(&self, poll_at: Instant) -> Instant {
        let Some(deadline) = self.request.deadline else { return poll_at };

        // Also consider the client's typical round, because a reader may have to pause before it
        // has timed a round of its own.
        let round_trip = self.waiter.last_round().max(self.client.driver.dispatcher.typical_round());
        yielding::last_poll(poll_at, deadline, round_trip, self.env().now())
    }

    /// Waits until the nodes report a free slot, this process releases one, or it is time to poll
    /// or to rejoin the queue.
    pub(super) fn watch(&mut self, poll_at: Instant) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            self.prepare_watches();
            let env = self.env();
            let has_left_queue = self.waiter.has_left_queue();
            let rejoin = match &self.failure {
                Some(round) if has_left_queue => Some(RejoinCheck::new(round, self.client.driver.quorum)),
                _ => None,
            };

            let random = env.jitter();
            let end = tokio::select! {
                biased;
                () = self.place.released_here() => return Action::Attempt,
                end = watch_slots(&mut self.watching, rejoin, random, poll_at) => end,
            };

            match end {
                WatchEnd::Free(slot) => self.waiter.on_notified(slot, env.now(), env.jitter()),
                WatchEnd::MayRejoin => self.waiter.rejoin(env.now(), env.jitter()),
                // Poll with a round rather than an inspection. The watches work again, and only a
                // round can show whether the waiter may rejoin the queue.
                WatchEnd::PollDue
                    if has_left_queue && self.watching.iter().all(Watching::can_quorum_notify) =>
                {
                    Action::Attempt
                }
                WatchEnd::PollDue => self.waiter.on_poll(&self.latest_votes(), env.now()),
            }
        })
    }

    /// Creates watches for each slot, unless they still exist from the previous wait.
    pub(super) fn prepare_watches(&mut self) {
        if !self.watching.is_empty() {
            return;
        }

        let mode = self.request.options.mode();
        let names = self.request.names();
        self.watching = names.iter().map(|name| Watching::new(&self.client.driver, name, mode)).collect();
    }

    /// Polls with a read-only inspection while the holder stays the same. A round could put our key
    /// on a node that lacks the holder's key, which would keep the holder from restoring it there.
    pub(super) fn check_holder(&mut self) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            // If the node set has been replaced, start an attempt, which reports that.
            if self
                .client
                .driver
                .restart_guard
                .as_ref()
                .is_some_and(|restart_guard| restart_guard.replaced().is_some())
            {
                return Action::Attempt;
            }

            let inspection = self.inspect_slots().await;
            // Check that all slots are still held. The owner can only be compared for the slot that
            // the latest round requested.
            let is_full = inspection.iter().all(|slot| slot.holder().is_some());
            let is_same_holder = self.latest_votes().iter().any(|vote| match *vote {
                AcquireVote::Held { owner: Some(owner), .. } => {
                    inspection[self.slot()].view.is_held_by(owner)
                }
                _ => false,
            });
            if !is_full || !is_same_holder {
                return Action::Attempt;
            }

            self.waiter.on_same_holder(self.env().now(), self.env().jitter())
        })
    }

    /// The votes of the latest failed round, with the replies that came after its decision.
    fn latest_votes(&self) -> Vec<AcquireVote<OwnerId>> {
        self.failure.as_ref().map(RoundError::latest_votes).unwrap_or_default()
    }
}

/// The reason why [`Action::Watch`] has ended.
enum WatchEnd {
    /// This slot may be free.
    Free(usize),
    MayRejoin,
    PollDue,
}

/// Waits until a slot may be free, a poll is due, or the waiter may rejoin the queue. The check
/// starts at a random slot, so that waiters choose different ones.
async fn watch_slots(
    watching: &mut [Watching],
    mut rejoin: Option<RejoinCheck<'_>>,
    random: u64,
    poll_at: Instant,
) -> WatchEnd {
    let mut waits: Vec<_> = watching.iter_mut().map(|slot| slot.until_free(poll_at)).enumerate().collect();
    let Some(first) = random.checked_rem(waits.len() as u64) else { return WatchEnd::PollDue };
    waits.rotate_left(first as usize);

    poll_fn(|context| {
        for (slot, wait) in &mut waits {
            if let Poll::Ready(is_free) = wait.poll_unpin(context) {
                return Poll::Ready(if is_free { WatchEnd::Free(*slot) } else { WatchEnd::PollDue });
            }
        }

        let Some(check) = &mut rejoin else { return Poll::Pending };
        let may_rejoin =
            check.is_met(context, &|node| waits.iter().all(|(_, wait)| wait.watching.can_notify(node)));
        if may_rejoin { Poll::Ready(WatchEnd::MayRejoin) } else { Poll::Pending }
    })
    .await
}
