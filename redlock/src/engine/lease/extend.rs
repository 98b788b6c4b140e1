//! One round of extend: it counts only if a quorum answered before the old validity ended.

use std::sync::Arc;

use super::Lease;
use super::requests::VoteRequest;
use super::subscription::{Subscription, Topic};
use crate::engine::error::{ExtendError, renewal_end};
use crate::engine::report::{NodeReport, Nodes};
use crate::id::{FencingToken, Instant, Ttl};
use crate::node::{ExtendRequest, NodeRequest, Raise};
use crate::protocol::safety::session::{Conclusion, RoundRequest};
use crate::telemetry::events;

impl Lease {
    /// Runs one round and takes its result in.
    ///
    /// Cancel safe: requests of a dropped future may still prolong or restore the keys of this owner, never anybody else's, and
    /// never after the validity they were sent under; what they restore is released with the rest.
    pub(crate) async fn extend(self: &Arc<Self>) -> Result<Instant, ExtendError> {
        self.extend_by(1).await
    }

    /// The same without prolonging anything, unless less than half of the TTL is left: nodes wake all who wait for a key that changes.
    pub(super) async fn tell_nodes(self: &Arc<Self>) -> Result<Instant, ExtendError> {
        self.extend_by(2).await
    }

    /// Extends it for a hold with this TTL that is to begin.
    pub(crate) async fn extend_for(self: &Arc<Self>, ttl: Ttl) -> Result<Instant, ExtendError> {
        self.inner().holder.ttl = ttl;
        self.extend().await
    }

    /// Gives the hold that has it now the token `token`, which is greater than those of all holders before, and returns once a
    /// quorum stores it. It is handed over no more: the tokens behind it may be another's.
    pub(super) async fn raise_token(self: &Arc<Self>, token: FencingToken) -> Result<(), ExtendError> {
        let is_stored = self.inner().holder.raise_token(token);
        // Extending carries the token to the nodes.
        if is_stored { Ok(()) } else { self.extend().await.map(drop) }
    }

    /// Runs one round by a part of the TTL.
    async fn extend_by(self: &Arc<Self>, part: u32) -> Result<Instant, ExtendError> {
        self.state().held()?;
        let (env, meters) = (&*self.driver.env, &self.driver.meters);
        let began = meters.now(env);
        let result = loop {
            let deadline = self.inner().session.valid_until();
            match self.round(part).await {
                // The caller was polled too late for this round, and renewals have kept the lock meanwhile.
                Err(ExtendError::Failed { .. }) if self.now() >= deadline => {}
                result => break result,
            }
        };
        meters.extended(began, env, renewal_end(&result));
        result
    }

    async fn round(self: &Arc<Self>, part: u32) -> Result<Instant, ExtendError> {
        let driver = &self.driver;
        let protections = &driver.protections;
        let memories: Vec<_> = driver.nodes().iter().map(|node| node.incarnation()).collect();
        let started = self.now();
        let (round, subscription, request, restored) = {
            let mut inner = self.inner();
            let whole = inner.holder.ttl;
            let ttl = Ttl::new(whole.get() / part).unwrap_or(whole);
            let on_nodes = self.on_nodes(ttl);
            let deadline = inner.session.valid_until();
            let times = RoundRequest {
                deadline,
                keeps_for: driver.keeps_for(on_nodes),
                valid_until: driver.drift.valid_until(started, ttl, protections.drift_allowance()),
            };
            let (round, restored) = inner.session.extend(&times, &memories);
            let mut request = ExtendRequest::new(self.name.clone(), self.owner, on_nodes, deadline);
            request.mode = self.mode;
            // The tokens of the span belong to this lease up to the last, whoever has it.
            let token = if protections.fence_top() { inner.holder.top } else { inner.holder.token };
            // From now on, the counter is kept for as long as ever.
            let beyond = whole.get().saturating_sub(ttl.get());
            let raise = token.zip(self.fencing).filter(|_| protections.fence_extend());
            request.fence =
                raise.map(|(token, retention)| Raise::new(token.get(), retention.saturating_add(beyond)));
            request.description = inner.holder.info.description();
            (round, Subscription::new(self, &mut inner, Topic::Extend(round)), request, restored)
        };
        let give_up_at = started.saturating_add(self.node_timeout).min(request.deadline);
        for node in 0..driver.nodes().len() {
            let mut request = request.clone();
            request.restore = restored.contains(node);
            let creates_until = request.restore.then_some(request.deadline);
            let asked = VoteRequest { round, creates_until, is_extension: true };
            driver.submit(node, NodeRequest::Extend(request, self.vote_callback(node, asked)), give_up_at);
        }

        let (conclusion, replies) = subscription.concluded(round).await;
        match conclusion {
            Conclusion::Held { valid_until, .. } => {
                self.prolonged();
                Ok(valid_until)
            }
            Conclusion::Lost(reason) => {
                self.lose(reason);
                self.state().held()?;
                Err(ExtendError::Lost(reason))
            }
            Conclusion::Failed => {
                let nodes = driver.report(replies.votes(driver.nodes().len()));
                self.failed(&nodes);
                self.state().held()?;
                Err(ExtendError::Failed { name: self.name.clone(), nodes })
            }
        }
    }

    fn prolonged(&self) {
        let has_healed = self.inner().failed_renewal.take().is_some();
        if has_healed {
            events::lock_healthy(&self.name);
        }
        self.changed.notify_waiters();
    }

    fn failed(&self, nodes: &[NodeReport]) {
        let mut inner = self.inner();
        let is_first = inner.failed_renewal.is_none() && inner.session.end().is_none();
        inner.failed_renewal = Some(nodes.to_vec());
        let remaining = inner.session.valid_until().saturating_since(self.now());
        drop(inner);
        if is_first {
            events::lock_suspect(&self.name, remaining, Nodes(nodes));
            self.changed.notify_waiters();
        } else {
            events::renewal_attempt_failed(&self.name, Nodes(nodes));
        }
    }
}
