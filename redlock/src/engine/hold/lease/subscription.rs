//! Waits for a round or a release. The caller is woken once, when the result is decided.

use std::sync::Arc;
use std::task::{Poll, Waker};

use smallvec::SmallVec;

use super::acquire::acquire_vote;
use super::{Inner, Lease};
use crate::engine::fleet::report::NodeVote;
use crate::id::Instant;
use crate::protocol::safety::lease::{Event, Outcome};
use crate::protocol::safety::session::{Conclusion, RoundId};
use crate::protocol::{AcquireVote, NodeMask, ReleaseOutcome};

/// The subject of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    /// The round that acquires. If it fails, its late replies are still recorded.
    Acquire(RoundId),
    /// One round of extensions.
    Extend(RoundId),
    /// A release whose caller waits for the confirmation.
    Release,
}

/// A caller that is waiting for a round or a release, with the replies collected for it so far.
#[derive(Debug)]
pub(super) struct Subscriber {
    topic: Topic,
    waker: Option<Waker>,
    replies: Replies,
}

impl Subscriber {
    /// Creates a subscriber. Register it before sending the requests, so that it sees every reply.
    pub(super) fn new(topic: Topic) -> Self {
        Self { topic, waker: None, replies: Replies::default() }
    }
}

/// The replies of the nodes. Usually all have granted, and nothing is allocated.
#[derive(Debug, Default, Clone)]
pub(super) struct Replies {
    granted: NodeMask,
    others: Vec<(usize, NodeVote)>,
}

impl Replies {
    fn record(&mut self, node: usize, vote: NodeVote) {
        match vote {
            NodeVote::Granted => {
                self.granted.insert(node);
            }
            vote => self.others.push((node, vote)),
        }
    }

    /// The latest vote of each node.
    pub(super) fn votes(&self, nodes: usize) -> Vec<NodeVote> {
        (0..nodes).map(|node| self.vote(node)).collect()
    }

    /// The vote of one node. A later refusal or error, for example from a failed raise, overrides
    /// its grant.
    pub(super) fn vote(&self, node: usize) -> NodeVote {
        match self.others.iter().rfind(|&&(of, _)| of == node) {
            Some((_, vote)) => vote.clone(),
            None if self.granted.contains(node) => NodeVote::Granted,
            None => NodeVote::Pending,
        }
    }
}

impl Inner {
    /// Records a vote for the subscriber of this topic.
    pub(super) fn publish(&mut self, topic: Topic, node: usize, vote: NodeVote) {
        if let Some(subscriber) = self.subscriber_of(topic) {
            subscriber.replies.record(node, vote);
        }
    }

    /// Whether some nodes have granted an acquire, and others have refused it because of another
    /// caller.
    pub(super) fn is_split(&mut self, round: RoundId) -> bool {
        let Some(Subscriber { replies, .. }) = self.subscriber_of(Topic::Acquire(round)) else {
            return false;
        };
        let is_contention =
            |vote| matches!(acquire_vote(vote), AcquireVote::Held { .. } | AcquireVote::Queued);

        replies.others.iter().any(|(_, vote)| is_contention(vote)) && replies.granted.len() > 0
    }

    fn subscriber_of(&mut self, topic: Topic) -> Option<&mut Subscriber> {
        self.subscribers.iter_mut().find(|subscriber| subscriber.topic == topic)
    }

    /// Whether a caller is waiting to be woken. This is usually false for replies that arrive after
    /// the quorum.
    pub(super) fn is_awaited(&self) -> bool {
        self.subscribers.iter().any(|subscriber| subscriber.waker.is_some())
    }

    /// Takes the wakers of the subscribers whose topic is decided.
    #[inline]
    pub(super) fn take_wakers(&mut self, now: Instant) -> SmallVec<Waker, 1> {
        let session = self.machine.session();
        let mut wakers = SmallVec::new();

        for subscriber in &mut self.subscribers {
            if subscriber.waker.is_none() {
                continue;
            }

            let is_decided = match subscriber.topic {
                Topic::Acquire(round) | Topic::Extend(round) => session.is_decided(round, now),
                Topic::Release => session.release_outcome() != ReleaseOutcome::Pending,
            };
            if is_decided && let Some(waker) = subscriber.waker.take() {
                wakers.push(waker);
            }
        }

        wakers
    }

    /// This node's vote in the failed acquire, even if it arrived after the round was decided.
    pub(super) fn late_vote(&self, node: usize) -> NodeVote {
        let subscriber =
            self.subscribers.iter().find(|subscriber| matches!(subscriber.topic, Topic::Acquire(_)));
        subscriber.map_or(NodeVote::Pending, |subscriber| subscriber.replies.vote(node))
    }

    /// Swaps the waker of a subscriber. The caller drops the old one after the mutex is released.
    fn swap_waker(&mut self, topic: Topic, waker: &mut Option<Waker>) {
        if let Some(subscriber) = self.subscriber_of(topic) {
            std::mem::swap(&mut subscriber.waker, waker);
        }
    }

    /// Goes on recording the votes of a failed acquire, because late replies show the caller whom
    /// to wait for.
    pub(super) fn keep_collecting(&mut self, round: RoundId, replies: &Replies) {
        self.subscribers.push(Subscriber {
            topic: Topic::Acquire(round),
            waker: None,
            replies: replies.clone(),
        });
    }

    /// Removes a subscriber. The caller drops it after the mutex is released.
    fn unsubscribe(&mut self, topic: Topic) -> Option<Subscriber> {
        let index = self.subscribers.iter().position(|subscriber| subscriber.topic == topic)?;
        Some(self.subscribers.swap_remove(index))
    }
}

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
                    inner.swap_waker(topic, waker);
                    return None;
                };

                let subscriber = inner.unsubscribe(topic)?;
                if topic == Topic::Acquire(round) && conclusion == Conclusion::Failed {
                    inner.keep_collecting(round, &subscriber.replies);
                }
                Some((conclusion, subscriber))
            });

            if let Some(started) = started
                && let Some((conclusion, subscriber)) = &result
            {
                lease.log_votes(topic, started, Some(*conclusion), &subscriber.replies);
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
                inner.swap_waker(topic, waker);
                return None;
            }

            let subscriber = inner.unsubscribe(topic)?;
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

        let subscriber = self.lease.inner().unsubscribe(topic);
        if let Topic::Acquire(round) | Topic::Extend(round) = topic {
            self.lease.handle(Event::Cancel(round));
        }

        if let Some(started) = self.started
            && let Some(subscriber) = &subscriber
        {
            self.lease.log_votes(topic, started, None, &subscriber.replies);
        }
    }
}
