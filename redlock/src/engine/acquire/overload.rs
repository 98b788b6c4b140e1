//! Waits until the nodes have room for a round, and decides when an acquisition has failed for lack of it.

use std::time::Duration;

use futures::future::BoxFuture;

use super::{Acquisition, NotAcquired, interruptible};
use crate::engine::dispatch::{Rank, Reservation, is_skipped};
use crate::engine::fleet::report::{NodeReport, NodeVote, had_no_time};
use crate::engine::hold::lease::RoundError;
use crate::engine::hold::line::Place;
use crate::id::Instant;
use crate::protocol::{CROWD, RoundFailure};

/// The time that a caller with a limit of retries waits for room, for each attempt that it has left. Two node timeouts
/// apply if they are longer.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

impl<'a> Acquisition<'a> {
    /// Whether many wait behind this caller in its line, and it has too little time left for a round.
    pub(super) fn should_leave_queue(&self) -> bool {
        self.request.budget().is_some_and(|budget| {
            self.head.as_ref().or(self.reader.as_ref()).map_or(0, Place::waiting) > CROWD
                && self.core.driver.dispatcher.is_too_late(budget)
        })
    }

    /// Leaves the line, and lets the rest of the wait limit pass.
    pub(super) fn leave_and_time_out(&mut self) -> BoxFuture<'_, NotAcquired> {
        Box::pin(async move {
            self.leave_queues();
            self.has_met_others |= self.failure.is_none();
            let never = std::future::pending::<std::convert::Infallible>();
            let Err(reason) = interruptible(self.core, self.request.deadline, never).await;
            reason
        })
    }

    /// Waits until a quorum of nodes has room.
    pub(super) fn pass_gate(&mut self) -> BoxFuture<'_, Result<Reservation<'a>, NotAcquired>> {
        Box::pin(async move {
            let (core, since) = (self.core, self.env().now());
            let (rank, budget) = match self.request.position.earlier {
                _ if self.has_met_others && self.failure.is_some() => (Rank::Refused, self.request.budget()),
                0 => (Rank::New, self.request.budget()),
                _ => (Rank::Begun, None),
            };
            let reservation =
                interruptible(core, self.give_up_at(since), core.driver.dispatcher.enter(rank, budget)).await;
            self.throttled = self.throttled.saturating_add(self.env().now().saturating_since(since));
            match reservation {
                Ok(Some(reservation)) => Ok(reservation),
                Ok(None) | Err(NotAcquired::GaveUp)
                    if self.request.max_retries.is_some() || self.is_overload_the_cause() =>
                {
                    Err(NotAcquired::Overloaded)
                }
                Ok(None) => Err(self.leave_and_time_out().await),
                Err(reason) => Err(reason),
            }
        })
    }

    /// The end of the wait for room, which has begun by `since`.
    fn give_up_at(&mut self, since: Instant) -> Option<Instant> {
        let since = *self.throttled_since.get_or_insert(since);
        let patience = self.request.max_retries.map(|retries| {
            let attempts_left = retries.saturating_sub(self.attempts().saturating_sub(1)).saturating_add(1);
            let each = QUEUE_TIMEOUT.max(self.request.options.terms.node_timeout.saturating_mul(2));
            since.saturating_add(each.saturating_mul(attempts_left))
        });
        [self.request.deadline, patience].into_iter().flatten().min()
    }

    /// Decides whether a round must be repeated, because nodes that it needed were not asked. That is no attempt.
    /// Fails if overload has used up the caller's time.
    pub(super) fn must_repeat(&mut self, failure: &RoundError) -> Result<bool, NotAcquired> {
        if failure.cause != RoundFailure::Unreachable || !had_no_time(&failure.nodes) {
            return Ok(false);
        }
        let (driver, now) = (&self.core.driver, self.env().now());
        let was_skipped =
            |node: &NodeReport| matches!(&node.vote, NodeVote::Failed(error) if is_skipped(error));
        if failure.nodes.iter().any(was_skipped) {
            self.throttled = self.throttled.saturating_add(now.saturating_since(failure.started));
            let has_time = self.give_up_at(failure.started).is_none_or(|at| now < at);
            return if has_time { Ok(true) } else { Err(NotAcquired::Overloaded) };
        }
        let is_overloaded = failure.cut_short
            && self.is_overload_the_cause()
            && driver.dispatcher.was_crowded_since(self.request.started);
        if is_overloaded { Err(NotAcquired::Overloaded) } else { Ok(false) }
    }

    fn is_overload_the_cause(&self) -> bool {
        (self.failure.is_none() && !self.has_met_others) || self.throttled > self.waited() / 2
    }
}
