//! Runs one round of an acquisition, and handles its result.
//!
//! A try is a round of a caller with a retry limit. A ticket is a position in the wait queue of the
//! nodes.

use std::sync::Arc;
use std::time::Duration;

use super::permits::Batch;
use super::{Acquired, Acquisition, ActionResult, NotAcquired};
use crate::compact::boxed;
use crate::engine::dispatch::Reservation;
use crate::engine::hold::lease::{Claim, Lease, RoundError, RoundOutcome};
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::engine::hold::local_queue::{Contention, LockKind, Place, Try};
use crate::engine::hold::open_leases::OpenLease;
use crate::engine::hold::wait_queue::Enqueued;
use crate::env::fresh_owner;
use crate::id::{Instant, OwnerToken};
use crate::protocol::{Action, RoundFailure};

/// How many of its own earlier owner tokens an acquisition remembers, to recognise their leftover
/// keys.
const MAX_EARLIER_OWNERS: usize = 64;
/// After a waiter has seen a lock change hands quickly, later callers expect the same for this
/// long.
const HOT_TIME: Duration = Duration::from_secs(1);
/// How long a lock is assumed to have many pollers. This is longer than [`HOT_TIME`] because the
/// pollers slow down. They then rarely collide, so new evidence of the crowd is rare.
const CROWDED_TIME: Duration = Duration::from_secs(10);

/// The owner tokens of a call's recent rounds.
#[derive(Default)]
pub(super) struct Owners {
    last: Option<OwnerToken>,
    /// The tokens of earlier rounds, newest first. They are only recorded until the call encounters
    /// another caller.
    earlier: Vec<OwnerToken>,
}

impl Owners {
    pub(super) fn iter(&self) -> impl Iterator<Item = &OwnerToken> {
        self.last.iter().chain(&self.earlier)
    }
}

impl<'a> Acquisition<'a> {
    /// Carries out [`Action::Round`]: waits for earlier tries and for capacity, and then starts a
    /// round.
    pub(super) async fn run_round(&mut self) -> Result<ActionResult, NotAcquired> {
        let client = self.client;

        // A caller with a retry limit may reuse the refusal of a concurrent round instead of
        // sending its own.
        let joined = self.join_tries();
        if let Some((place, is_active)) = &joined
            && !is_active
            && let Some(failure) = self.wait_for_tries(place).await?
        {
            // Remember the owner token of the shared round, so that its leftover keys are not
            // mistaken for a holder.
            self.owners.last = Some(failure.owner());
            return Ok(ActionResult::Next(self.on_failure(failure)));
        }

        let reservation =
            if client.driver.dispatcher.is_open() { None } else { Some(self.pass_gate().await?) };
        let shared = joined.map(|(place, _)| place.begin_try());

        let mut claim = self.claim(self.slot(), reservation)?;
        claim.queue = self.ticket_for_round(claim.hint);

        // The head of a semaphore's local queue also requests permits for the waiters behind it.
        if claim.queue.is_some() && self.request.permits.len() > 1 {
            let slots = self.slots_for_followers();
            if !slots.is_empty() {
                return match boxed(self.run_batch(claim, slots)).await? {
                    Batch::Offered => Ok(ActionResult::Next(Action::Attempt)),
                    Batch::Failed(failure) => self.on_own_failure(failure, shared).map(ActionResult::Next),
                };
            }
        }

        match Lease::acquire(client, claim, &self.request.options).await {
            RoundOutcome::Granted(lease) => {
                if let Some(shared) = shared {
                    shared.granted();
                }
                Ok(self.on_grant(lease).await)
            }
            RoundOutcome::Failed(failure) => self.on_own_failure(failure, shared).map(ActionResult::Next),
            RoundOutcome::ShutDown => Err(NotAcquired::ShutDown),
        }
    }

    /// Prepares a round with a new owner token, and without a ticket.
    pub(super) fn claim(
        &mut self,
        slot: usize,
        reservation: Option<Reservation<'a>>,
    ) -> Result<Claim<'a>, NotAcquired> {
        let client = self.client;

        // Use a new owner token, so that a late release from an earlier round cannot remove this
        // round's keys. Only tests turn `fresh_owner` off.
        let owner = match self.owners.last {
            Some(owner) if !client.driver.protections.fresh_owner() => owner,
            _ => fresh_owner(self.env()).map_err(NotAcquired::Random)?,
        };

        // Remember the previous token, so that its leftover keys are not mistaken for another
        // holder.
        let earlier = self.owners.last.replace(owner);
        if let Some(earlier) = earlier
            && !self.has_met_others
        {
            self.owners.earlier.truncate(MAX_EARLIER_OWNERS - 1);
            self.owners.earlier.insert(0, earlier);
        }

