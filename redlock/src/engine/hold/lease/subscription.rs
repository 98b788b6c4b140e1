//! Waits for a round or a release, and takes its result from the machine.

use std::sync::Arc;
use std::task::{Poll, Waker};

use super::Lease;
use super::subscribers::{Replies, Subscriber, Topic};
use crate::id::Instant;
use crate::protocol::ReleaseOutcome;
use crate::protocol::safety::lease::{Event, Outcome};
use crate::protocol::safety::session::{Conclusion, RoundId};

/// The handle with which a caller waits for the result of its [`Subscriber`]. Dropping it early
/// cancels an acquire or an extension, but not a release.
pub(super) struct Subscription<'a> {
    lease: &'a Arc<Lease>,
    /// `None` once the result is taken.
    topic: Option<Topic>,
    /// The start of the round, if it may be logged.
    started: Option<Instant>,
}

impl<'a> Subscription<'a> {
    pub(super) fn new(lease: &'a Arc<Lease>, topic: Topic) -> Self {
        Self { lease, topic: Some(topic), started: lease.driver.time_round() }
    }

    /// Waits for the result of a round.
    pub(super) async fn concluded(self, round: RoundId) -> (Conclusion, Replies) {
        let lease = self.lease;
        let started = self.started;

        self.until(|topic, waker| {
            // A grant is void if the client has given up all its leases since the first request.
            let event = Event::Conclude { round, may_acquire: lease.voided().is_none() };
            let result = lease.handle_with(event, |inner, outcome| {
                let Outcome::Concluded(Some(conclusion)) = outcome else {
                    inner.subscribers.swap_waker(topic, waker);
                    return None;
                };

                let subscriber = inner.subscribers.unsubscribe(topic)?;
                if topic == Topic::Acquire(round) && conclusion == Conclusion::Failed {
                    inner.subscribers.keep_collecting(round, &subscriber.replies);
                }
                Some((conclusion, subscriber))
            });

            if let Some(started) = started
                && let Some((conclusion, subscriber)) = &result
            {
                lease.log().votes(topic, started, Some(*conclusion), &subscriber.replies);
            }
            result
        })
        .await
    }

    /// Waits for the result of a release.
    pub(super) async fn released(self) -> (ReleaseOutcome, Replies) {
        let lease = self.lease;
        self.until(|topic, waker| {
            let mut inner = lease.inner();
            let outcome = inner.machine.session().release_outcome();
            if outcome == ReleaseOutcome::Pending {
                inner.subscribers.swap_waker(topic, waker);
                return None;
            }

            let subscriber = inner.subscribers.unsubscribe(topic)?;
            Some((outcome, subscriber))
        })
        .await
    }

    /// Calls `poll` with the task's waker until it has a result. Wakers are cloned and dropped
    /// outside of the mutex.
    async fn until<T>(
        mut self,
        poll: impl Fn(Topic, &mut Option<Waker>) -> Option<(T, Subscriber)>,
    ) -> (T, Replies) {
        std::future::poll_fn(|context| {
            let Some(topic) = self.topic else { return Poll::Pending };
            let mut waker = Some(context.waker().clone());
            let Some((result, subscriber)) = poll(topic, &mut waker) else { return Poll::Pending };

            // Clear the topic, so that dropping the subscription does not cancel the finished
            // round.
            self.topic = None;
            Poll::Ready((result, subscriber.replies))
        })
        .await
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let Some(topic) = self.topic else { return };

        // Avoid the mutex in a forked child, because one of the parent's threads may have held it
        // during the fork.
        if self.lease.is_forked() {
            return;
        }

        let subscriber = self.lease.inner().subscribers.unsubscribe(topic);
        if let Topic::Acquire(round) | Topic::Extend(round) = topic {
            self.lease.handle(Event::Cancel(round));
        }

        if let Some(started) = self.started
            && let Some(subscriber) = &subscriber
        {
            self.lease.log().votes(topic, started, None, &subscriber.replies);
        }
    }
}
