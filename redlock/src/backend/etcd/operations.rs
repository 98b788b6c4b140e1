//! The operations on a name. Each runs on the library's executor, behind the earlier ones about that name.
//!
//! # Why the caller's validity lies inside the lease
//! A lease is requested after the request has come. etcd lets it end by a vote of the members, at the
//! earliest when its TTL has passed since the grant; a new leader only prolongs it. The transaction that puts
//! the key on the lease fails if the lease has ended. So a granted lock lasts at least for the TTL, counted
//! from before the request was sent, unless somebody revokes the lease.
//!
//! This client revokes only leases that cannot carry a lock of which an owner was told. It uses no
//! keep-alives: a leader that was replaced without knowing it would still confirm them.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Txn, TxnResponse};
use futures::future::try_join;

use super::core::{Core, LockRequest, NewLease};
use super::failure::{Failure, Result};
use super::keys::Keys;
use super::leases::Lease;
use super::txn::{self, Change, Changed, Count, Counter, Created, Least, Lock, NameState};
use crate::backend::common::refused;
use crate::id::{FencingToken, Instant, LockName};
use crate::node::fence::{keep_for, next_counter};
use crate::node::{
    AcquireRequest, Description, Effect, ExtendRequest, Fence, Grant, Inspection, NodeErrorKind, OwnerId,
    Raise, RaiseRequest, RefusalReason, ReleaseRequest, Released, Reply, RevokeRequest,
};

/// How often a step is repeated because something has changed meanwhile.
const TRIES: usize = 4;

