//! Exposes the library's state machine of a lease to a model checker.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use super::session::Request;
use crate::id::{FencingToken, Incarnation, Instant, Ttl};
use crate::protections::Protections;
use crate::protocol::safety::lease::{self, Disposal, GuardEnd, LeaseMachine, Length, Outcome, Terms};
use crate::protocol::safety::session::{Conclusion, KeyEffect, RoundId, VoteEvent};
use crate::protocol::safety::validation::Validated;
use crate::protocol::{DriftFactor, LostReason, Quorum, Vote};

/// One owner token, from its first request until no caller has it.
#[derive(Debug, Clone, PartialEq)]
pub struct Lease {
    machine: LeaseMachine,
    terms: Terms,
    drift: DriftFactor,
    /// The first round acquires, the others extend.
    rounds: Vec<RoundId>,
}

/// An input of the machine. Nodes, rounds and holds count from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Event {
    /// A node has granted. `created_in` is its incarnation, if the request could create a key.
    Granted { round: usize, node: usize, counter: u64, created_in: Option<u64> },
    /// The reply to a request that could create a key is lost.
    TimedOut { round: usize, node: usize, deadline: Instant },
    /// A node has raised its counter.
    Raised { node: usize, counter: u64 },
    /// A node has replied with the owner's tombstone.
    Revoked,
    /// The caller takes the result of the last round. Accepted if a quorum has granted.
    Conclude,
    /// The caller of the last round has gone.
    Cancel,
    /// The acquisition returns the lease to its caller.
    Deliver,
    /// The holder offers the lease to a waiter in its process.
    Offer,
    /// A writer takes the offered lease.
    Begin,
    /// The guard is dropped.
    Drop,
    /// The process shuts its locks down.
    Shutdown,
    /// The acquisition offers its undelivered lease to a waiter in its process.
    SetAside,
}

impl Lease {
    /// Begins to acquire with `span` fencing tokens; 0 means no fencing. Returns the span to ask
    /// every node for.
    pub fn acquire(
        quorum: Quorum,
        protections: Protections,
        (ttl, drift, node_timeout): (Ttl, DriftFactor, Duration),
        span: u32,
        is_shared: bool,
        now: Instant,
    ) -> (Self, u64) {
        // The first holder takes one token, and each handoff takes another.
        let handoff = if span > 1 { Some(span - 1) } else { None };
        let is_fenced = span > 0;
        let terms = Terms {
            ttl,
            max_validity: ttl,
            max_ttl: ttl,
            // Without a margin, a lease is handed off at any age, which covers more cases.
            stop_margin: Duration::ZERO,
            node_timeout,
            takeover_delay: Duration::ZERO,
            surplus: Duration::ZERO,
            at_least: None,
            renew_limit: None,
            handoff,
            is_shared,
            is_fenced,
        };

        let (machine, request) = LeaseMachine::acquire(quorum, protections, drift, terms, None, now);
        let lease = Self { machine, terms, drift, rounds: vec![request.round] };
        let requested_span = if is_fenced { request.span } else { 0 };
        (lease, requested_span)
    }

    /// Begins to extend by the TTL or by half of it. `incarnations` has one entry for each node.
    /// Returns the token that the requests carry, and for each node whether it may create the key.
    pub fn extend(
        &mut self,
        is_half: bool,
        incarnations: &[u64],
        now: Instant,
    ) -> (Option<FencingToken>, Vec<bool>) {
        let known: Vec<_> =
            incarnations.iter().map(|&incarnation| Some(Incarnation::new(incarnation))).collect();
        let length = if is_half { Length::HalfTtl } else { Length::FullTtl };
        let request = self.machine.extend(length, &known, self.drift, now);

        self.rounds.push(request.round);
        (request.raise_to, (0..incarnations.len()).map(|node| request.restore.contains(node)).collect())
    }

    /// Applies an event. Returns whether it was accepted, and the requests to send.
    pub fn handle(&mut self, event: Event, now: Instant) -> (bool, Vec<Request>) {
        let event = match event {
            Event::Granted { round, node, counter, created_in } => {
                let key = created_in.map(|incarnation| KeyEffect::Key(Some(Incarnation::new(incarnation))));
                self.vote(round, node, Vote::Granted, Some(counter), key)
            }
            Event::TimedOut { round, node, deadline } => {
                self.vote(round, node, Vote::Unknown, None, Some(KeyEffect::Unknown { until: deadline }))
            }
            Event::Raised { node, counter } => lease::Event::Raised {
                round: self.rounds[0],
                node,
                counter: Some(Validated::assumed(counter)),
            },
            Event::Revoked => lease::Event::Lose(LostReason::Revoked),
            Event::Conclude => lease::Event::Conclude { round: self.last_round(), may_acquire: true },
            Event::Cancel => lease::Event::Cancel(self.last_round()),
            Event::Deliver => lease::Event::Deliver,
            Event::Offer => lease::Event::EndGuard(GuardEnd {
                hold: self.hold(),
                has_waiter: true,
                ..GuardEnd::default()
            }),
            Event::Begin => lease::Event::Begin(Terms { is_shared: false, ..self.terms }),
            Event::Drop => lease::Event::Drop,
            Event::Shutdown => lease::Event::Shutdown,
            Event::SetAside => lease::Event::SetAside,
        };

        let actions = self.machine.handle(event, now);
        let is_accepted = matches!(
            actions.outcome,
            Outcome::Done
                | Outcome::Disposed(Disposal::Offer)
                | Outcome::Concluded(Some(Conclusion::Held { .. }))
        );
        (is_accepted, actions.requests.into_iter().map(Request::of).collect())
    }

    fn vote(
        &self,
        round: usize,
        node: usize,
        vote: Vote,
        counter: Option<u64>,
        key_effect: Option<KeyEffect>,
    ) -> lease::Event {
        let round = self.rounds[round];
        let vote = Some(Validated::assumed(vote));
        let counter = counter.map(Validated::assumed);
        lease::Event::Vote(VoteEvent {
            round,
            node,
            vote,
            counter,
            is_writers_counter: false,
            deduction: Duration::ZERO,
            key_effect,
        })
    }

    fn last_round(&self) -> RoundId {
        self.rounds[self.rounds.len() - 1]
    }

    /// The number of rounds that were begun.
    pub fn rounds(&self) -> usize {
        self.rounds.len()
    }

    /// The number of grants in the last round, while that is open.
    pub fn grants(&self) -> usize {
        self.machine.session().grants(self.last_round())
    }

    /// The number of the current hold.
    pub fn hold(&self) -> usize {
        self.machine.hold()
    }

    /// The token of the current hold.
    pub fn token(&self) -> Option<FencingToken> {
        self.machine.token()
    }

    /// The result of `Held::is_valid` for a hold.
    pub fn is_valid(&self, hold: usize, now: Instant) -> bool {
        self.machine.end_of(hold, now).is_none()
    }

    /// The end of the current hold's validity.
    pub fn valid_until(&self) -> Instant {
        self.machine.valid_until(self.hold())
    }

    /// Whether the release on the nodes has begun.
    pub fn is_closing(&self) -> bool {
        self.machine.session().is_closing()
    }

    /// Hashes the state that belongs to no node.
    pub fn hash_state(&self, into: &mut impl Hasher) {
        (self.machine.state(), self.hold(), self.token(), self.rounds(), self.valid_until()).hash(into);
    }

    /// Hashes the state of one node in this incarnation. Valid until the release begins.
    pub fn hash_node(&self, node: usize, incarnation: u64, into: &mut impl Hasher) {
        self.machine.session().hash_node(node, Some(Incarnation::new(incarnation)), into);
    }
}
