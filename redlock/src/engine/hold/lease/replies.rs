//! Validates the replies of the nodes, and turns them into events.
//!
//! This runs on the thread that reads the reply, so the caller's task is only woken once the result
//! is decided.

use std::sync::Arc;
use std::time::Duration;

use super::Lease;
use super::failure::end_split_round;
use super::subscribers::Topic;
use crate::engine::fleet::report::NodeVote;
use crate::engine::fleet::vote_of;
use crate::id::{Instant, OwnerToken};
use crate::node::{Effect, NodeError, Released, Reply};
use crate::protocol::LostReason;
use crate::protocol::safety::lease::Event;
use crate::protocol::safety::session::{KeyEffect, ReleaseReply, RoundId, VoteEvent};
use crate::protocol::safety::validation::{Evidence, Facts, Rejection, Validated};

/// The context of an acquire or an extension.
#[derive(Clone, Copy)]
pub(super) struct VoteRequest {
    pub(super) round: RoundId,
    /// The deadline of a request that may create a key.
    pub(super) creates_until: Option<Instant>,
    pub(super) is_extension: bool,
}

impl Lease {
    /// Validates a reply to an acquire or an extension, and counts it as a vote.
    pub(super) fn on_vote(
        self: &Arc<Self>,
        node: usize,
        request: VoteRequest,
        mut reply: Result<Reply, NodeError>,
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
        let decision = self.driver.validate_vote(node, &reply, is_extension, |evidence| {
            self.inner().machine.validate_vote(round, node, evidence)
        });
        let counted = apply_decision(decision, &mut reply);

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
            deduction: counted.map_or(Duration::ZERO, deduction_of),
            key_effect,
        };
        let topic = if is_extension { Topic::Extend(round) } else { Topic::Acquire(round) };
        let reported = NodeVote::of(reply);
        let mut is_split = false;
        let mut stray_check = None;
        let is_late = self.handle_with(Event::Vote(vote), |inner, _| {
            // Announce the check under the mutex, or a shutdown could end with this vote.
            if inner.stray_hint.record(&reported, &inner.machine) {
                stray_check = Some(self.driver.strays.announce(inner.machine.max_ttl()));
            }

            inner.subscribers.publish(topic, node, reported);
            is_split = !is_extension && inner.subscribers.is_split(round);
            inner.machine.session().is_closing()
        });

        if let Some(check) = stray_check {
            self.driver.check_strays(&self.name, check);
        }

        // Announce a late vote. The caller of a failed round may be waiting for it, to learn whom
        // to watch on this node.
        if is_late {
            self.notify_watchers();
        } else if is_split {
            end_split_round(self, round);
        }
    }

    /// Validates a reply to a raise, and passes the node's counter to the machine.
    pub(super) fn on_raise(
        self: &Arc<Self>,
        node: usize,
        round: RoundId,
        mut reply: Result<Reply, NodeError>,
    ) {
        // Check the server's identity again, because the address may have moved since the grant.
        // The other checks are not needed, because a raise does not extend the validity.
        let evidence = Evidence { server: self.driver.sender(node, &reply), facts: Facts::NoValidity };
        let decision = self.inner().machine.validate_vote(round, node, &evidence);
        let decision = decision.map_err(|rejection| self.driver.reject(node, &evidence, rejection));

        let counter = apply_decision(decision, &mut reply).and_then(counter_of);
        self.log().raise_reply(node, &reply);
        self.handle_with(Event::Raised { round, node, counter }, |inner, _| {
            // Report this reply in place of the node's earlier grant, because that grant is useless
            // unless the node also stores the fencing token.
            inner.subscribers.publish(Topic::Acquire(round), node, NodeVote::of(reply));
        });
    }

    /// Passes a release reply to the machine. `is_leaving` means that the request was also meant to
    /// remove the holder's wait queue entry.
    pub(super) fn on_release(
        self: &Arc<Self>,
        node: usize,
        reply: Result<Released, NodeError>,
        is_leaving: bool,
    ) {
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

        self.log().release_reply(node, reply, error.as_ref());
        self.handle_with(Event::ReleaseReply { node, reply }, |inner, _| {
            if let Some(error) = error {
                inner.subscribers.publish(Topic::Release, node, NodeVote::Failed(error));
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
}

/// Returns the reply if it counts. A rejected one is replaced with its error.
#[inline]
fn apply_decision(
    decision: Result<Validated, NodeError>,
    reply: &mut Result<Reply, NodeError>,
) -> Option<Validated<&Reply>> {
    match decision {
        Ok(proof) => Some(proof.with(reply.as_ref().ok()?)),
        Err(error) => {
            *reply = Err(error);
            None
        }
    }
}

/// Whether a node refuses an extension because this very owner was revoked there.
fn is_revocation(reply: Validated<&Reply>, owner: &OwnerToken) -> bool {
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
fn counter_of(reply: Validated<&Reply>) -> Option<Validated<u64>> {
    let Reply::Granted(grant) = reply.get() else { return None };
    Some(reply.with(grant.counter?))
}

/// Whether the reply is a grant, and the node knows that a writer stored the fencing counter that
/// it reports.
fn has_writers_counter(reply: Validated<&Reply>) -> bool {
    matches!(reply.get(), Reply::Granted(grant) if grant.is_writers_counter)
}

/// The time that a grant takes off the validity.
fn deduction_of(reply: Validated<&Reply>) -> Duration {
    let Reply::Granted(grant) = reply.get() else { return Duration::ZERO };
    Duration::from_nanos(grant.deduction)
}