impl Core {
    pub(super) async fn acquire(self: Arc<Self>, request: AcquireRequest, until: Instant) -> Result<Reply> {
        let AcquireRequest { name, owner, ttl, deadline, fence, description, .. } = request;
        let request = LockRequest::new(self, name, owner, until);
        let request = LockRequest { ttl: ttl.get(), deadline, ..request };
        if request.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }
        if request.core.was_held(&request.holder.name)
            && let Some(lock) = request.look().await?.lock
            && !lock.is_of(&owner)
        {
            return Ok(request.held(&lock).await);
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
        let least = request.least(Some(fence)).await?;
        let reply = request.txn(txn::change(&request.keys, &owner, Change::None, least, None, true)).await?;
        match txn::changed(&reply, least)? {
            Changed::Done(counter) => Ok(granted(request.settle_counter(counter, Some(fence)).await?)),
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
        let (reply, asked) = self.txn_counted(txn::delete(&keys, &owner, check_owner), until).await?;
        let gone = txn::deleted(&reply);
        // Another copy of the request may have deleted the key. The lease cannot have ended yet, so the owner
        // had the lock.
        let by_another_copy = asked > 1 && held_until.is_some_and(|ends| self.env.now() < ends);
        let was_held = gone.is_some() || by_another_copy;
        let mut leases = self.leases.released(&holder);
        leases.extend(gone.filter(|lease| *lease != 0 && !leases.contains(lease)));
        if unsettled.is_none() {
            self.revoke_later(&holder, leases);
            return Ok(Released::new(was_held, true));
        }
        // A pending transaction can take effect until its lease is gone. If the lease was never granted,
        // the transaction was never sent.
        let mut settled = true;
        for lease in leases {
            settled &= self.revoke(&holder, lease, until).await.is_ok();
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
        for _ in 0..TRIES {
            if request.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }
            let lock = request.look().await?.lock;
            let is_meant = |lock: &Lock| lock.is_of(&owner) || lock.is_of(&tombstone);
            if let Some(lock) = &lock
                && !is_meant(lock)
                && self.protections.revoke_seen()
            {
                return Ok(request.held(lock).await);
            }
            let left = match lock.as_ref().map(|lock| lock.lease) {
                None | Some(0) => Duration::ZERO,
                // The remaining time comes in whole seconds, rounded down.
                Some(lease) => {
                    self.time_to_live(lease, until).await?.unwrap_or_default() + Duration::from_secs(1)
                }
            };
            let mut made = request.grant(left.max(request.ttl)).await?;
            let txn =
                txn::replace(&request.keys, lock.as_ref(), &tombstone, made.lease.id, description.as_ref());
            if request.txn(txn).await?.succeeded() {
                made.keep = true;
                return Ok(granted(None));
            }
        }
        Err(too_often())
    }

    pub(super) async fn inspect(self: Arc<Self>, name: LockName, until: Instant) -> Result<Inspection> {
        let keys = Keys::of(&self.prefix, &name);
        let NameState { lock, counter, said, .. } = self.look(&keys, until).await?;
        let remaining = match lock.as_ref().map(|lock| lock.lease) {
            None | Some(0) => None,
            Some(lease) => Some(self.time_to_live(lease, until).await?.unwrap_or_default()),
        };
        let look =
            Inspection::new(lock.is_some(), remaining).with_counter(counter.map(|counter| counter.value));
        Ok(match lock {
            Some(lock) => look.of_owner(OwnerId::of_stored(&lock.owner), said),
            None => look,
        })
    }
}

impl LockRequest {
    /// Takes the lock if it is free, or if its owner asks for it again.
    async fn create(&self, fence: Option<Fence>, said: Option<Description>) -> Result<Reply> {
        let owner = &self.holder.owner;
        let (mut known, mut made): (u64, Option<NewLease>) = (0, None);
        for _ in 0..TRIES {
            let Ok(next) = fence.map(|fence| self.next(known, &fence).ok_or(())).transpose() else {
                return Ok(refused(RefusalReason::Exhausted));
            };
            let earlier = made.take();
            let lease = async {
                match earlier {
                    Some(made) => Ok(made),
                    None => self.grant(self.ttl).await,
                }
            };
            let (lease, count) = try_join(lease, self.count(next, fence)).await?;
            let id = lease.lease.id;
            let reply = self.txn(txn::create(&self.keys, owner, id, count, said.as_ref())).await?;
            match txn::created(&reply)? {
                Created::Done => return self.confirm(lease, count.map(|count| count.next)),
                Created::TooHigh(counter) => (known, made) = (counter, Some(lease)),
                Created::Taken(NameState { lock: Some(lock), counter, .. }) if lock.is_of(owner) => {
                    if lock.lease == id {
                        return self.confirm(
                            lease,
                            counter.map(|counter| counter.value).filter(|_| count.is_some()),
                        );
                    }
                    // The owner has the lock already. The next step makes a lease of its own.
                    drop(lease);
                    let reply = self.acquire_again(fence, counter, said.clone()).await?;
                    if reply != refused(RefusalReason::Missing) {
                        return Ok(reply);
                    }

                    // The lock has ended between the two steps, so the next try takes it anew.
                    if self.is_late() {
                        return Ok(refused(RefusalReason::Stale));
                    }
                }
                Created::Taken(NameState { lock: Some(lock), .. }) => {
                    drop(lease);
                    return Ok(self.held(&lock).await);
                }
                Created::Taken(_) => return Err(Failure::unexpected("the key of a held lock is missing")),
            }
        }
        Err(too_often())
    }

    /// Grants the lock, which is on this lease.
    fn confirm(&self, mut made: NewLease, counter: Option<u64>) -> Result<Reply> {
        let core = &self.core;
        if core.env.now() >= made.lease.ends {
            // The lease may have ended by now. What is left of it is revoked.
            let detail = "the lease may have ended before the reply came";
            return Err(Failure::new(NodeErrorKind::Timeout, detail).with_unknown_effect());
        }
        made.keep = true;
        // The earlier leases held the lock until now.
        core.revoke_later(&self.holder, core.leases.attached(&self.holder, made.lease));
        core.note_free(&self.holder.name);
        Ok(granted(counter))
    }

