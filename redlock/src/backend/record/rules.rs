//! Applies requests to a lock's record, for the backends that manage such records themselves. There
//! is no I/O here, and the time is passed in as an argument.

use std::time::Duration;

use crate::backend::record::refused;
use crate::id::{FencingToken, Instant, OwnerToken, Ttl};
use crate::node::fence::{keep_for, next_counter};
use crate::node::{
    AcquireRequest, Description, ExtendRequest, Grant, Inspection, Raise, RaiseRequest, Refusal,
    RefusalReason, ReleaseRequest, Reply, RevokeRequest,
};
use crate::protections::Protections;

/// The holder and the fencing counter of a lock.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Record {
    pub(crate) owner: Option<OwnerToken>,
    /// The end of the owner's TTL.
    pub(crate) ends: Instant,
    /// When this record was written.
    pub(crate) written: Instant,
    /// The fencing counter, or 0 if it has never been used.
    pub(crate) counter: u64,
    /// The counter must be kept until this time.
    pub(crate) kept: Instant,
    /// The owner's description.
    pub(crate) description: Option<Description>,
}

impl Record {
    /// The current holder, and when its lock expires.
    pub(crate) fn holder(&self, now: Instant) -> Option<(OwnerToken, Instant)> {
        let owner = self.owner?;
        if now >= self.ends {
            return None;
        }

        Some((owner, self.ends))
    }

    /// How long the holder still has the lock.
    pub(crate) fn left(&self, now: Instant) -> Option<Duration> {
        self.holder(now).map(|(_, ends)| ends.saturating_since(now))
    }

    pub(crate) fn inspection(&self, now: Instant) -> Inspection {
        let left = self.left(now);
        let counter = (self.counter > 0).then_some(self.counter);
        let inspection = Inspection::new(left.is_some(), left).with_counter(counter);
        match self.holder(now) {
            Some((owner, _)) => inspection.of_owner((&owner).into(), self.description.clone()),
            None => inspection,
        }
    }
}

/// The inputs for changing a record: the current time, the floor and the enabled safeguards.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub(crate) now: Instant,
    /// The time in microseconds on the clock that fencing counters follow. For a directory, this is
    /// the wall clock.
    pub(crate) wall: u64,
    /// New fencing counters start above this value.
    pub(crate) floor: u64,
    pub(crate) protections: Protections,
}

/// The reply, and the record that must be written before it is sent.
pub(crate) type Decision<T> = (T, Option<Record>);

impl Rules {
    /// Grants the lock unless another owner has it, and advances the fencing counter.
    pub(crate) fn acquire(&self, record: &Record, request: &AcquireRequest) -> Decision<Reply> {
        if self.is_stale(request.deadline) {
            return (refused(RefusalReason::Stale), None);
        }

        let holder = record.holder(self.now);
        if let Some((owner, _)) = holder
            && owner != request.owner
        {
            return self.refuse_as_held(record, owner);
        }

        // A repeated acquire must not shorten a lock that has been extended in the meantime.
        let ends = self.end_without_shortening(record, request.ttl);
        let mut new = self.owned(record, request.owner, ends);
        new.description.clone_from(&request.description);

        let Some(fence) = &request.fence else { return (Reply::Granted(Grant::default()), Some(new)) };

        // A repeated acquire gets the same token, unless the counter was lost.
        let counter = self.counter(record);
        let keeps_token = holder.is_some() && self.protections.fence_once() && record.counter > 0;
        let next = if keeps_token {
            Some(counter)
        } else {
            next_counter(counter, fence, self.wall, &self.protections)
        };
        let Some(next) = next else { return (refused(RefusalReason::Exhausted), None) };

        let grant = self.raise_counter(&mut new, Raise::new(next, fence.retention), request.ttl);
        (Reply::Granted(grant), Some(new))
    }

    /// Extends the owner's lock. If the lock is free, it is granted only if `request.restore` is
    /// set.
    pub(crate) fn extend(&self, record: &Record, request: &ExtendRequest) -> Decision<Reply> {
        if self.is_stale(request.deadline) {
            return (refused(RefusalReason::Stale), None);
        }

        let holder = record.holder(self.now);
        let owner = match holder {
            Some((owner, _)) => owner,
            None if request.restore => request.owner,
            None => return (refused(RefusalReason::Missing), None),
        };
        if owner != request.owner && self.protections.extend_owner_check() {
            return self.refuse_as_held(record, owner);
        }

        // Never shorten the lock, because the owner may rely on the expiry time of an earlier
        // grant.
        let ends = if self.protections.never_shorten() {
            self.end_without_shortening(record, request.ttl)
        } else {
            self.end_of(request.ttl)
        };
        let mut new = self.owned(record, owner, ends);

        // A restored lock must not inherit the description of an earlier owner.
        if holder.is_none() || request.description.is_some() {
            new.description.clone_from(&request.description);
        }

        let grant = match request.fence {
            Some(raise) => self.raise_counter(&mut new, raise, request.ttl),
            None => Grant::default(),
        };
        (Reply::Granted(grant), Some(new))
    }

