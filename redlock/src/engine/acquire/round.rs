//! Runs one round of an acquisition with a new owner token, and gives its caller a hold.
//!
//! A try is a round of a caller with a retry limit. A ticket is a position in the wait queue of the
//! nodes.

use futures::future::BoxFuture;

use super::permits::Batch;
use super::{Acquired, Acquisition, ActionResult, NotAcquired};
use crate::compact::boxed;
use crate::engine::dispatch::Reservation;
use crate::engine::hold::lease::{Claim, Lease, RoundOutcome};
use crate::engine::hold::lease_guard::LeaseGuard;
use crate::engine::hold::open_leases::OpenLease;
use crate::env::fresh_owner;
use crate::id::OwnerToken;
use crate::protocol::Action;

/// How many of its own earlier owner tokens an acquisition remembers, to recognise their leftover
/// keys.
const MAX_EARLIER_OWNERS: usize = 64;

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

        match Lease::acquire(&client.open_leases, claim, &self.request.options).await {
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
    pub(super) async fn on_grant(&mut self, open: OpenLease) -> ActionResult {
        self.record_grant(&open.lease);

        let key = &self.request.key;
        let enqueued = self.ticket.take_for_holder(key.kind, &self.place, &open.lease);
        let mut guard = self.client.adopt(open, key, enqueued);
        guard.fairness = self.fairness();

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

    /// Begins a hold of an offered lease. If the lease cannot serve this caller, releases it and
    /// returns `None`.
    pub(super) fn begin_hold(&self, guard: Box<LeaseGuard>) -> BoxFuture<'_, Option<Acquired>> {
        let request = &self.request;
        Box::pin(async move {
            let hold = guard.begin_hold(&request.key, &request.options).await?;
            Some(Acquired { guard, hold })
        })
    }
}
