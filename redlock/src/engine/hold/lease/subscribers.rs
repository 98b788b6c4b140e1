//! Collects the replies for the callers that wait for a round or a release, and wakes each caller
//! once. The machine counts the votes, so these replies only explain its result.

use std::task::Waker;

use smallvec::SmallVec;

use super::failure::acquire_vote;
use crate::engine::fleet::report::NodeVote;
use crate::id::Instant;
use crate::protocol::safety::session::{LockSession, RoundId};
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
    pub(super) replies: Replies,
}

impl Subscriber {
    fn new(topic: Topic) -> Self {
        Self { topic, waker: None, replies: Replies::default() }
    }

    /// Takes the waker if the topic is decided.
    #[inline]
    fn take_waker(&mut self, session: &LockSession, now: Instant) -> Option<Waker> {
        self.waker.take_if(|_| match self.topic {
            Topic::Acquire(round) | Topic::Extend(round) => session.is_decided(round, now),
            Topic::Release => session.release_outcome() != ReleaseOutcome::Pending,
        })
    }
}

/// The replies of the nodes. Usually all have granted, and nothing is allocated.
#[derive(Debug, Default, Clone)]
pub(super) struct Replies {
    granted: NodeMask,
    others: Vec<(usize, NodeVote)>,
}

impl Replies {
    #[inline]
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

#[derive(Debug)]
pub(super) struct Subscribers(SmallVec<Subscriber, 1>);

impl Subscribers {
    /// A new lease is already subscribed to its first round, so that no reply is missed.
    #[inline]
    pub(super) fn of(topic: Topic) -> Self {
        Self(SmallVec::inline([Subscriber::new(topic)]))
    }

    /// Call this before sending the requests, so that the subscriber sees every reply.
    pub(super) fn subscribe(&mut self, topic: Topic) {
        self.0.push(Subscriber::new(topic));
    }

    /// Records a vote for the subscriber of this topic.
    #[inline]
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
        self.0.iter_mut().find(|subscriber| subscriber.topic == topic)
    }

    /// Whether a caller is waiting to be woken. This is false for most events.
    #[inline]
    pub(super) fn is_awaited(&self) -> bool {
        self.0.iter().any(|subscriber| subscriber.waker.is_some())
    }

    /// Takes the wakers of the subscribers whose topic is decided.
    pub(super) fn take_wakers(&mut self, session: &LockSession, now: Instant) -> Option<Wakers> {
        let mut wakers: Option<Wakers> = None;
        for subscriber in self.0.iter_mut() {
            let Some(waker) = subscriber.take_waker(session, now) else { continue };
            match &mut wakers {
                Some(wakers) => wakers.others.push(waker),
                None => wakers = Some(Wakers { first: waker, others: Vec::new() }),
            }
        }
        wakers
    }

    /// This node's vote in the failed acquire, even if it arrived after the round was decided.
    pub(super) fn late_vote(&self, node: usize) -> NodeVote {
        let subscriber = self.0.iter().find(|subscriber| matches!(subscriber.topic, Topic::Acquire(_)));
        subscriber.map_or(NodeVote::Pending, |subscriber| subscriber.replies.vote(node))
    }

    /// Swaps the waker of a subscriber. The caller drops the old one after the mutex is released.
    pub(super) fn swap_waker(&mut self, topic: Topic, waker: &mut Option<Waker>) {
        if let Some(subscriber) = self.subscriber_of(topic) {
            std::mem::swap(&mut subscriber.waker, waker);
        }
    }

    /// Goes on recording the votes of a failed acquire, because late replies show the caller whom
    /// to wait for.
    pub(super) fn keep_collecting(&mut self, round: RoundId, replies: &Replies) {
        self.0.push(Subscriber { topic: Topic::Acquire(round), waker: None, replies: replies.clone() });
    }

    /// Removes a subscriber. The caller drops it after the mutex is released.
    pub(super) fn unsubscribe(&mut self, topic: Topic) -> Option<Subscriber> {
        let index = self.0.iter().position(|subscriber| subscriber.topic == topic)?;
        Some(self.0.swap_remove(index))
    }
}

/// The tasks to wake. There is seldom more than one.
pub(super) struct Wakers {
    first: Waker,
    others: Vec<Waker>,
}

impl Wakers {
    pub(super) fn wake(self) {
        self.first.wake();
        self.others.into_iter().for_each(Waker::wake);
    }
}
