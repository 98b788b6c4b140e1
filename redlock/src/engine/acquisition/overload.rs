//! The waits that keep many callers from overloading the nodes: for earlier readers, for a round that another
//! caller makes, and for room among the rounds in flight.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Acquisition, NotAcquired, interruptible};
use crate::engine::coalescing::Member;
use crate::engine::deadline::before;
use crate::engine::lease::RoundError;
use crate::engine::queue::QueueTicket;
use crate::engine::readers::{ReaderTicket, ReaderWait};
use crate::engine::report::{NodeVote, had_no_time};
use crate::engine::throttle::RoundPermit;
use crate::node::OwnerId;
use crate::protocol::{CROWD, RoundFailure, Step};

/// The time that a caller with a limit of retries waits for room, for each attempt that it has left. Two node timeouts
/// apply if they are longer.
const PATIENCE: Duration = Duration::from_secs(1);

impl Acquisition<'_> {
    /// Waits until this reader may ask the nodes.
    pub(super) async fn wait_for_readers(&mut self) {
        let (core, env) = (self.core, self.env());
        let ticket = self.reader.get_or_insert_with(|| core.readers.enter(&self.request.key.name));
        while let Some(wait) = ticket.must_wait(env) {
            self.watching.clear();
            // Nobody would refresh the entry in the wait queue. The next ticket has the same time of arrival.
            if matches!(wait, ReaderWait::Behind(_)) {
                (self.enqueued, self.room) = (None, None);
            }
            Box::pin(wait.ended(env)).await;
        }
    }

    /// Tells the local queue of readers about a failed round. Returns a step if the reader must wait there.
    pub(super) fn requeue_reader(&self, failure: &RoundError) -> Option<Step> {
        let (ticket, env) = (self.reader.as_ref()?, self.env());
        let is_full = is_full(failure);
        let is_first = ticket.failed(|window| {
            if !is_full {
                return window.on_failure();
            }
            let (interval, now) = (self.core.settings.acquire_interval, env.now());
            window.on_full(interval, now.saturating_since(failure.started), now, env.jitter());
        });
        (is_full || !is_first).then_some(Step::Attempt)
    }

    /// Whether many wait behind this caller in the local queue, and it has too little time left for a round.
    pub(super) fn is_in_the_way(&self) -> bool {
        let Some(deadline) = self.request.deadline else { return false };
        let waiting = || {
            let of_readers = || self.reader.as_ref().map(ReaderTicket::waiting);
            self.head.as_ref().map(QueueTicket::waiting).or_else(of_readers).unwrap_or(0)
        };
        self.core.throttle.is_too_late(self.request.started, deadline, self.env().now()) && waiting() > CROWD
    }

    /// Leaves the local queue, and lets the rest of the wait limit pass.
    pub(super) async fn make_way(&mut self) -> NotAcquired {
        self.leave_queues();
        let Err(reason) = interruptible(
            self.core,
            self.request.deadline,
            std::future::pending::<std::convert::Infallible>(),
        )
        .await;
        reason
    }

    /// Waits for the refusal of another caller's round. Returns `None` if this one must ask itself.
    pub(super) async fn wait_for_refusal(
        &mut self,
        member: &Member<'_>,
        refusal: oneshot::Receiver<Arc<RoundError>>,
    ) -> Result<Option<RoundError>, NotAcquired> {
        let env = self.env();
        let stalled_at = env.now().saturating_add(self.request.options.terms.node_timeout);
        match interruptible(self.core, self.request.deadline, before(env, Some(stalled_at), refusal)).await? {
            Some(refusal) => Ok(refusal.ok().map(Arc::unwrap_or_clone)),
            None => {
                member.pass_active();
                Ok(None)
            }
        }
    }

    /// Waits until the client has room for another round.
    pub(super) async fn wait_for_room(&mut self) -> Result<RoundPermit, NotAcquired> {
        let (core, since) = (self.core, self.env().now());
        let patience = self.request.max_retries.map(|retries| {
            let attempts_left = retries.saturating_sub(self.attempts().saturating_sub(1)).saturating_add(1);
            let each = PATIENCE.max(self.request.options.terms.node_timeout.saturating_mul(2));
            since.saturating_add(each.saturating_mul(attempts_left))
        });
        let give_up_at = [self.request.deadline, patience].into_iter().flatten().min();
        let times = self.request.deadline.map(|deadline| (self.request.started, deadline));
        let permit = interruptible(core, give_up_at, core.throttle.enter(times)).await;
        self.throttled = self.throttled.saturating_add(self.env().now().saturating_since(since));
        match permit {
            Ok(Some(permit)) => Ok(permit),
            Ok(None) | Err(NotAcquired::GaveUp) if patience.is_some() || self.was_mostly_throttled() => {
                Err(NotAcquired::Overloaded)
            }
            Ok(None) => Err(self.make_way().await),
            Err(reason) => Err(reason),
        }
    }

    /// Whether a round has failed because the wait for room had used up its time.
    pub(super) fn is_due_to_overload(&self, failure: &RoundError) -> bool {
        failure.cut_short
            && failure.cause == RoundFailure::Unreachable
            && self.was_mostly_throttled()
            && failure.nodes.iter().any(|node| node.is_silent())
            && had_no_time(&failure.nodes)
    }

    fn was_mostly_throttled(&self) -> bool {
        self.throttled > self.waited() / 2
    }
}

/// Whether a reader was refused because other readers have all entries.
fn is_full(failure: &RoundError) -> bool {
    let mut refusals = failure.nodes.iter().filter_map(|node| match &node.vote {
        NodeVote::Refused(refusal) => Some(refusal.owner),
        _ => None,
    });
    matches!(failure.cause, RoundFailure::Held { .. } | RoundFailure::Split)
        && refusals.any(|owner| owner == Some(OwnerId::SHARED))
}
