//! Brings a waiter back into the wait queue after it left because too few nodes could notify it.
//!
//! The waiter keeps watching its lock, and rejoins once a quorum has accepted both those watches
//! and its latest round. Watches alone are not enough. For example, a full server accepts them but
//! fails each round, so the waiter would rejoin and leave in a loop. In that case the waiter's next
//! poll, at most 12 s later, shows whether the fault is over.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::future::{BoxFuture, MaybeDone, maybe_done};

use super::Acquisition;
use super::watching::Watching;
use crate::engine::fleet::report::NodeVote;
use crate::engine::hold::lease::RoundError;
use crate::id::Instant;
use crate::node::RefusalReason;
use crate::protocol::{Action, Quorum};

/// The condition for a return to the queue.
pub(super) struct RejoinCheck<'a> {
    quorum: Quorum,
    /// Each node's vote in the latest round. It can arrive after that round was decided.
    votes: Vec<MaybeDone<BoxFuture<'a, NodeVote>>>,
}

impl<'a> RejoinCheck<'a> {
    pub(super) fn new(round: &'a RoundError, quorum: Quorum) -> Self {
        let votes = (0..quorum.nodes()).map(|node| maybe_done(round.vote_of(node).boxed())).collect();
        Self { quorum, votes }
    }

    /// Whether a quorum of nodes has accepted both the waiter's watches and its latest round. If
    /// not, the task is woken when a missing vote arrives.
    ///
    /// `watches_all_slots` tells whether a node has accepted the watches for all slots. Checking
    /// one slot is not enough, because a Cluster spreads the slots of a semaphore over its masters.
    pub(super) fn is_met(
        &mut self,
        context: &mut Context<'_>,
        watches_all_slots: &dyn Fn(usize) -> bool,
    ) -> bool {
        let mut usable_nodes = 0;
        for (node, vote) in self.votes.iter_mut().enumerate() {
            if !watches_all_slots(node) || vote.poll_unpin(context).is_pending() {
                continue;
            }
            if Pin::new(vote).output_mut().is_some_and(|vote| can_lead_to_turn(vote)) {
                usable_nodes += 1;
            }
        }
        usable_nodes >= self.quorum.size()
    }
}

/// Whether the node has granted, or has named a holder or waiter that the caller can wait for.
fn can_lead_to_turn(vote: &NodeVote) -> bool {
    match vote {
        NodeVote::Granted => true,
        NodeVote::Refused(refusal) => matches!(refusal.reason, RefusalReason::Held | RefusalReason::Queued),
        NodeVote::Pending | NodeVote::Failed(_) => false,
    }
}

impl Acquisition<'_> {
    /// Carries out [`Action::SleepOrRejoin`], for a caller with a retry limit.
    pub(super) fn sleep_or_rejoin(&mut self, until: Instant) -> BoxFuture<'_, Action> {
        Box::pin(async move {
            let Some(round) = self.failure.clone() else { return self.sleep(until).await };
            let check = RejoinCheck::new(&round, self.client.driver.quorum);

            // Keep the watches alive across `sleep`, which would drop them. Setting them up can
            // take longer than one pause.
            self.prepare_watches();
            let mut watching = std::mem::take(&mut self.watching);
            tokio::select! {
                biased;
                () = until_met(check, &mut watching) => {}
                action = self.sleep(until) => {
                    self.watching = watching;
                    return action;
                }
            }

            let action = self.waiter.rejoin(self.env().now(), self.env().jitter());
            self.restore_shared_rank();
            action
        })
    }

    /// Replaces the shared ticket with one based on this caller's arrival time. A later caller may
    /// have drawn the existing ticket, which would put this caller too far back in the queue.
    fn restore_shared_rank(&mut self) {
        self.ticket.leave_with_shared(&self.place);
        self.ticket_for_round(self.client.driver.hint());
    }
}

/// Sets the missing watches, and completes when the waiter may rejoin.
async fn until_met(mut check: RejoinCheck<'_>, watching: &mut [Watching]) {
    watching.iter_mut().for_each(Watching::arm);

    poll_fn(|context| {
        for slot in &mut *watching {
            slot.poll_nodes(context);
        }

        let may_rejoin = check.is_met(context, &|node| watching.iter().all(|slot| slot.can_notify(node)));
        if may_rejoin { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}
