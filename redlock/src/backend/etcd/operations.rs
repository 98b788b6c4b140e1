//! The operations on a name. Each runs on the library's executor, behind the earlier ones about that name.
//!
//! # Why the caller's validity lies inside the lease
//! A lease is requested after the request has come. etcd lets it end by a vote of the members, at the
//! earliest when its TTL has passed since the grant; a new leader only prolongs it. The transaction that puts
//! the key on the lease fails if the lease has ended. So a granted lock lasts at least for the TTL, counted
//! from before the request was sent, unless somebody revokes the lease.
//!
//! This client revokes only leases that cannot carry a lock of which an owner was notified. It uses no
//! keep-alives: a leader that was replaced without knowing it would still confirm them.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Txn, TxnResponse};
use futures::future::try_join;

use super::failure::{Failure, Result};
use super::keys::Keys;
use super::leases::Lease;
use super::state::{EtcdState, LockRequest, NewLease, free_within};
use super::txn::{self, Change, Changed, Counter, CounterMinimum, CounterStep, Created, NO_LEASE, NameState};
use crate::backend::common::refused;
use crate::id::{FencingToken, Instant, LockName};
use crate::node::fence::{keep_for, next_counter};
use crate::node::{
    AcquireRequest, Description, Effect, ExtendRequest, Fence, Grant, Inspection, NodeErrorKind, OwnerId,
    Raise, RaiseRequest, RefusalReason, ReleaseRequest, Released, Reply, RevokeRequest,
};

/// How often a step is repeated because something has changed meanwhile.
const MAX_ATTEMPTS: usize = 4;

impl EtcdState {
    pub(super) async fn acquire(self: Arc<Self>, request: AcquireRequest, until: Instant) -> Result<Reply> {
        let AcquireRequest { name, owner, ttl, deadline, fence, description, .. } = request;
        let request = LockRequest::new(self, name, owner, until);
        let request = LockRequest { ttl: ttl.get(), deadline, ..request };
        if request.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }

        // A name that was held last time is probably still held. A read shows that without a lease.
        if request.shared.was_held(&request.holder.name)
            && let Some(lock) = request.read().await?.lock
            && !lock.is_of(&owner)
        {
            return Ok(request.held(&lock).await);
        }