    /// Prolongs a lock that its owner asks for again. Its counter stays.
    async fn acquire_again(
        &self,
        fence: Option<Fence>,
        counter: Option<Counter>,
        said: Option<Description>,
    ) -> Result<Reply> {
        let raise = match (fence, counter) {
            (None, _) => None,
            (Some(fence), Some(counter)) if self.core.protections.fence_once() => {
                Some(Raise::new(counter.value, fence.retention))
            }
            // A counter that was lost under its lock is begun anew.
            (Some(fence), counter) => match self.next(counter.map_or(0, |counter| counter.value), &fence) {
                Some(next) => Some(Raise::new(next, fence.retention)),
                None => return Ok(refused(RefusalReason::Exhausted)),
            },
        };
        self.prolong(raise, false, said).await
    }

    /// Moves the owner's lock to a new lease that ends no sooner than its present one.
    async fn prolong(&self, raise: Option<Raise>, restore: bool, said: Option<Description>) -> Result<Reply> {
        let Self { core, holder, keys, ttl, .. } = self;
        for _ in 0..TRIES {
            if self.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }
            let from = match core.leases.current(holder) {
                Some(lease) => Some(lease),
                None => match self.find().await? {
                    Found::Ours(lease) => Some(lease),
                    Found::Nothing if restore => None,
                    Found::Nothing => return Ok(self.lost(refused(RefusalReason::Missing))),
                    Found::Refused(reply) => return Ok(self.lost(reply)),
                },
            };
            let left = from.map_or(Duration::ZERO, |lease| lease.ends.saturating_since(core.env.now()));
            let lasts = if core.protections.never_shorten() { left.max(*ttl) } else { *ttl };
            // Without a new description the stored one moves along with the lock.
            let said = match (&said, from) {
                (None, Some(from)) => self.said_on(from.id).await?,
                (said, _) => said.clone(),
            };
            let (mut made, least) = try_join(self.grant(lasts), self.least(raise)).await?;
            let to = made.lease.id;
            let change = from.map_or(Change::Create { to }, |from| Change::Attach { from: from.id, to });
            let check_owner = core.protections.extend_owner_check();
            let txn = txn::change(keys, &holder.owner, change, least, said.as_ref(), check_owner);
            // From here on the lock may move to the new lease while its owner still counts on the old one's
            // end. So the new lease is revoked only when that can no longer happen.
            made.keep = true;
            match self.txn(txn).await.and_then(|reply| txn::changed(&reply, least)) {
                Ok(Changed::Done(counter)) => {
                    // The lock has moved to the new lease.
                    let counter = self.settle_counter(counter, raise).await;
                    return self.confirm(made, counter.map_err(Failure::with_unknown_effect)?);
                }
                Ok(Changed::Not(Some(lock))) if lock.is_of(&holder.owner) && lock.lease == to => {
                    let counter = self.look().await.map_err(Failure::with_unknown_effect)?.counter;
                    return self
                        .confirm(made, counter.map(|counter| counter.value).filter(|_| raise.is_some()));
                }
                Ok(Changed::Not(lock)) => {
                    made.keep = false;
                    // The next try looks for the lock.
                    core.leases.unset_current(holder);
                    match lock {
                        Some(lock) if !lock.is_of(&holder.owner) => {
                            let reply = self.held(&lock).await;
                            return Ok(self.lost(reply));
                        }
                        None if !restore => return Ok(self.lost(refused(RefusalReason::Missing))),
                        _ => {}
                    }
                }
                Err(failure) => {
                    made.keep = failure.effect != Effect::None;
                    return Err(failure);
                }
            }
        }
        Err(too_often())
    }

    /// Revokes the leases of an owner that does not have the lock. None of them carries a lock that was reported as
    /// granted.
    fn lost(&self, reply: Reply) -> Reply {
        self.core.revoke_later(&self.holder, self.core.leases.released(&self.holder));
        reply
    }

