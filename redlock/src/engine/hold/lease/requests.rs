//! Sends the requests of a lease.
//!
//! Each callback keeps the lease alive, so requests are still tracked after the caller is
//! cancelled.

use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::renewals::renewal_timeout;
use crate::engine::dispatch::submit;
use crate::engine::fleet::Driver;
use crate::engine::fleet::release_hold::ReleaseHold;
use crate::id::{Instant, Ttl};
use crate::node::{NodeError, NodeRequest, Raise, RaiseRequest, ReleaseRequest, ReplyNotice, ReplyTo};
use crate::protocol::renewal_pace::spare_validity;
use crate::protocol::safety::lease::LeaseMachine;
use crate::protocol::safety::session::{NextRequest, RoundId};
use crate::protocol::{Envelope, RequestKind, Sent};

/// Where a request goes, and how long it may take.
pub(super) struct Route {
    pub(super) node: usize,
    pub(super) envelope: Envelope,
    /// The node timeout starts only when the request is actually sent, but never runs past this.
    pub(super) deadline: Option<Instant>,
}

impl Lease {
    /// Dispatches the request that `build` returns, or leaves it in the node's outbox.
    #[inline]
    pub(super) fn request<R: Send + 'static, T: 'static>(
        self: &Arc<Self>,
        route: Route,
        now: Instant,
        build: impl FnOnce() -> R,
        wrap: impl FnOnce(R, ReplyTo<T>) -> NodeRequest + Send + 'static,
        on_reply: impl FnOnce(&Arc<Self>, Result<T, NodeError>) + Send + 'static,
    ) {
        let Route { node, envelope, deadline } = route;
        let dispatcher = &self.driver.dispatcher;
        let timeout =
            if envelope.kind == RequestKind::Renewal { renewal_timeout(self) } else { self.node_timeout };
        // Check whether this request may have to wait for replicas, as extensions do behind
        // Sentinel. Explicit extensions have the kind `FollowUp`.
        let may_extend = matches!(envelope.kind, RequestKind::Renewal | RequestKind::FollowUp);
        let awaits_replicas = may_extend && self.driver.abilities(node).awaits_replicas;

        if let Some(sent) = dispatcher.try_send(node, &envelope, now) {
            let give_up_at = reply_deadline(&sent, timeout, deadline);
            let (callback, notice) = self.callback(node, sent, awaits_replicas, on_reply);
            return self.submit(node, wrap(build(), callback), notice, give_up_at);
        }

        // The node's outbox runs this job when it sends the request, or when it skips it.
        let lease = Arc::clone(self);
        let request = build();
        let job = move |sent| match sent {
            Ok(sent) => {
                let give_up_at = reply_deadline(&sent, timeout, deadline);
                let (callback, notice) = lease.callback(node, sent, awaits_replicas, on_reply);
                lease.submit(node, wrap(request, callback), notice, give_up_at);
            }
            Err(error) => on_reply(&lease, Err(error)),
        };
        dispatcher.enqueue(node, &self.name, envelope, now, Box::new(job));
    }

