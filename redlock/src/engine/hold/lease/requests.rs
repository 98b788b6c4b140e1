//! Sends the requests of a lease, and turns their replies into events.
//!
//! Callbacks run on the thread that reads the reply, so the caller's task is only woken once the
//! result is decided. Each callback keeps the lease alive, so requests are still tracked after the
//! caller is cancelled.

use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::subscription::Topic;
use crate::engine::dispatch::submit;
use crate::engine::fleet::release_hold::ReleaseHold;
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::vote_of;
use crate::id::{Instant, OwnerToken};
use crate::node::{
    Effect, NodeError, NodeRequest, Raise, RaiseRequest, ReleaseRequest, Released, Reply, ReplyNotice,
    ReplyTo,
};
use crate::protocol::safety::lease::Event;
use crate::protocol::safety::session::{KeyEffect, NextRequest, ReleaseReply, RoundId, VoteEvent};
use crate::protocol::safety::validation::{Evidence, Facts, Rejection, Validated};
use crate::protocol::{Envelope, LostReason, RequestKind, Sent};

/// The context of an acquire or an extension.
#[derive(Clone, Copy)]
pub(super) struct VoteRequest {
    pub(super) round: RoundId,
    /// The deadline of a request that may create a key.
    pub(super) creates_until: Option<Instant>,
    pub(super) is_extension: bool,
}

