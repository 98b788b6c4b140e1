//! Sends one round of extensions, and reports its result.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::descriptions::Sending;
use super::replies::VoteRequest;
use super::requests::{Route, leeway};
use super::state::LockState;
use super::subscribers::Topic;
use super::subscription::Subscription;
use super::{Lease, Renewals};
use crate::engine::fleet::report::{NodeReport, NodeVote};
use crate::engine::hold::error::{ExtendError, renewal_end};
use crate::id::Instant;
use crate::node::{Description, ExtendRequest, NodeRequest, Raise};
use crate::protocol::safety::lease::{Event, Extension, LeaseMachine, Length};
use crate::protocol::safety::session::Conclusion;
use crate::protocol::{Envelope, LostReason, RequestKind};

impl Lease {
    /// Extends the lease, and returns the end of its validity.
    ///
    /// Cancel safe: the requests of a dropped future affect only this owner's keys, and only within
    /// the old validity. Keys that they restore are released with the rest.
    pub(crate) fn extend(
        self: &Arc<Self>,
        length: Length,
        kind: RequestKind,
    ) -> BoxFuture<'_, Result<Instant, ExtendError>> {
        Box::pin(async move {
            self.state().held()?;

            let meters = &self.driver.meters;
            let began = meters.now(self.env());
            let result = self.run_rounds(length, kind).await;
            meters.extended(began, self.env(), renewal_end(&result));
            result
        })
    }

    /// Runs a round of extensions, and repeats it in two cases. It is repeated once if new servers
    /// had to be checked before their votes could count. It is also repeated whenever the caller
    /// was polled too late, unless it only had to store a description.
    async fn run_rounds(self: &Arc<Self>, length: Length, kind: RequestKind) -> Result<Instant, ExtendError> {
        let mut may_await_vetting = true;
        loop {
            let deadline = self.inner().machine.session().valid_until();
            let result = self.round(length, kind).await;
            let Err(ExtendError::Failed { nodes, .. }) = &result else { return result };

            if may_await_vetting {
                may_await_vetting = false;
                if self.await_vetting(nodes).await && self.may_repeat(kind) {
                    continue;
                }
            }

            // Do not record a failed renewal if the only problem is that the caller was polled
            // late.
            let grants = nodes.iter().filter(|node| node.vote == NodeVote::Granted).count();
            // Detect a late poll. Even with a quorum of grants, a round fails if its result is read
            // after the previous validity has ended, or after the one that it has asked for.
            let has_quorum = grants >= self.driver.quorum.size();
            let is_late = has_quorum || self.now() >= deadline;
            if !is_late || self.state().held().is_err() {
                self.record_failure(nodes);
            }

            // If the lease has ended, report that rather than the failed round.
            self.state().held()?;

            // Half a TTL is only requested to store a description. The nodes have done that,
            // however late their replies are read. The validity stays as the renewals have left it.
            if has_quorum && length == Length::HalfTtl {
                return Ok(self.inner().machine.session().valid_until());
            }

            // If the previous validity has ended and the lease is still held, another round must
            // have renewed it meanwhile, so try again. Do the same if only the caller was late.
            let was_renewed = self.now() >= deadline;
            let is_late_caller = has_quorum && kind != RequestKind::Renewal;
            if !was_renewed && !is_late_caller {
                return result;
            }
        }
    }

    /// Whether another round may start. The renewal limit and a stall stop renewals, but not
    /// explicit extensions.
    fn may_repeat(&self, kind: RequestKind) -> bool {
        kind != RequestKind::Renewal || self.inspect(LeaseMachine::may_renew)
    }

    /// Sends an extension to every node. Returns the new end of the validity if a quorum grants in
    /// time.
    async fn round(self: &Arc<Self>, length: Length, kind: RequestKind) -> Result<Instant, ExtendError> {
        let driver = &self.driver;
        let incarnations: Vec<_> = driver.nodes().iter().map(|node| node.incarnation()).collect();

        // The new validity counts from before the first request.
        let started = self.now();
        let (extension, description, sending) = {
            let mut inner = self.inner();
            let extension = inner.machine.extend(length, &incarnations, driver.drift, started);
            inner.subscribers.subscribe(Topic::Extend(extension.round));
            (
                extension,
                inner.info.stamped(extension.stamp, self.env()),
                Sending::begin(self, &mut inner.unsent),
            )
        };

        let round = extension.round;
        let subscription = Subscription::new(self, Topic::Extend(round));
        self.send_extensions(extension, description, kind, started);
        drop(sending);

        let (conclusion, replies) = subscription.concluded(round).await;
        match conclusion {
            Conclusion::Held { valid_until, .. } => {
                let took = self.now().saturating_since(started);
                let was_slow = kind == RequestKind::Renewal && took > self.node_timeout;
                let has_warned = self.handle_with(Event::Renewed(extension.covers), |inner, _| {
                    inner.renewals.on_success(was_slow)
                });

                Renewals::announce_success(self, has_warned);
                Ok(valid_until)
            }
            Conclusion::Lost(reason) => {
                // If the lease was already released or lost, report that instead.
                self.state().held()?;
                Err(ExtendError::Lost(reason))
            }
            // The node granted, but its counter revealed another holder. Report a loss rather than
            // a node failure.
            Conclusion::Failed if self.state() == LockState::Lost(LostReason::Superseded) => {
                Err(ExtendError::Lost(LostReason::Superseded))
            }
            Conclusion::Failed => {
                // Ask disconnected nodes to reconnect early, because the next round may need them.
                driver.hasten_connections();
                let nodes = driver.report(replies.votes(driver.nodes().len()));
                Err(ExtendError::Failed { name: self.name.clone(), nodes })
            }
        }
    }

    /// Dispatches the requests of an extension that the machine has begun.
    fn send_extensions(
        self: &Arc<Self>,
        extension: Extension,
        description: Option<Description>,
        kind: RequestKind,
        started: Instant,
    ) {
        let Extension { round, ttl, deadline, restore, raise_to, shortfall, .. } = extension;
        // Nodes keep the fencing counter for the TTL plus the retention. If this extension is
        // shorter than a full TTL, add the difference to the retention.
        let retention = self.retention.saturating_add(shortfall);

        let mut request = ExtendRequest::new(self.name.clone(), self.owner, ttl, deadline);
        request.mode = self.mode;
        request.fence = raise_to.map(|token| Raise::new(token.get(), retention));
        request.description = description;

        // A caller that extends the lock itself relies on getting the whole TTL.
        if kind == RequestKind::Renewal {
            request.leeway = self.inspect(|machine, _| leeway(&self.driver, machine, ttl, started));
        }

        let mut envelope = Envelope::new(kind, self.node_timeout, started);
        envelope.expires_at = envelope.expires_at.min(deadline);

        for (node, mut request) in std::iter::repeat_n(request, self.driver.nodes().len()).enumerate() {
            // With `restore`, a node that lacks the key creates it. The release must account for
            // such requests.
            request.restore = restore.contains(node);
            let creates_until = request.restore.then_some(deadline);
            let vote = VoteRequest { round, creates_until, is_extension: true };

            let route = Route { node, envelope, deadline: Some(deadline) };
            self.request(
                route,
                started,
                || request,
                NodeRequest::Extend,
                move |lease, reply| lease.on_vote(node, vote, reply),
            );
        }
    }

    /// Waits up to one node timeout for new servers to be checked, so that their votes can count.
    /// Returns whether another round is worthwhile.
    async fn await_vetting(&self, round: &[NodeReport]) -> bool {
        let deadline =
            self.inspect(|machine, now| now.saturating_add(self.node_timeout).min(machine.lost_at()));
        self.driver.await_new_servers(round, deadline).await && self.state().held().is_ok()
    }

    /// Marks the lease as suspect.
    fn record_failure(self: &Arc<Self>, nodes: &[NodeReport]) {
        let is_held = self.state().held().is_ok();
        let is_first = self.handle_with(Event::RenewalFailed, |inner, _| inner.renewals.on_failure(nodes));

        // Announce only the first of consecutive failures.
        if is_first && is_held {
            Renewals::announce_failure(self, nodes);
        }
    }
}