    /// Creates the callback of a request, which frees its capacity and then calls `on_reply`.
    ///
    /// Waiting for replicas does not load the node. So such a request also gets a notice, which
    /// frees its capacity as soon as the master has replied.
    #[inline]
    fn callback<T: 'static>(
        self: &Arc<Self>,
        node: usize,
        sent: Sent,
        awaits_replicas: bool,
        on_reply: impl FnOnce(&Arc<Self>, Result<T, NodeError>) + Send + 'static,
    ) -> (ReplyTo<T>, Option<ReplyNotice>) {
        let lease = Arc::clone(self);
        if !awaits_replicas {
            let callback: ReplyTo<T> = Box::new(move |reply| {
                lease.driver.dispatcher.finish(node, sent, reply.as_ref().err());
                on_reply(&lease, reply);
            });
            return (callback, None);
        }

        // Only the first call of a notice has an effect.
        let dispatcher = Arc::clone(&self.driver.dispatcher);
        let notice = ReplyNotice::new(move |error| dispatcher.finish(node, sent, error));
        let fallback = notice.clone();
        let callback: ReplyTo<T> = Box::new(move |reply| {
            fallback.send(reply.as_ref().err());
            on_reply(&lease, reply);
        });
        (callback, Some(notice))
    }

    // A call would copy the request once more.
    #[inline(always)]
    fn submit(
        &self,
        node: usize,
        mut request: NodeRequest,
        notice: Option<ReplyNotice>,
        give_up_at: Instant,
    ) {
        if let NodeRequest::Extend(extension, _) = &mut request {
            extension.notice = notice;
        }
        submit(self.env(), &self.driver.nodes()[node], request, give_up_at);
    }

    /// Dispatches a request that the machine has decided on.
    pub(super) fn send(self: &Arc<Self>, request: NextRequest, now: Instant) {
        match request {
            NextRequest::Raise { node, round, to, deadline } => {
                self.send_raise(node, round, to, deadline, now)
            }
            NextRequest::Release { node, unknown_until } => self.send_release(node, unknown_until, now),
        }
    }

    /// Raises the fencing counter of one node to `counter`.
    fn send_raise(
        self: &Arc<Self>,
        node: usize,
        round: RoundId,
        counter: u64,
        deadline: Instant,
        now: Instant,
    ) {
        let raise = Raise::new(counter, self.retention);
        let ttl = self.inspect(|machine, now| machine.on_nodes(machine.ttl(), now));
        let mut request = RaiseRequest::new(self.name.clone(), self.owner, ttl, deadline, raise);
        request.mode = self.mode;
        request.leeway = self.inspect(|machine, now| leeway(&self.driver, machine, ttl, now));

        // A raise is part of the acquisition, so the caller's wait limit ends it too.
        let give_up_at = self.give_up_at.map_or(deadline, |at| at.min(deadline));
        let mut envelope = Envelope::new(RequestKind::FollowUp, self.node_timeout, now);
        envelope.expires_at = envelope.expires_at.min(give_up_at);

        let route = Route { node, envelope, deadline: Some(give_up_at) };
        self.request(
            route,
            now,
            || request,
            NodeRequest::Raise,
            move |lease, reply| lease.on_raise(node, round, reply),
        );
    }

    /// Removes the key from one node. `unknown_until` is set if an earlier request has an unknown
    /// effect, and may still create the key until that time.
    fn send_release(self: &Arc<Self>, node: usize, unknown_until: Option<Instant>, now: Instant) {
        let mut request = ReleaseRequest::new(self.name.clone(), self.owner, unknown_until);
        request.mode = self.mode;

        // The same request can remove the holder's entry from the wait queue.
        if let Some(entries) = &self.queue {
            request.leaving = entries.take_for_release(node, self.owner);
        }
        let is_leaving = request.leaving.is_some();
        let hold = ReleaseHold::attach(&self.driver, node, &mut request.hold);

        // Let the release wait in the outbox for up to a TTL, because it is useful until the key
        // expires.
        let mut envelope = Envelope::new(RequestKind::Release(self.owner), self.node_timeout, now);
        envelope.expires_at = now.saturating_add(self.ttl);

        let route = Route { node, envelope, deadline: None };
        self.request(
            route,
            now,
            || request,
            NodeRequest::Release,
            move |lease, reply| {
                if let Some(hold) = hold
                    && reply.is_ok()
                {
                    hold.begin(&lease.driver);
                }
                lease.on_release(node, reply, is_leaving);
            },
        );
    }
}

/// How much validity a round that asks for `key_time` may give up. Only a node behind Sentinel
/// takes any.
#[inline]
pub(super) fn leeway(driver: &Driver, machine: &LeaseMachine, key_time: Ttl, now: Instant) -> Duration {
    if !driver.awaits_replicas {
        return Duration::ZERO;
    }

    machine.leeway(spare_validity(machine.ttl(), driver.drift), key_time, now)
}

/// The end of the wait for a reply: `timeout` after the request was sent, but no later than
/// `deadline`.
#[inline]
fn reply_deadline(sent: &Sent, timeout: Duration, deadline: Option<Instant>) -> Instant {
    let timeout_at = sent.at.saturating_add(timeout);
    deadline.map_or(timeout_at, |deadline| deadline.min(timeout_at))
}