impl Lease {
    /// Dispatches a request. The node timeout starts only when the request is actually sent, but
    /// never runs past `deadline`.
    pub(super) fn request<T: 'static>(
        self: &Arc<Self>,
        node: usize,
        envelope: Envelope,
        now: Instant,
        deadline: Option<Instant>,
        request: impl FnOnce(ReplyTo<T>) -> NodeRequest + Send + 'static,
        on_reply: impl FnOnce(&Arc<Self>, Result<T, NodeError>) + Send + 'static,
    ) {
        let dispatcher = &self.driver.dispatcher;
        let timeout =
            if envelope.kind == RequestKind::Renewal { self.renewal_timeout() } else { self.node_timeout };
        // Check whether this request may have to wait for replicas, as extensions do behind
        // Sentinel. Explicit extensions have the kind `FollowUp`.
        let may_extend = matches!(envelope.kind, RequestKind::Renewal | RequestKind::FollowUp);
        let awaits_replicas = may_extend && self.driver.abilities(node).awaits_replicas;

        if let Some(sent) = dispatcher.try_send(node, &envelope, now) {
            let give_up_at = reply_deadline(&sent, timeout, deadline);
            self.submit(node, awaits_replicas, give_up_at, sent, request, on_reply);
            return;
        }

        // The node's outbox runs this job when it sends the request, or when it skips it.
        let lease = Arc::clone(self);
        let job = move |sent| match sent {
            Ok(sent) => {
                let give_up_at = reply_deadline(&sent, timeout, deadline);
                lease.submit(node, awaits_replicas, give_up_at, sent, request, on_reply);
            }
            Err(error) => on_reply(&lease, Err(error)),
        };
        dispatcher.enqueue(node, &self.name, envelope, now, Box::new(job));
    }

    /// Passes a request to its node, with a callback that frees its capacity and then calls
    /// `on_reply`.
    #[inline]
    fn submit<T: 'static>(
        self: &Arc<Self>,
        node: usize,
        awaits_replicas: bool,
        give_up_at: Instant,
        sent: Sent,
        request: impl FnOnce(ReplyTo<T>) -> NodeRequest,
        on_reply: impl FnOnce(&Arc<Self>, Result<T, NodeError>) + Send + 'static,
    ) {
        let lease = Arc::clone(self);
        let target = &self.driver.nodes()[node];

        if !awaits_replicas {
            let callback: ReplyTo<T> = Box::new(move |reply| {
                lease.driver.dispatcher.finish(node, sent, reply.as_ref().err());
                on_reply(&lease, reply);
            });
            return submit(self.env(), target, request(callback), give_up_at);
        }

        // Waiting for replicas does not load the node. So free the request's capacity as soon as
        // the node signals that the master has replied, or at the latest with the final reply.
        let notice = self.reply_notice(node, sent);
        let fallback = notice.clone();
        let mut request = request(Box::new(move |reply| {
            fallback.send(reply.as_ref().err());
            on_reply(&lease, reply);
        }));
        if let NodeRequest::Extend(extension, _) = &mut request {
            extension.notice = Some(notice);
        }
        submit(self.env(), target, request, give_up_at);
    }

    /// Creates a callback that frees the capacity used by a request. Only its first call has an
    /// effect.
    fn reply_notice(&self, node: usize, sent: Sent) -> ReplyNotice {
        let dispatcher = Arc::clone(&self.driver.dispatcher);
        ReplyNotice::new(move |error| dispatcher.finish(node, sent, error))
    }

    /// Validates a reply to an acquire or an extension, and counts it as a vote.
    pub(super) fn on_vote(
        self: &Arc<Self>,
        node: usize,
        request: VoteRequest,
        reply: Result<Reply, NodeError>,
    ) {
        let VoteRequest { round, creates_until, is_extension } = request;

        // Read the effects before the validation: a reply that does not count may still leave a key
        // or a queue entry.
        let key_effect = creates_until.map(|until| key_effect_of(&reply, until));
        if is_extension && matches!(key_effect, Some(KeyEffect::Key(_))) {
            self.driver.meters.restored(node);
        }
        if !is_extension && let Some(entries) = &self.queue {
            entries.on_reply(node, &reply);
        }

        // A reply that must not count becomes an error.
        let reply = self.driver.validate_vote(node, reply, is_extension, |evidence| {
            self.inner().machine.validate_vote(round, node, evidence)
        });
        let counted = reply.as_ref().ok();

        // A revocation replaces the key with a tombstone. A single tombstone ends the lease,
        // whatever the other nodes reply.
        if is_extension && counted.is_some_and(|reply| is_revocation(reply, &self.owner)) {
            self.handle(Event::Lose(LostReason::Revoked));
        }

        let vote = VoteEvent {
            round,
            node,
            vote: counted.map(|reply| reply.with(vote_of(reply.get()))),
            counter: counted.and_then(counter_of),
            is_writers_counter: counted.is_some_and(has_writers_counter),
            key_effect,
        };
        let topic = if is_extension { Topic::Extend(round) } else { Topic::Acquire(round) };
        let mut is_split = false;
        let mut stray_check = None;
        let is_late = self.handle_with(Event::Vote(vote), |inner, _| {
            let reply = reply.map(Validated::into_inner);

            // Announce the check under the mutex, or a shutdown could end with this vote.
            if inner.stray_hint.record(&reply, &inner.machine) {
                stray_check = Some(self.driver.strays.announce(inner.machine.max_ttl()));
            }

            inner.publish(topic, node, NodeVote::of(reply));
            is_split = !is_extension && inner.is_split(round);
            inner.machine.session().is_closing()
        });

        if let Some(check) = stray_check {
            check.start(&self.driver, &self.name);
        }

        // Announce a late vote. The caller of a failed round may be waiting for it, to learn whom
        // to watch on this node.
        if is_late {
            self.changed.notify_waiters();
        } else if is_split {
            self.end_split_round(round);
        }
    }

    /// Ends a split round if it only waits for nodes that keep timing out.
    ///
    /// Otherwise the round would keep its keys until that timeout, and block every contender, so
    /// that a slow node cost far more than a dead one. The missing votes count as unknown. Their
    /// requests stay in the session's account, so a late grant is still released.
    #[cold]
    fn end_split_round(self: &Arc<Self>, round: RoundId) {
        let missing: Vec<usize> = {
            let inner = self.inner();
            let nodes = 0..self.driver.nodes().len();
            nodes.filter(|&node| matches!(inner.late_vote(node), NodeVote::Pending)).collect()
        };

        let dispatcher = &self.driver.dispatcher;
        let timeout_of = |node| Some((node, dispatcher.expected_timeout(node, self.node_timeout)?));
        let Some(timeouts) = missing.into_iter().map(timeout_of).collect::<Option<Vec<_>>>() else { return };

        for (node, error) in timeouts {
            self.handle_with(Event::Vote(VoteEvent::missing(round, node)), |inner, _| {
                // The real vote may have arrived on another thread.
                if matches!(inner.late_vote(node), NodeVote::Pending) {
                    inner.publish(Topic::Acquire(round), node, NodeVote::Failed(error));
                }
            });
        }
    }

    /// Validates a reply to a raise, and passes the node's counter to the machine.
    fn on_raise(self: &Arc<Self>, node: usize, round: RoundId, reply: Result<Reply, NodeError>) {
        // Check the server's identity again, because the address may have moved since the grant.
        // The other checks are not needed, because a raise does not extend the validity.
        let evidence = Evidence { server: self.driver.sender(node, &reply), facts: Facts::NoValidity };
        let decision = self.inner().machine.validate_vote(round, node, &evidence);
        let reply = match decision {
            Ok(proof) => reply.map(|reply| proof.with(reply)),
            Err(rejection) => Err(self.driver.reject(node, &evidence, rejection)),
        };

        let counter = reply.as_ref().ok().and_then(counter_of);
        let reply = reply.map(Validated::into_inner);
        self.log_raise_reply(node, &reply);
        self.handle_with(Event::Raised { round, node, counter }, |inner, _| {
            // Report this reply in place of the node's earlier grant, because that grant is useless
            // unless the node also stores the fencing token.
            inner.publish(Topic::Acquire(round), node, NodeVote::of(reply));
        });
    }

    /// Passes a release reply to the machine. `is_leaving` means that the request was also meant to
    /// remove the holder's wait queue entry.
    fn on_release(self: &Arc<Self>, node: usize, reply: Result<Released, NodeError>, is_leaving: bool) {
        // If the release did not remove the queue entry, remove it separately so that it does not
        // block the next waiter.
        let has_left = reply.as_ref().is_ok_and(|released| released.has_left);
        if is_leaving
            && !has_left
            && let Some(entries) = &self.queue
        {
            entries.leave(node);
        }

        let (reply, error) = match reply {
            Ok(Released { was_held, settled, .. }) => match self.validate_release(node, was_held) {
                Ok(()) => (ReleaseReply::Done { was_held, settled }, None),
                Err(error) => (ReleaseReply::Uncounted { was_held, settled }, Some(error)),
            },
            Err(error) => (ReleaseReply::Failed, Some(error)),
        };

        self.log_release_reply(node, reply, error.as_ref());
        self.handle_with(Event::ReleaseReply { node, reply }, |inner, _| {
            if let Some(error) = error {
                inner.publish(Topic::Release, node, NodeVote::Failed(error));
            }
        });
    }

    /// Checks that this reply may count towards the outcome of the release. A server with two
    /// addresses counts only once.
    fn validate_release(&self, node: usize, was_held: bool) -> Result<(), NodeError> {
        let evidence = Evidence { server: self.driver.nodes()[node].incarnation(), facts: Facts::NoValidity };

        if was_held {
            let result = self.inner().machine.validate_release(node, &evidence);
            return result.map_err(|rejection| self.driver.reject(node, &evidence, rejection));
        }

        // If this server has a second address, the release sent there may have removed the key
        // first. "Not held" proves nothing in that case.
        if let Some(duplicate) = self.driver.duplicate_of(node) {
            return Err(self.driver.reject(node, &evidence, Rejection::SameServer(duplicate)));
        }
        Ok(())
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

        // A raise is part of the acquisition, so the caller's wait limit ends it too.
        let give_up_at = self.give_up_at.map_or(deadline, |at| at.min(deadline));
        let mut envelope = Envelope::new(RequestKind::FollowUp, self.node_timeout, now);
        envelope.expires_at = envelope.expires_at.min(give_up_at);

        self.request(
            node,
            envelope,
            now,
            Some(give_up_at),
            move |callback| NodeRequest::Raise(request, callback),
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

        self.request(
            node,
            envelope,
            now,
            None,
            move |callback| NodeRequest::Release(request, callback),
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

/// The end of the wait for a reply: `timeout` after the request was sent, but no later than
/// `deadline`.
#[inline]
fn reply_deadline(sent: &Sent, timeout: Duration, deadline: Option<Instant>) -> Instant {
    let timeout_at = sent.at.saturating_add(timeout);
    deadline.map_or(timeout_at, |deadline| deadline.min(timeout_at))
}

/// Whether a node refuses an extension because this very owner was revoked there.
fn is_revocation(reply: &Validated<Reply>, owner: &OwnerToken) -> bool {
    let Reply::Refused(refusal) = reply.get() else { return false };
    refusal.owner.is_some_and(|holder| holder.token() == Some(owner.tombstone()))
}

/// Tells from `reply` whether the request left a key on the node. If that is unknown, a key may
/// still appear up to the deadline `until`.
fn key_effect_of(reply: &Result<Reply, NodeError>, until: Instant) -> KeyEffect {
    match reply {
        Ok(Reply::Granted(grant)) => KeyEffect::Key(grant.incarnation),
        Ok(Reply::Refused(_)) => KeyEffect::Nothing,
        Err(error) if error.effect == Effect::None => KeyEffect::Nothing,
        Err(_) => KeyEffect::Unknown { until },
    }
}

/// The fencing counter that a grant reports.
fn counter_of(reply: &Validated<Reply>) -> Option<Validated<u64>> {
    let Reply::Granted(grant) = reply.get() else { return None };
    Some(reply.with(grant.counter?))
}

/// Whether the reply is a grant, and the node knows that a writer stored the fencing counter that
/// it reports.
fn has_writers_counter(reply: &Validated<Reply>) -> bool {
    matches!(reply.get(), Reply::Granted(grant) if grant.is_writers_counter)
}
