//! Makes one round of an acquisition, and takes its result.

use std::sync::Arc;
use std::time::Duration;

use super::permits::Batch;
use super::{Acquired, Acquisition, NotAcquired, StepResult};
use crate::engine::dispatch::Reservation;
use crate::engine::hold::lease::{Claim, Lease, RoundError, RoundOutcome};
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::engine::hold::line::{Contention, LockKind, Place, QueueKind, Try};
use crate::engine::hold::open_leases::OpenLease;
use crate::env::fresh_owner;
use crate::id::Instant;
use crate::protocol::{RoundFailure, Step};

/// The number of its own failed rounds that an acquisition recognises.
const MAX_EARLIER_OWNERS: usize = 64;
/// The time for which a lock counts as changing hands quickly, after a waiter has seen that.
const HOT_TIME: Duration = Duration::from_secs(1);
/// The same for a crowd of pollers. Slow polls seldom meet, so the evidence must last longer.
const CROWDED_TIME: Duration = Duration::from_secs(10);

impl<'a> Acquisition<'a> {
    /// Carries out [`Step::Round`]: waits for earlier tries and for room, and then asks the nodes.
    pub(super) async fn run_round(&mut self) -> Result<StepResult, NotAcquired> {
        let core = self.core;
        let tries = if self.waiter.carries_ticket() {
            QueueKind::QueuedTries(self.request.key.kind)
        } else {
            QueueKind::Tries(self.request.options.mode())
        };
        let joined =
            self.request.max_retries.map(|_| core.lines.join(&self.request.names()[self.slot()], tries));
        if let Some((place, false)) = &joined
            && let Some(failure) = self.wait_for_tries(place).await?
        {
            self.last_owner = Some(failure.owner());
            return Ok(StepResult::Next(self.on_failure(failure)));
        }
        let reservation = if core.driver.dispatcher.is_open() { None } else { Some(self.pass_gate().await?) };
        let shared = joined.map(|(place, _)| Place::begin_try(place));

        let mut claim = self.claim(self.slot(), reservation)?;
        claim.queue = self.ticket_for_round(claim.hint);
        if claim.queue.is_some() && self.request.permits.len() > 1 {
            let slots = self.slots_for_followers();
            if !slots.is_empty() {
                return match self.request_slots(claim, slots).await? {
                    Batch::Offered => Ok(StepResult::Next(Step::Attempt)),
                    Batch::Failed(failure) => self.on_own_failure(failure, shared).map(StepResult::Next),
                };
            }
        }

        match Lease::acquire(core, claim, &self.request.options).await {
            RoundOutcome::Granted(lease) => {
                shared.into_iter().for_each(Try::granted);
                Ok(self.on_grant(lease).await)
            }
            RoundOutcome::Failed(failure) => self.on_own_failure(failure, shared).map(StepResult::Next),
            RoundOutcome::ShutDown => Err(NotAcquired::ShutDown),
        }
    }

    /// Prepares a round with a new owner token, and without a ticket.
    pub(super) fn claim(
        &mut self,
        slot: usize,
        reservation: Option<Reservation<'a>>,
    ) -> Result<Claim<'a>, NotAcquired> {
        let core = self.core;
        let owner = match self.last_owner {
            Some(owner) if !core.driver.protections.fresh_owner() => owner,
            _ => fresh_owner(self.env()).map_err(NotAcquired::Random)?,
        };
        if let Some(earlier) = self.last_owner.replace(owner).filter(|_| !self.has_met_others) {
            self.earlier_owners.truncate(MAX_EARLIER_OWNERS - 1);
            self.earlier_owners.insert(0, earlier);
        }
        self.span.round();
        let hint = core.driver.hint();
        let name = self.request.names()[slot].clone();
        Ok(Claim { name, owner, hint, queue: None, budget: self.request.budget(), reservation })
    }

    pub(super) async fn on_grant(&mut self, lease: OpenLease) -> StepResult {
        let (core, key) = (self.core, &self.request.key);
        if !core.has_wait_queue {
            self.remember_rivals();
        }
        self.record_own_slot(&lease.lease.name);
        if self.request.permits.len() > 1 && self.failure.is_none() {
            self.set_contention(Contention::Absent);
        }
        if key.kind == LockKind::Shared {
            lease.lease.keep_slot(core.lines.reader_granted(&key.name, self.reader.take()));
        }
        if let Some(retrier) = &self.retrier {
            self.enqueued =
                lease.lease.ticket().and_then(|ticket| retrier.take_ticket(ticket, self.env().now()));
        }
        // A holder keeps its place, so that the next waiter is woken once, by the release. Behind a permit, the
        // next waiter may get another slot. Nobody waits for one particular reader.
        let enqueued = self.enqueued.take().filter(|_| key.kind == LockKind::Exclusive);
        let mut guard = Box::new(LeaseGuard::new(Arc::clone(core), lease, key, enqueued));
        if self.counts_streaks() {
            guard.streak_began = Some(self.streak_began.unwrap_or_else(|| self.env().now()));
        }
        if let Some(hold) = guard.lease().first_hold() {
            return StepResult::Done(Acquired { guard, hold });
        }
        // The caller was not polled for much of the validity.
        self.begin_hold(guard).await.map_or(StepResult::Next(Step::Round), StepResult::Done)
    }

    /// Leaves this waiter's evidence of others to the next caller.
    fn remember_rivals(&self) {
        let name = &self.request.key.name;
        if self.waiter.has_met_rivals() {
            self.core.hot_until.record(name, self.env().now().saturating_add(HOT_TIME));
        }
        self.remember_crowd();
    }

    pub(super) fn remember_crowd(&self) {
        if self.waiter.has_met_crowd() {
            self.core
                .crowded_until
                .record(&self.request.key.name, self.env().now().saturating_add(CROWDED_TIME));
        }
    }

    pub(super) fn recall_rivals(&mut self, now: Instant) {
        let name = &self.request.key.name;
        if self.core.hot_until.get(name).is_some_and(|until| now < until) {
            self.waiter.expect_rivals();
        }
        if self.core.crowded_until.get(name).is_some_and(|until| now < until) {
            self.waiter.expect_crowd();
        }
    }

    pub(super) fn on_own_failure(
        &mut self,
        failure: RoundError,
        shared: Option<Try<'_>>,
    ) -> Result<Step, NotAcquired> {
        if self.must_repeat(&failure)? {
            return Ok(Step::Round);
        }
        // Other callers may have more time, or another TTL, so they share no outage.
        if let Some(shared) = shared.filter(|_| failure.cause != RoundFailure::Unreachable) {
            shared.refused(&failure);
        }
        Ok(self.on_failure(failure))
    }
}