        self.span.round();
        let hint = client.driver.hint();
        let name = self.request.names()[slot].clone();
        Ok(Claim { name, owner, hint, queue: None, budget: self.request.budget(), reservation })
    }

    /// Wraps a granted lease in a guard and begins its first hold. Starts another round if the
    /// lease is too old and cannot be extended.
    pub(super) async fn on_grant(&mut self, lease: OpenLease) -> ActionResult {
        self.record_grant(&lease);

        let enqueued = self.take_place_for_holder(&lease);
        let mut guard =
            Box::new(LeaseGuard::new(Arc::clone(self.client), lease, &self.request.key, enqueued));
        if self.has_met_others {
            guard.busy_since = self.place.head().and_then(Place::busy_since);
        }
        if self.counts_streaks() {
            guard.streak_began = Some(self.streak_began.unwrap_or_else(|| self.env().now()));
        }

        if let Some(hold) = guard.lease().first_hold() {
            return ActionResult::Done(Acquired { guard, hold });
        }

        // The caller was polled so late that much of the validity is gone, so extend the lease
        // first.
        match self.begin_hold(guard).await {
            Some(acquired) => ActionResult::Done(acquired),
            None => ActionResult::Next(Action::Round),
        }
    }

    /// Records what later callers in this process need to know about this grant.
    fn record_grant(&mut self, open: &OpenLease) {
        if !self.client.has_wait_queue {
            self.remember_rivals();
        }

        self.record_own_slot(&open.lease.name);
        // The first slot tried was free, so the next head of the queue may guess slots for the
        // waiters behind it without an inspection.
        if self.request.permits.len() > 1 && self.failure.is_none() {
            self.set_contention(Contention::Absent);
        }

        let key = &self.request.key;
        // Count this reader towards the lock's reader limit until its lease ends.
        if key.kind == LockKind::Shared {
            let slot = self.client.local_queues.reader_granted(&key.name, self.place.take_blocking());
            open.lease.keep_slot(slot);
        }
    }

    /// Returns the caller's place in the wait queue, which the holder of an exclusive lock keeps
    /// until it releases. Other holders leave the queue now, and get `None`.
    fn take_place_for_holder(&mut self, open: &OpenLease) -> Option<Enqueued> {
        // Callers with a retry limit share one ticket, which is good for only one grant. If this
        // round carried that ticket, take it over, so that the other callers have to draw a new
        // one.
        if let Some(retrier) = self.place.retrier() {
            self.enqueued = match open.lease.ticket() {
                Some(ticket) => retrier.take_ticket(ticket, self.env().now()),
                None => None,
            };
        }

        // Permit holders and readers leave the queue at once, because the next waiter does not need
        // this particular holder to release.
        if self.request.key.kind != LockKind::Exclusive {
            self.enqueued = None;
            return None;
        }

        // The holder stays queued, so that the next waiter is woken once, by the release.
        self.enqueued.take()
    }

    /// Records whether the lock changes hands quickly or has many pollers, so that the next caller
    /// does not have to discover this again.
    fn remember_rivals(&self) {
        let name = &self.request.key.name;
        if self.waiter.has_met_rivals() {
            let now = self.env().now();
            self.client
                .recent_names
                .record(name, now, |history| history.hot_until = now.saturating_add(HOT_TIME));
        }
        self.remember_crowd();
    }

    /// Records that many waiters poll this lock, so that the next caller polls slowly from its
    /// start.
    pub(super) fn remember_crowd(&self) {
        if self.waiter.has_met_crowd() {
            let now = self.env().now();
            let until = now.saturating_add(CROWDED_TIME);
            self.client
                .recent_names
                .record(&self.request.key.name, now, |history| history.crowded_until = until);
        }
    }

    /// Tells the waiter about contention that recent callers observed, unless that information has
    /// expired.
    pub(super) fn recall_rivals(&mut self, now: Instant) {
        self.client.recent_names.with(&self.request.key.name, |history| {
            if now < history.hot_until {
                self.waiter.expect_rivals();
            }
            if now < history.crowded_until {
                self.waiter.expect_crowd();
            }
        });
    }

    /// Returns the next action after this caller's own round has failed. Also shares a refusal with
    /// the local callers that are waiting for its result.
    pub(super) fn on_own_failure(
        &mut self,
        failure: RoundError,
        shared: Option<Try<'_>>,
    ) -> Result<Action, NotAcquired> {
        if self.must_repeat(&failure)? {
            return Ok(Action::Round);
        }

        // Do not share an outage with other callers, which may have more time or a different TTL.
        if failure.cause == RoundFailure::Unreachable {
            drop(shared);
        } else if let Some(shared) = shared {
            shared.refused(&failure);
        }

        Ok(self.on_failure(failure))
    }
}
