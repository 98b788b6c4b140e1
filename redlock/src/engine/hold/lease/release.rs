//! Releases a lease for a caller that waits, and repeats failed releases.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Lease;
use super::subscription::{Subscriber, Subscription, Topic};
use crate::engine::deadline::before;
use crate::engine::fleet::report::{NodeVote, Nodes};
use crate::engine::hold::error::{ReleaseError, release_end};
use crate::id::Instant;
use crate::node::{Refusal, RefusalReason};
use crate::protocol::safety::lease::{Event, Outcome, State};
use crate::protocol::safety::session::ReleaseState;
use crate::protocol::{Backoff, LostReason, ReleaseOutcome, RoundFailure, Vote};
use crate::telemetry::{LockEvent, events};

/// The first pause before a failed release is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The number of repetitions at a lease's own pace.
const EARLY_RETRIES: u32 = 4;
/// Later ones come at multiples of this time. An outage leaves many releases, which so share a timer and a batch.
const RETRY_TICK: Duration = Duration::from_millis(500);
/// The same while a node may be reconnecting. Not every store reports its return.
const RECONNECT_TICK: Duration = Duration::from_millis(100);

impl Lease {
    /// Sends the releases at once. The future completes when a quorum has confirmed, or no longer can. The rest goes
    /// on in the background.
    pub(crate) fn release(self: &Arc<Self>) -> impl Future<Output = Result<(), ReleaseError>> {
        let (outcome, state) = self.step_with(Event::Release, |inner, outcome| {
            if outcome != Outcome::Refused {
                inner.subscribers.push(Subscriber::new(Topic::Release));
            }
            (outcome, inner.machine.state())
        });
        let subscription = (outcome != Outcome::Refused).then(|| Subscription::new(self, Topic::Release));
        let not_held = |reason| Err(ReleaseError::NotHeld { name: self.name.clone(), reason });
        async move {
            let was_held =
                if let State::Lost { reason, .. } = state { not_held(Some(reason)) } else { Ok(()) };
            // The keys stay for the minimum hold time.
            let Some(subscription) = subscription else { return was_held };
            let (confirmation, replies) = subscription.released().await;
            let result = was_held.and_then(|()| match confirmation {
                ReleaseOutcome::Released => Ok(()),
                // The requests of an earlier call have removed the keys.
                ReleaseOutcome::NotHeld if outcome == Outcome::Repeated => Ok(()),
                ReleaseOutcome::NotHeld => {
                    if self.may_log(LockEvent::NotHeld) {
                        events::lock_not_held(&self.name, LostReason::Missing);
                    }
                    not_held(None)
                }
                ReleaseOutcome::Unconfirmed | ReleaseOutcome::Pending => {
                    Err(self.unconfirmed(replies.votes(self.driver.nodes().len())))
                }
            });
            self.driver.meters.released(release_end(&result));
            result
        }
    }

    fn unconfirmed(&self, mut votes: Vec<NodeVote>) -> ReleaseError {
        let inner = self.inner();
        for (node, vote) in votes.iter_mut().enumerate() {
            match inner.machine.session().release_vote(node) {
                Some(Vote::Granted) => *vote = NodeVote::Granted,
                Some(Vote::Taken | Vote::NotGranted) => {
                    *vote = NodeVote::Refused(Refusal::new(RefusalReason::Missing, None));
                }
                Some(Vote::Unknown) | None => {}
            }
        }
        drop(inner);
        let mut nodes = self.driver.report(votes);
        nodes.iter_mut().for_each(|node| node.is_release = true);
        if self.may_log(LockEvent::Unconfirmed) {
            events::release_unconfirmed(&self.name, Nodes(&nodes));
        }
        ReleaseError::Unconfirmed { name: self.name.clone(), nodes }
    }

    /// Repeats failed releases after growing pauses, until every node is settled.
    pub(super) async fn retry_release(self: Arc<Self>) {
        let env = &*self.driver.env;
        let mut backoff = Backoff::new(RETRY_INTERVAL);
        let mut early_retries = 0..EARLY_RETRIES;
        while self.inner().machine.session().release_state() != ReleaseState::Settled {
            let retry_at = match early_retries.next() {
                Some(_) => env.now().saturating_add(backoff.pause(RoundFailure::Unreachable, env.jitter())),
                None if self.dead_at() > Some(env.now()) => env.now().next_tick(RECONNECT_TICK),
                None => env.now().next_tick(RETRY_TICK),
            };
            // A restarted server may still have the key, which keeps others from a quorum.
            before(env, Some(retry_at), self.driver.disconnected().until_reconnected()).await;
            // One slow failure can use up a node's time, so each node gets a second chance.
            if early_retries.start > 1 && self.dead_at().is_some_and(|at| at <= env.now()) {
                self.allow_shutdown();
            }
            self.step(Event::RetryReleases);
        }
    }

    /// The time from which only a dead minority is unsettled. Its keys keep nobody from a quorum.
    fn dead_at(&self) -> Option<Instant> {
        let nodes = self.inspect(|machine, now| machine.session().unsettled_nodes(now));
        self.driver.dispatcher.dead_at(&nodes)
    }

    pub(super) fn allow_shutdown(&self) {
        if self.delays_shutdown.swap(false, Ordering::SeqCst) {
            self.driver.uncount_release();
        }
    }
}