        if let Some(refusal) = request.shared.quarantine.refusal() {
            return Ok(refusal);
        }
        request.create(fence, description).await
    }

    pub(super) async fn extend(self: Arc<Self>, request: ExtendRequest, until: Instant) -> Result<Reply> {
        let ExtendRequest { name, owner, ttl, deadline, fence, restore, description, .. } = request;
        let request = LockRequest::new(self, name, owner, until);
        LockRequest { ttl: ttl.get(), deadline, ..request }.prolong(fence, restore, description).await
    }

    pub(super) async fn raise(self: Arc<Self>, request: RaiseRequest, until: Instant) -> Result<Reply> {
        let RaiseRequest { name, owner, ttl, deadline, fence, .. } = request;
        let request = LockRequest::new(self, name, owner, until);
        let request = LockRequest { ttl: ttl.get(), deadline, ..request };
        if request.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }

        let minimum = request.minimum(Some(fence)).await?;
        let txn = txn::change(&request.keys, &owner, Change::None, minimum, None, true);
        let reply = request.txn(txn).await?;

        match txn::changed(&reply, minimum)? {
            Changed::Done(counter) => request.settle_counter(counter, Some(fence)).await.map(granted),
            Changed::Not(None) => Ok(refused(RefusalReason::Missing)),
            Changed::Not(Some(lock)) => Ok(request.held(&lock).await),
        }
    }

    pub(super) async fn release(
        self: Arc<Self>,
        request: ReleaseRequest,
        until: Instant,
    ) -> Result<Released> {
        let ReleaseRequest { name, owner, unsettled, .. } = request;
        let LockRequest { holder, keys, .. } = LockRequest::new(Arc::clone(&self), name, owner, until);
        let check_owner = self.protections.release_owner_check();
        let held_until = self.leases.current(&holder).map(|lease| lease.ends);

        let (reply, copies_sent) = self.txn_counted(txn::delete(&keys, &owner, check_owner), until).await?;
        let lease_of_deleted = txn::deleted(&reply);

        // Another copy of the request may have deleted the key. The lease cannot have ended yet, so the owner
        // had the lock.
        let by_another_copy = copies_sent > 1 && held_until.is_some_and(|ends| self.env.now() < ends);
        let was_held = lease_of_deleted.is_some() || by_another_copy;

        // The key may have been on a lease that another client has made.
        let mut leases = self.leases.released(&holder);
        if let Some(lease) = lease_of_deleted
            && lease != NO_LEASE
            && !leases.contains(&lease)
        {
            leases.push(lease);
        }

        if unsettled.is_none() {
            self.revoke_later(&holder, leases);
            return Ok(Released::new(was_held, true));
        }

        // A pending transaction can take effect until its lease is gone. If the lease was never granted,
        // the transaction was never sent.
        let mut settled = true;
        for lease in leases {
            if self.revoke(&holder, lease, until).await.is_err() {
                settled = false;
            }
        }
        Ok(Released::new(was_held, settled))
    }

    /// Puts the owner's tombstone in its place, or where nobody has the lock.
    pub(super) async fn revoke_owner(
        self: Arc<Self>,
        request: RevokeRequest,
        until: Instant,
    ) -> Result<Reply> {
        let RevokeRequest { name, owner, ttl, deadline, description, .. } = request;
        let tombstone = owner.tombstone();
        let request = LockRequest::new(Arc::clone(&self), name, tombstone, until);
        let request = LockRequest { ttl: ttl.get(), deadline, ..request };

        for _ in 0..MAX_ATTEMPTS {
            if request.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }

            // A lock that has passed to another owner stays.
            let lock = request.read().await?.lock;
            if let Some(lock) = &lock
                && !lock.is_of(&owner)
                && !lock.is_of(&tombstone)
                && self.protections.revoke_seen()
            {
                return Ok(request.held(lock).await);
            }

            // The owner may still rely on its lease, so the tombstone must last at least as long.
            let left = match &lock {
                Some(lock) => self.max_time_left(lock, until).await?,
                None => Some(Duration::ZERO),
            };
            let Some(left) = left else { continue };
            let mut new_lease = request.grant(left.max(request.ttl)).await?;

            // The transaction fails if the lock has changed since the read.
            let txn = txn::replace(
                &request.keys,
                lock.as_ref(),
                &tombstone,
                new_lease.lease.id,
                description.as_ref(),
            );
            if request.txn(txn).await?.succeeded() {
                new_lease.keep = true;
                return Ok(granted(None));
            }
        }

        Err(too_many_conflicts())
    }

    pub(super) async fn inspect(self: Arc<Self>, name: LockName, until: Instant) -> Result<Inspection> {
        let keys = Keys::of(&self.prefix, &name);
        let NameState { lock, counter, description, .. } = self.read(&keys, until).await?;
        let counter = counter.map(|counter| counter.value);
        let Some(lock) = lock else {
            self.quarantine.validate_vacancy()?;
            return Ok(Inspection::new(false, None).with_counter(counter));
        };

        let remaining = match lock.lease {
            NO_LEASE => None,
            lease => Some(free_within(self.time_to_live(lease, until).await?.unwrap_or_default())),
        };

        let inspection = Inspection::new(true, remaining).with_counter(counter);
        Ok(inspection.of_owner(OwnerId::of_stored(&lock.owner), description))
    }
}

