//! One round of acquire. It asks every node, and succeeds when a quorum has granted and stores the fencing token.

use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::requests::VoteRequest;
use super::subscription::{Subscription, Topic};
use crate::engine::core::Core;
use crate::engine::holder::HolderInfo;
use crate::engine::report::{NodeReport, NodeVote, readiness_of};
use crate::engine::undelivered::UndeliveredLease;
use crate::engine::wait_queue::QueueEntries;
use crate::id::{FencingToken, Instant, LockName, OwnerToken, Ttl};
use crate::node::{AcquireRequest, Fence, LockMode, NodeRequest, OwnerId, RefusalReason};
use crate::protocol::safety::session::{Conclusion, RoundRequest};
use crate::protocol::{Ballot, RoundFailure, classify_failure};

/// The terms on which a lock is held.
#[derive(Debug, Clone)]
pub(crate) struct HoldOptions {
    pub(crate) mode: LockMode,
    pub(crate) ttl: Ttl,
    pub(crate) node_timeout: Duration,
    /// The time that nodes keep the key beyond the TTL.
    pub(crate) takeover_delay: Duration,
    /// The minimum time that nodes keep the key, even after a release.
    pub(crate) at_least: Option<Duration>,
    pub(crate) renew_limit: Option<Duration>,
    /// The retention of an unused fencing counter; `None` for no token.
    pub(crate) fencing: Option<Duration>,
    /// The number of further holders that need a token; `None` for no hand-over.
    pub(crate) handoff: Option<u32>,
    pub(crate) info: HolderInfo,
}

/// The input of one round.
pub(crate) struct Claim {
    pub(crate) name: LockName,
    pub(crate) owner: OwnerToken,
    /// The time of the nodes, which fencing counters follow.
    pub(crate) hint: u64,
    /// The entries of the ticket that the round carries.
    pub(crate) queue: Option<Arc<QueueEntries>>,
    /// The deadline of the acquisition.
    pub(crate) give_up_at: Option<Instant>,
}

pub(crate) enum RoundOutcome {
    Granted(UndeliveredLease),
    Failed(RoundError),
    /// Nothing was sent, because of a shutdown.
    ShutDown,
}

/// A failed round. Its grants are being released.
#[derive(Debug)]
pub(crate) struct RoundError {
    pub(crate) cause: RoundFailure,
    /// The replies at the time of the decision.
    pub(crate) nodes: Vec<NodeReport>,
    pub(crate) started: Instant,
    /// Whether the caller's deadline left the nodes less than their timeout.
    pub(crate) cut_short: bool,
    lease: Arc<Lease>,
}

impl RoundError {
    /// Whether an operator must change a setting or a key, so that waiting does not help.
    pub(crate) fn is_permanent(&self) -> bool {
        self.cause == RoundFailure::Unreachable
            && readiness_of(&self.nodes).is_some_and(|readiness| readiness.needs_people())
    }

    pub(crate) fn ballots(&self) -> Vec<Ballot<OwnerId>> {
        self.nodes.iter().map(|node| ballot(&node.vote)).collect()
    }

    /// Waits for the vote of one node, which may come after the decision.
    pub(crate) async fn vote_of(&self, node: usize) -> NodeVote {
        loop {
            let changed = self.lease.changed.notified();
            let vote = self.lease.inner().late_vote(node);
            match vote {
                NodeVote::Pending => changed.await,
                vote => return vote,
            }
        }
    }

    /// The ballots, including replies that came after the decision.
    pub(crate) fn latest_ballots(&self) -> Vec<Ballot<OwnerId>> {
        let inner = self.lease.inner();
        (0..self.nodes.len()).map(|node| ballot(&inner.late_vote(node))).collect()
    }
}

fn ballot(vote: &NodeVote) -> Ballot<OwnerId> {
    match vote {
        NodeVote::Granted => Ballot::Granted,
        NodeVote::Pending => Ballot::Pending,
        NodeVote::Failed(_) => Ballot::Unusable,
        NodeVote::Refused(refusal) => match refusal.reason {
            RefusalReason::Stale | RefusalReason::Quarantined => Ballot::Unusable,
            RefusalReason::Queued => Ballot::Queued,
            _ => Ballot::Held { owner: refusal.owner, remaining: refusal.remaining },
        },
    }
}

impl Lease {
    /// Runs one round.
    ///
    /// Cancel safe: a dropped future releases every node that was asked, in the background.
    pub(crate) async fn acquire(core: &Core, claim: Claim, options: &HoldOptions) -> RoundOutcome {
        let driver = &core.driver;
        let Claim { owner, hint, give_up_at, .. } = claim;
        let (lease, started) = Self::new(driver, claim, options);
        let timeout_at = started.saturating_add(options.node_timeout);
        let deadline = give_up_at.unwrap_or(timeout_at).min(timeout_at);
        let ttl = lease.on_nodes(options.ttl);
        let times = RoundRequest {
            deadline,
            keeps_for: driver.keeps_for(ttl),
            valid_until: driver.drift.valid_until(started, options.ttl, driver.protections.drift_allowance()),
        };
        let mut request = AcquireRequest::new(lease.name.clone(), owner, ttl, deadline);
        request.mode = options.mode;
        request.place = lease.queue.as_ref().map(|entries| entries.place.clone());
        let span = u64::from(options.handoff.unwrap_or(0)) + 1;
        request.fence = options.fencing.map(|retention| Fence::new(hint, span, retention));

        // Every node counts as asked before the first request is sent, so that a release misses none.
        let (round, subscription) = {
            let mut inner = lease.inner();
            request.description = inner.holder.info.description();
            let round = inner.session.acquire(&times, options.fencing.is_some());
            (round, Subscription::new(&lease, &mut inner, Topic::Acquire(round)))
        };
        let Some(undelivered) = core.undelivered.register(&lease, None) else {
            return RoundOutcome::ShutDown;
        };
        let vote = VoteRequest { round, creates_until: Some(deadline), is_extension: false };
        for (node, request) in std::iter::repeat_n(request, driver.nodes().len()).enumerate() {
            driver.submit(node, NodeRequest::Acquire(request, lease.vote_callback(node, vote)), deadline);
        }

        let (conclusion, replies) = subscription.concluded(round).await;
        // The validity is void if our clock was found wrong meanwhile.
        if let Conclusion::Held { token, .. } = conclusion
            && driver.own_moves() == lease.own_moves
        {
            let now = driver.env.now();
            let top = token.and_then(FencingToken::new);
            lease.inner().holder.granted(top, now.saturating_since(started), now);
            driver.meters.held();
            if let Some(health) = &driver.health {
                health.usage.note_use();
            }
            return RoundOutcome::Granted(undelivered);
        }
        drop(undelivered);
        let votes = replies.votes(driver.nodes().len());
        let cause = classify_failure(&votes.iter().map(ballot).collect::<Vec<_>>(), driver.quorum);
        // The deadline may also have ended a raise, which has a timeout of its own.
        let cut_short = give_up_at.is_some_and(|at| at < timeout_at || at <= driver.env.now());
        RoundOutcome::Failed(RoundError { cause, nodes: driver.report(votes), started, cut_short, lease })
    }
}