    /// Raises the fencing counter, if the owner has the lock.
    pub(crate) fn raise(&self, record: &Record, request: &RaiseRequest) -> Decision<Reply> {
        if self.is_stale(request.deadline) {
            return (refused(RefusalReason::Stale), None);
        }

        let Some((owner, ends)) = record.holder(self.now) else {
            return (refused(RefusalReason::Missing), None);
        };
        if owner != request.owner {
            return self.refuse_as_held(record, owner);
        }

        let mut new = self.owned(record, owner, ends);
        let grant = self.raise_counter(&mut new, request.fence, request.ttl);
        (Reply::Granted(grant), Some(new))
    }

    /// Writes the owner's tombstone if that owner holds the lock, or if the lock is free. Another
    /// holder is never replaced.
    pub(crate) fn revoke(&self, record: &Record, request: &RevokeRequest) -> Decision<Reply> {
        if self.is_stale(request.deadline) {
            return (refused(RefusalReason::Stale), None);
        }

        let tombstone = request.owner.tombstone();
        if let Some((owner, _)) = record.holder(self.now)
            && ![request.owner, tombstone].contains(&owner)
            && self.protections.revoke_seen()
        {
            return self.refuse_as_held(record, owner);
        }

        // The revoked owner may keep working until its lock would have ended.
        let ends = self.end_without_shortening(record, request.ttl);
        let mut new = self.owned(record, tombstone, ends);
        new.description.clone_from(&request.description);
        new.kept = record.kept.max(ends.saturating_add(request.retention));
        (Reply::Granted(Grant::default()), Some(new))
    }

    /// Releases the lock. The reply is whether the owner held it.
    pub(crate) fn release(&self, record: &Record, request: &ReleaseRequest) -> Decision<bool> {
        let Some((owner, _)) = record.holder(self.now) else { return (false, None) };
        if owner != request.owner && self.protections.release_owner_check() {
            return (false, None);
        }

        // The fencing counter outlives the lock.
        let new = Record { owner: None, description: None, written: self.now, ..record.clone() };
        (true, Some(new))
    }

    pub(crate) fn is_stale(&self, deadline: Instant) -> bool {
        self.protections.stale_deadline() && self.now > deadline
    }

    fn refuse_as_held(&self, record: &Record, owner: OwnerToken) -> Decision<Reply> {
        let refusal = Refusal::new(RefusalReason::Held, record.left(self.now));
        (Reply::Refused(refusal.of_owner((&owner).into())), None)
    }

    fn end_of(&self, ttl: Ttl) -> Instant {
        self.now.saturating_add(ttl.get())
    }

    /// The expiry time for `ttl` counted from now, or the current holder's expiry time if that is
    /// later.
    fn end_without_shortening(&self, record: &Record, ttl: Ttl) -> Instant {
        match record.holder(self.now) {
            Some((_, ends)) => self.end_of(ttl).max(ends),
            None => self.end_of(ttl),
        }
    }

    fn owned(&self, record: &Record, owner: OwnerToken, ends: Instant) -> Record {
        Record { owner: Some(owner), ends, written: self.now, ..record.clone() }
    }

    /// The counter's value. A new or forgotten counter starts at the floor, so that no token
    /// repeats.
    fn counter(&self, record: &Record) -> u64 {
        record.counter.max(self.floor)
    }

    /// Raises the counter to at least the requested value.
    fn raise_counter(&self, record: &mut Record, raise: Raise, ttl: Ttl) -> Grant {
        // Cap the value at the largest token. The caller can tell from the counter in the reply.
        let value = self.counter(record).max(raise.to.min(FencingToken::MAX));
        let keep = keep_for(value, self.wall, ttl.get(), raise.retention);
        record.kept = record.kept.max(self.now.saturating_add(keep));
        record.counter = value;
        Grant::with_counter(value)
    }
}