impl LockRequest {
    /// Takes the lock if it is free, or if its owner requests it again.
    async fn create(&self, fence: Option<Fence>, description: Option<Description>) -> Result<Reply> {
        let owner = &self.holder.owner;

        // The first attempt does not read the counter. Its transaction reports one that is too high.
        let mut known_counter = 0;
        let mut unused_lease = None;

        for _ in 0..MAX_ATTEMPTS {
            let next = fence.and_then(|fence| self.next(known_counter, &fence));
            if fence.is_some() && next.is_none() {
                return Ok(refused(RefusalReason::Exhausted));
            }

            let granting = self.reuse_or_grant(unused_lease.take());
            let (new_lease, count) = try_join(granting, self.count(next, fence)).await?;
            let id = new_lease.lease.id;
            let reply = self.txn(txn::create(&self.keys, owner, id, count, description.as_ref())).await?;

            // This reply may be the first of an emptied cluster. Dropping the lease removes the key again.
            let created = txn::created(&reply)?;
            if !created.shows_rival(owner)
                && let Some(refusal) = self.shared.quarantine.refusal()
            {
                return Ok(refusal);
            }

            let stored = match created {
                Created::Done => return self.confirm(new_lease, count.map(|count| count.next)),
                Created::TooHigh(counter) => {
                    known_counter = counter;
                    unused_lease = Some(new_lease);
                    continue;
                }
                Created::Taken(stored) => stored,
            };
            let Some(lock) = stored.lock else {
                return Err(Failure::unexpected("the key of a held lock is missing"));
            };

            if !lock.is_of(owner) {
                drop(new_lease);
                return Ok(self.held(&lock).await);
            }

            // Another copy of this transaction has created the lock.
            if lock.lease == id {
                if count.is_none() {
                    return self.confirm(new_lease, None);
                }
                return self.confirm(new_lease, stored.counter.map(|counter| counter.value));
            }

            // The owner has the lock already. The next step makes a lease of its own.
            drop(new_lease);
            let reply = self.acquire_again(fence, stored.counter, description.clone()).await?;
            if reply != refused(RefusalReason::Missing) {
                return Ok(reply);
            }

            // The lock has ended between the two steps, so the next try takes it anew.
            if self.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }
        }