    /// Looks for the owner's lock in the store.
    async fn find(&self) -> Result<Found> {
        let (core, holder) = (&self.core, &self.holder);
        let Some(lock) = self.look().await?.lock else { return Ok(Found::Nothing) };
        if !lock.is_of(&holder.owner) && core.protections.extend_owner_check() {
            return Ok(Found::Refused(self.held(&lock).await));
        }
        // A leader that was replaced without knowing it may tell a wrong time. Only the length of the new
        // lease depends on it. The time comes in whole seconds, rounded down.
        let left = core.remaining(lock.lease, self.until).await.unwrap_or_default();
        let now = core.env.now();
        let ends = now.saturating_add(left).saturating_add(Duration::from_secs(1));
        let lease = Lease { id: lock.lease, ends };
        if lock.is_of(&holder.owner) && lock.lease != 0 {
            core.leases.found(holder, lease, now);
        }
        Ok(Found::Ours(lease))
    }

    /// The description of the owner whose lock is on this lease.
    async fn said_on(&self, lease: i64) -> Result<Option<Description>> {
        let request = |client: Client| async move { client.kv_client().get(&self.keys.said[..], None).await };
        let reply = self.core.ensemble.call(self.until, request).await.map_err(Failure::harmless)?;
        Ok(txn::said_on(&reply, lease))
    }

    /// The next value of a counter that stands at `known`.
    fn next(&self, known: u64, fence: &Fence) -> Option<u64> {
        next_counter(known, fence, self.core.env.wall_micros(), &self.core.protections)
    }

    /// A lease for a counter that is raised to `value`.
    async fn counter_lease(&self, value: u64, retention: Duration) -> Result<i64> {
        let keep = keep_for(value, self.core.env.wall_micros(), self.ttl, retention);
        self.core.counter_lease(keep, self.until).await
    }

    async fn count(&self, next: Option<u64>, fence: Option<Fence>) -> Result<Option<Count>> {
        let (Some(next), Some(fence)) = (next, fence) else { return Ok(None) };
        let lease = self.counter_lease(next, fence.retention).await?;
        Ok(Some(Count { next, most: next.saturating_sub(fence.span.max(1)), lease }))
    }

    async fn least(&self, raise: Option<Raise>) -> Result<Option<Least>> {
        let Some(raise) = raise else { return Ok(None) };
        let to = raise.to.clamp(1, FencingToken::MAX);
        Ok(Some(Least { to, lease: self.counter_lease(to, raise.retention).await? }))
    }

    /// Makes sure that a counter above the requested value is kept for long enough, too.
    async fn settle_counter(
        &self,
        counter: Option<Result<u64, Counter>>,
        raise: Option<Raise>,
    ) -> Result<Option<u64>> {
        let (Some(counter), Some(raise)) = (counter, raise) else { return Ok(None) };
        let counter = match counter {
            Ok(value) => return Ok(Some(value)),
            Err(higher) => higher,
        };
        let lease = self.counter_lease(counter.value, raise.retention).await?;
        if lease != counter.lease {
            let least = Least { to: counter.value, lease };
            self.core.txn(txn::keep(&self.keys, least), self.until).await?;
        }
        Ok(Some(counter.value))
    }

    /// Runs a transaction that puts the lock on a lease, or the counter.
    async fn txn(&self, txn: Txn) -> Result<TxnResponse> {
        let reply = self.core.txn(txn, self.until).await;
        reply.map_err(|failure| match failure.is_lease_gone {
            false => failure,
            true => {
                // The missing lease may be that of the lock, or that of the counters.
                self.core.forget_counter_lease();
                let detail = "the lease has ended before it was used; the lock was not taken";
                Failure { effect: failure.effect, ..Failure::new(NodeErrorKind::NotReady, detail) }
            }
        })
    }
}

enum Found {
    Ours(Lease),
    Nothing,
    Refused(Reply),
}

fn granted(counter: Option<u64>) -> Reply {
    Reply::Granted(counter.map_or_else(Grant::default, Grant::with_counter))
}

fn too_often() -> Failure {
    Failure::new(NodeErrorKind::NotReady, "the lock and its counter change too often; try again")
}
