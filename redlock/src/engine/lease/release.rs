//! Release: to every node that may hold something of the owner, repeated until each is certain to hold nothing.

use std::sync::Arc;
use std::time::Duration;

use super::subscription::{Subscription, Topic};
use super::{Inner, Lease};
use crate::engine::report::{NodeReport, NodeVote};
use crate::env::jitter;
use crate::id::Instant;
use crate::node::{Refusal, RefusalReason};
use crate::protocol::safety::session::ReleaseState;
use crate::protocol::{Backoff, ReleaseOutcome, RoundFailure, Vote};

/// The first pause before a failed release is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a release.
#[derive(Debug)]
pub(crate) enum ReleaseResult {
    /// A quorum had it and has it no longer.
    Released,
    /// No quorum had it.
    NotHeld,
    /// Too few nodes answered in time.
    Unconfirmed(Vec<NodeReport>),
}

impl Lease {
    /// Sends the releases. An acquire that is sent after this call reaches each node behind them.
    pub(crate) fn release_in_background(self: &Arc<Self>) {
        self.begin_release(|inner, _| inner.session.close());
    }

    /// Ends and releases a granted lease that no caller has received.
    pub(crate) fn abandon(self: &Arc<Self>) {
        self.end();
        self.release_in_background();
    }

    /// Sends the releases. The future completes once a quorum has confirmed, or no longer can. The rest goes on in
    /// the background, also if the future is dropped.
    pub(crate) fn release(self: &Arc<Self>) -> impl Future<Output = ReleaseResult> {
        let subscription = self.begin_release(|inner, now| {
            inner.session.release(now);
            Subscription::new(self, inner, Topic::Release)
        });
        self.release_result(subscription)
    }

    /// Runs `close` on the session, and has the driver count the release until it is settled.
    fn begin_release<T>(self: &Arc<Self>, close: impl FnOnce(&mut Inner, Instant) -> T) -> T {
        // Count first: another thread may settle the release as soon as it has begun.
        self.driver.note_release();
        let (before, result) = self.update(|inner, now| (inner.session.release_state(), close(inner, now)));
        if before != ReleaseState::NotStarted {
            self.driver.note_settled();
        }
        result
    }

    /// Repeats failed releases after growing pauses, until every node is settled.
    pub(super) async fn retry_release(self: Arc<Self>) {
        let env = &*self.driver.env;
        let mut backoff = Backoff::new(RETRY_INTERVAL);
        while self.inner().session.release_state() != ReleaseState::Settled {
            let pause = backoff.pause(RoundFailure::Unreachable, jitter(env));
            env.sleep_until(env.now().saturating_add(pause)).await;
            self.update(|inner, _| inner.session.retry_releases());
        }
    }

    async fn release_result(&self, subscription: Subscription<'_>) -> ReleaseResult {
        let (outcome, replies) = subscription.released().await;
        match outcome {
            ReleaseOutcome::Released => ReleaseResult::Released,
            ReleaseOutcome::NotHeld => ReleaseResult::NotHeld,
            ReleaseOutcome::Unconfirmed | ReleaseOutcome::Pending => {
                let mut votes = replies.votes(self.driver.nodes().len());
                let inner = self.inner();
                for (node, vote) in votes.iter_mut().enumerate() {
                    match inner.session.release_vote(node) {
                        Some(Vote::Granted) => *vote = NodeVote::Granted,
                        Some(Vote::Taken | Vote::NotGranted) => {
                            *vote = NodeVote::Refused(Refusal::new(RefusalReason::Missing, None));
                        }
                        Some(Vote::Unknown) | None => {}
                    }
                }
                drop(inner);
                ReleaseResult::Unconfirmed(self.driver.report(votes))
            }
        }
    }
}
