//! Waits for a round or a release. The caller is woken once, when the result is decided.

use std::task::{Poll, Waker};

use smallvec::SmallVec;

use super::{Inner, Lease};
use crate::engine::report::NodeVote;
use crate::id::Instant;
use crate::protocol::safety::session::{Conclusion, RoundId};
use crate::protocol::{NodeMask, ReleaseOutcome};

/// The subject of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topic {
    /// The round that acquires. If it fails, its late replies are still recorded.
    Acquire(RoundId),
    Extend(RoundId),
    Release,
}

#[derive(Debug)]
pub(super) struct Subscriber {
    topic: Topic,
    waker: Option<Waker>,
    replies: Replies,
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
            NodeVote::Granted => drop(self.granted.insert(node)),
            vote => self.others.push((node, vote)),
        }
    }

    /// The latest vote of each node.
    pub(super) fn votes(&self, nodes: usize) -> Vec<NodeVote> {
        (0..nodes).map(|node| self.vote(node)).collect()
    }

    fn vote(&self, node: usize) -> NodeVote {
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
        if let Some(subscriber) = self.subscribers.iter_mut().find(|subscriber| subscriber.topic == topic) {
            subscriber.replies.record(node, vote);
        }
    }

    /// Takes the wakers of the subscribers whose topic is decided.
    #[inline]
    pub(super) fn take_wakers(&mut self, now: Instant) -> SmallVec<[Waker; 1]> {
        let mut wakers = SmallVec::new();
        for Subscriber { topic, waker, .. } in &mut self.subscribers {
            let decided = waker.take_if(|_| match *topic {
                Topic::Acquire(round) | Topic::Extend(round) => self.session.is_decided(round, now),
                Topic::Release => self.session.release_outcome() != ReleaseOutcome::Pending,
            });
            if let Some(waker) = decided {
                wakers.push(waker);
            }
        }
        wakers
    }

    /// A vote of the failed acquire, even if it came after its decision.
    pub(super) fn late_vote(&self, node: usize) -> NodeVote {
        let subscriber =
            self.subscribers.iter().find(|subscriber| matches!(subscriber.topic, Topic::Acquire(_)));
        subscriber.map_or(NodeVote::Pending, |subscriber| subscriber.replies.vote(node))
    }

    fn unsubscribe(&mut self, topic: Topic) -> Option<Subscriber> {
        let index = self.subscribers.iter().position(|subscriber| subscriber.topic == topic)?;
        Some(self.subscribers.swap_remove(index))
    }
}

/// Waits for a round or a release. Deregisters on drop.
pub(super) struct Subscription<'a> {
    lease: &'a Lease,
    topic: Topic,
    is_done: bool,
}

impl<'a> Subscription<'a> {
    /// Subscribes. Call it before the requests are sent, so that no reply is missed.
    pub(super) fn new(lease: &'a Lease, inner: &mut Inner, topic: Topic) -> Self {
        inner.subscribers.push(Subscriber { topic, waker: None, replies: Replies::default() });
        Self { lease, topic, is_done: false }
    }

    /// Waits for the result of a round.
    pub(super) async fn concluded(self, round: RoundId) -> (Conclusion, Replies) {
        let lease = self.lease;
        let is_acquire = self.topic == Topic::Acquire(round);
        // The clock is read under the mutex. An earlier reading could revive a lock that was reported as lost.
        let conclude = |inner: &mut Inner| inner.session.conclude(round, lease.now());
        self.until(conclude, |conclusion| is_acquire && *conclusion == Conclusion::Failed).await
    }

    /// Waits for the result of a release.
    pub(super) async fn released(self) -> (ReleaseOutcome, Replies) {
        let outcome = |inner: &mut Inner| {
            Some(inner.session.release_outcome()).filter(|&outcome| outcome != ReleaseOutcome::Pending)
        };
        self.until(outcome, |_| false).await
    }

    async fn until<T>(
        mut self,
        decide: impl Fn(&mut Inner) -> Option<T>,
        wants_late_replies: impl Fn(&T) -> bool,
    ) -> (T, Replies) {
        let topic = self.topic;
        std::future::poll_fn(|context| {
            // Wakers are cloned and dropped outside of the mutex.
            let mut waker = Some(context.waker().clone());
            let mut inner = self.lease.inner();
            let Some(result) = decide(&mut inner) else {
                if let Some(subscriber) = inner.subscribers.iter_mut().find(|other| other.topic == topic) {
                    std::mem::swap(&mut subscriber.waker, &mut waker);
                }
                return Poll::Pending;
            };
            let mut subscriber = inner.unsubscribe(topic);
            let replies = subscriber
                .as_mut()
                .map(|subscriber| std::mem::take(&mut subscriber.replies))
                .unwrap_or_default();
            if wants_late_replies(&result) {
                inner.subscribers.push(Subscriber { topic, waker: None, replies: replies.clone() });
            }
            drop(inner);
            self.is_done = true;
            Poll::Ready((result, replies))
        })
        .await
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let adopts_stragglers = self.lease.driver.protections.adopt_stragglers();
        // In a forked child, a thread of the parent may have held the mutex.
        if (self.is_done && adopts_stragglers) || self.lease.was_left_by_fork() {
            return;
        }
        let mut inner = self.lease.inner();
        let subscriber = inner.unsubscribe(self.topic);
        if let Topic::Acquire(round) | Topic::Extend(round) = self.topic {
            inner.session.forget(round);
            if !adopts_stragglers {
                inner.forgotten = Some(round);
                inner.session.forget_awaited();
            }
        }
        drop(inner);
        drop(subscriber);
    }
}
