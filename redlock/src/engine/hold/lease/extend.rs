//! Sends one round of extensions, and reports its result.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use super::Lease;
use super::requests::VoteRequest;
use super::subscription::{Subscriber, Subscription, Topic};
use crate::engine::fleet::report::{NodeReport, NodeVote, Nodes};
use crate::engine::hold::error::{ExtendError, renewal_end};
use crate::engine::hold::renewal::retry_pause;
use crate::id::Instant;
use crate::node::{ExtendRequest, NodeRequest, Raise};
use crate::protocol::safety::lease::{Extension, LeaseMachine, Length};
use crate::protocol::safety::session::Conclusion;
use crate::protocol::{Envelope, RequestKind};
use crate::telemetry::{LockEvent, events};

impl Lease {
    /// Extends the lease, and returns the end of its validity.
    ///
    /// Cancel safe: the requests of a dropped future affect only this owner's keys, and only within the old
    /// validity. Keys that they restore are released with the rest.
    pub(crate) fn extend(
        self: &Arc<Self>,
        length: Length,
        kind: RequestKind,
    ) -> BoxFuture<'_, Result<Instant, ExtendError>> {
        Box::pin(async move {
            self.state().held()?;
            let (env, meters) = (&*self.driver.env, &self.driver.meters);
            let began = meters.now(env);
            let mut may_await_vetting = true;
            let result = loop {
                let deadline = self.inner().machine.session().valid_until();
                let result = self.round(length, kind).await;
                let Err(ExtendError::Failed { nodes, .. }) = &result else { break result };
                let may_repeat = || kind != RequestKind::Renewal || self.inspect(LeaseMachine::may_renew);
                if std::mem::take(&mut may_await_vetting) && self.await_vetting(nodes).await && may_repeat() {
                    continue;
                }
                // A caller that reads its replies too late shows no fault of the renewals.
                let grants = nodes.iter().filter(|node| node.vote == NodeVote::Granted).count();
                let is_late = grants >= self.driver.quorum.size() || self.now() >= deadline;
                if !is_late || self.state().held().is_err() {
                    self.record_failure(nodes);
                }
                if let Err(ended) = self.state().held() {
                    break Err(ended);
                }
                // Otherwise the caller was polled too late for this round, and renewals have kept the lock meanwhile.
                if self.now() < deadline {
                    break result;
                }
            };
            meters.extended(began, env, renewal_end(&result));
            result
        })
    }

    async fn round(self: &Arc<Self>, length: Length, kind: RequestKind) -> Result<Instant, ExtendError> {
        let driver = &self.driver;
        let incarnations: Vec<_> = driver.nodes().iter().map(|node| node.incarnation()).collect();
        let started = self.now();
        let (Extension { round, ttl, deadline, restore, raise_to, shortfall }, description) = {
            let mut inner = self.inner();
            let extension = inner.machine.extend(length, &incarnations, driver.drift, started);
            inner.subscribers.push(Subscriber::new(Topic::Extend(extension.round)));
            (extension, inner.info.description())
        };
        let subscription = Subscription::new(self, Topic::Extend(round));
        let mut request = ExtendRequest::new(self.name.clone(), self.owner, ttl, deadline);
        request.mode = self.mode;
        request.fence =
            raise_to.map(|token| Raise::new(token.get(), self.retention.saturating_add(shortfall)));
        request.description = description;
        let mut envelope = Envelope::new(kind, self.node_timeout, started);
        envelope.expires_at = envelope.expires_at.min(deadline);
        for (node, mut request) in std::iter::repeat_n(request, incarnations.len()).enumerate() {
            request.restore = restore.contains(node);
            let vote =
                VoteRequest { round, creates_until: request.restore.then_some(deadline), is_extension: true };
            let request = move |callback| NodeRequest::Extend(request, callback);
            let on_reply = move |lease: &Arc<Self>, reply| lease.on_vote(node, vote, reply);
            self.request(node, envelope, started, Some(deadline), request, on_reply);
        }

        let (conclusion, replies) = subscription.concluded(round).await;
        match conclusion {
            Conclusion::Held { valid_until, .. } => {
                self.record_success();
                Ok(valid_until)
            }
            Conclusion::Lost(reason) => {
                self.state().held()?;
                Err(ExtendError::Lost(reason))
            }
            Conclusion::Failed => {
                driver.hasten_connections();
                let nodes = driver.report(replies.votes(driver.nodes().len()));
                Err(ExtendError::Failed { name: self.name.clone(), nodes })
            }
        }
    }

    /// The node timeout of a renewal. After a failure it includes a retry pause for each step of a request, because
    /// the nodes may be slow. Clients with longer timeouts may keep a queue on them, for example.
    pub(super) fn renewal_timeout(&self) -> Duration {
        let inner = self.inner();
        let pause = inner.failed_renewal.as_ref().map(|_| retry_pause(inner.machine.ttl().get()));
        drop(inner);
        let steps = || self.driver.nodes().iter().map(|node| node.abilities().steps).max().unwrap_or(1);
        self.node_timeout.saturating_add(pause.map_or(Duration::ZERO, |pause| pause.saturating_mul(steps())))
    }

    /// Waits for new servers, for one node timeout at most. Returns whether another round is worthwhile.
    async fn await_vetting(&self, round: &[NodeReport]) -> bool {
        let deadline =
            self.inspect(|machine, now| now.saturating_add(self.node_timeout).min(machine.lost_at()));
        self.driver.await_new_servers(round, deadline).await && self.state().held().is_ok()
    }

    fn record_success(&self) {
        let mut inner = self.inner();
        inner.failed_renewal = None;
        let has_warned = std::mem::take(&mut inner.has_warned);
        drop(inner);
        if has_warned {
            events::lock_healthy(&self.name);
        }
        self.changed.notify_waiters();
    }

    fn record_failure(&self, nodes: &[NodeReport]) {
        let has_ended = self.state().held().is_err();
        let mut inner = self.inner();
        let is_first = inner.failed_renewal.is_none() && !has_ended;
        inner.failed_renewal = Some(nodes.to_vec());
        let remaining = inner.machine.session().valid_until().saturating_since(self.now());
        drop(inner);
        if is_first {
            if self.may_log(LockEvent::RenewalFails) {
                self.inner().has_warned = true;
                events::lock_suspect(&self.name, remaining, Nodes(nodes));
            }
            self.changed.notify_waiters();
        }
    }
}