        Err(too_many_conflicts())
    }

    async fn reuse_or_grant(&self, unused: Option<NewLease>) -> Result<NewLease> {
        match unused {
            Some(lease) => Ok(lease),
            None => self.grant(self.ttl).await,
        }
    }

    /// Grants the lock, which is on this lease.
    fn confirm(&self, mut new_lease: NewLease, counter: Option<u64>) -> Result<Reply> {
        let shared = &self.shared;
        if shared.env.now() >= new_lease.lease.ends {
            let detail = "the lease may have ended before the reply came";
            return Err(Failure::new(NodeErrorKind::Timeout, detail).with_unknown_effect());
        }

        // Only the new lease carries the lock from now on.
        new_lease.keep = true;
        let earlier_leases = shared.leases.attached(&self.holder, new_lease.lease);
        shared.revoke_later(&self.holder, earlier_leases);

        shared.note_free(&self.holder.name);
        Ok(granted(counter))
    }

    /// Prolongs a lock that its owner requests again. Its counter stays.
    async fn acquire_again(
        &self,
        fence: Option<Fence>,
        counter: Option<Counter>,
        description: Option<Description>,
    ) -> Result<Reply> {
        let mut raise = None;
        if let Some(fence) = fence {
            let Some(value) = self.repeated_counter(counter, &fence) else {
                return Ok(refused(RefusalReason::Exhausted));
            };
            raise = Some(Raise::new(value, fence.retention));
        }

        self.prolong(raise, false, description).await
    }

    /// The counter for an owner that has the lock already. `None`: the counter is exhausted.
    fn repeated_counter(&self, stored: Option<Counter>, fence: &Fence) -> Option<u64> {
        let Some(stored) = stored else {
            // A counter that was lost under its lock is begun anew.
            return self.next(0, fence);
        };
        if self.shared.protections.fence_once() {
            return Some(stored.value);
        }

        self.next(stored.value, fence)
    }

    /// Moves the owner's lock to a new lease that keeps every earlier promise. With `restore`, a missing
    /// lock is created.
    async fn prolong(
        &self,
        raise: Option<Raise>,
        restore: bool,
        description: Option<Description>,
    ) -> Result<Reply> {
        let Self { shared, holder, keys, ttl, .. } = self;
        for _ in 0..MAX_ATTEMPTS {
            if self.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }

            let from = match self.find().await? {
                Found::Ours(lease) => Some(lease),
                Found::Nothing if restore => None,
                Found::Nothing => return Ok(self.lost(refused(RefusalReason::Missing))),
                Found::Refused(reply) => return Ok(self.lost(reply)),
                Found::UnknownLease => continue,
            };

            // Without a new description the stored one moves along with the lock.
            let description = match from {
                Some(from) if description.is_none() => self.description_on(from.id).await?,
                _ => description.clone(),
            };

            let (mut new_lease, minimum) =
                try_join(self.grant_after(from, *ttl), self.minimum(raise)).await?;
            let to = new_lease.lease.id;
            let change = match from {
                Some(from) => Change::Attach { from: from.id, to },
                None => Change::Create { to },
            };
            let check_owner = shared.protections.extend_owner_check();
            let txn = txn::change(keys, &holder.owner, change, minimum, description.as_ref(), check_owner);

            // From here on the lock may move to the new lease while its owner still counts on the old one's
            // end. So the new lease is revoked only when that can no longer happen.
            new_lease.keep = true;
            let changed = self.txn(txn).await.and_then(|reply| txn::changed(&reply, minimum));
            let lock = match changed {
                Ok(Changed::Done(counter)) => {
                    // The lock has moved to the new lease, whatever fails now.
                    let counter = self.settle_counter(counter, raise).await;
                    return self.confirm(new_lease, counter.map_err(Failure::with_unknown_effect)?);
                }
                Ok(Changed::Not(lock)) => lock,
                Err(failure) => {
                    new_lease.keep = failure.effect != Effect::None;
                    return Err(failure);
                }
            };

            // Another copy of this transaction has moved the lock.
            if lock.as_ref().is_some_and(|lock| lock.is_of(&holder.owner) && lock.lease == to) {
                let counter = self.read().await.map_err(Failure::with_unknown_effect)?.counter;
                if raise.is_none() {
                    return self.confirm(new_lease, None);
                }
                return self.confirm(new_lease, counter.map(|counter| counter.value));
            }

            // The lock was not where this client expected it, so the next try reads it from the store.
            new_lease.keep = false;
            shared.leases.unset_current(holder);

            if let Some(lock) = &lock
                && !lock.is_of(&holder.owner)
            {
                let reply = self.held(lock).await;
                return Ok(self.lost(reply));
            }
            if lock.is_none() && !restore {
                return Ok(self.lost(refused(RefusalReason::Missing)));
            }
        }

        Err(too_many_conflicts())
    }

    /// Revokes the leases of an owner that does not have the lock. None of them carries a lock that was reported as
    /// granted.
    fn lost(&self, reply: Reply) -> Reply {
        let leases = self.shared.leases.released(&self.holder);
        self.shared.revoke_later(&self.holder, leases);
        reply
    }

    /// Finds the lease of the owner's lock. The store is read only if this client knows none.
    async fn find(&self) -> Result<Found> {
        let Self { shared, holder, .. } = self;
        if let Some(lease) = shared.leases.current(holder) {
            return Ok(Found::Ours(lease));
        }

        let Some(lock) = self.read().await?.lock else { return Ok(Found::Nothing) };
        if !lock.is_of(&holder.owner) && shared.protections.extend_owner_check() {
            return Ok(Found::Refused(self.held(&lock).await));
        }

        // Without the remaining time, a new lease could shorten the lock.
        let Some(left) = shared.max_time_left(&lock, self.until).await? else {
            return Ok(Found::UnknownLease);
        };
        let now = shared.env.now();
        let ends = now.saturating_add(left);
        let lease = Lease { id: lock.lease, ends, promised_until: ends };

        if lock.is_of(&holder.owner) && lock.lease != NO_LEASE {
            shared.leases.found(holder, lease, now);
        }
        Ok(Found::Ours(lease))
    }

    /// The description of the owner whose lock is on this lease.
    async fn description_on(&self, lease: i64) -> Result<Option<Description>> {
        let request =
            |client: Client| async move { client.kv_client().get(&self.keys.description[..], None).await };
        let reply = self.shared.ensemble.call(self.until, request).await.map_err(Failure::harmless)?;
        Ok(txn::description_on(&reply, lease))
    }

    /// The next value of a counter that stands at `known`.
    fn next(&self, known: u64, fence: &Fence) -> Option<u64> {
        next_counter(known, fence, self.shared.env.wall_micros(), &self.shared.protections)
    }

    /// A lease for a counter that is raised to `value`.
    async fn counter_lease(&self, value: u64, retention: Duration) -> Result<i64> {
        let keep = keep_for(value, self.shared.env.wall_micros(), self.ttl, retention);
        self.shared.counter_lease(keep, self.until).await
    }

    /// Prepares the counter's step to `next` for a new lock. `None`: the request has no fence.
    async fn count(&self, next: Option<u64>, fence: Option<Fence>) -> Result<Option<CounterStep>> {
        let Some(next) = next else { return Ok(None) };
        let Some(fence) = fence else { return Ok(None) };
        let lease = self.counter_lease(next, fence.retention).await?;

        // The counter must rise by the whole span, and by one at least.
        let max_stored = next.saturating_sub(fence.span.max(1));
        Ok(Some(CounterStep { next, max_stored, lease }))
    }

    /// Prepares a raise of the counter: its target, and a lease that keeps it.
    async fn minimum(&self, raise: Option<Raise>) -> Result<Option<CounterMinimum>> {
        let Some(raise) = raise else { return Ok(None) };

        let to = raise.to.clamp(1, FencingToken::MAX);
        let lease = self.counter_lease(to, raise.retention).await?;
        Ok(Some(CounterMinimum { to, lease }))
    }

    /// Makes sure that a counter above the requested value is kept for long enough, too.
    async fn settle_counter(
        &self,
        counter: Option<Result<u64, Counter>>,
        raise: Option<Raise>,
    ) -> Result<Option<u64>> {
        let Some(raise) = raise else { return Ok(None) };
        let counter = match counter {
            None => return Ok(None),
            Some(Ok(value)) => return Ok(Some(value)),
            Some(Err(higher)) => higher,
        };

        let lease = self.counter_lease(counter.value, raise.retention).await?;
        if lease != counter.lease {
            let minimum = CounterMinimum { to: counter.value, lease };
            self.shared.txn(txn::keep(&self.keys, minimum), self.until).await?;
        }
        Ok(Some(counter.value))
    }

    /// Runs a transaction that puts the lock on a lease, or the counter.
    async fn txn(&self, txn: Txn) -> Result<TxnResponse> {
        match self.shared.txn(txn, self.until).await {
            Err(failure) if failure.is_lease_gone => {
                // The missing lease may be that of the lock, or that of the counters.
                self.shared.forget_counter_lease();

                let detail = "the lease ended before it was used; the lock was not taken";
                Err(Failure { effect: failure.effect, ..Failure::new(NodeErrorKind::NotReady, detail) })
            }
            result => result,
        }
    }
}

/// The result of the search for an owner's lock.
enum Found {
    /// The lock is on this lease.
    Ours(Lease),
    /// The lock was on a lease that the leader does not know.
    UnknownLease,
    /// Nobody has the lock.
    Nothing,
    /// Another owner has the lock.
    Refused(Reply),
}

fn granted(counter: Option<u64>) -> Reply {
    Reply::Granted(counter.map_or_else(Grant::default, Grant::with_counter))
}

fn too_many_conflicts() -> Failure {
    Failure::new(NodeErrorKind::NotReady, "the lock and its counter change too often; try again")
}
