//! The lock operations. Each is a short sequence of [`Vote`] steps.

use std::sync::Arc;

use super::codec::{Pipeline, Response};
use super::counter::{Counter, CounterChange};
use super::keys;
use super::pending::Requests;
use super::shard::{Marker, Session, Shard};
use super::vote::{Holder, MAX_ATTEMPTS, Snapshot, Vote, remaining};
use crate::backend::connection::reconnect::ControlRequest;
use crate::backend::record::refused;
use crate::id::{LockName, OwnerToken};
use crate::node::{
    AcquireRequest, Effect, ExtendRequest, Inspection, NodeError, NodeErrorKind, OwnerId, Raise,
    RaiseRequest, Refusal, RefusalReason, ReleaseRequest, Released, Reply, RevokeRequest,
};

impl Shard {
    pub(super) async fn acquire(self: Arc<Self>, request: AcquireRequest) -> Result<Reply, NodeError> {
        let AcquireRequest { name, owner, ttl, deadline, fence, description, .. } = request;
        let counter_change = fence.map(|fence| CounterChange::Up(fence, ttl.get()));
        let vote = Vote::new(self, &name, owner)?;
        let checks_evictions = vote.session.checks_evictions;
        let mut vote =
            Vote { ttl: ttl.get(), deadline, counter_change, description, checks_evictions, ..vote };

        let silence = vote.shard.ttls.validate_silence(ttl, || vote.session.connection.reply_count());
        silence.map_err(|failure| failure.to_error(&vote.shard.node))?;

        if let Some(reply) = vote.shard.quarantine_refusal(&vote.session).await? {
            return Ok(reply);
        }

        let end = vote.shard.end(ttl)?;
        if vote.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }

        let (added, mut snapshot) = vote.add(end).await?;
        if !snapshot.is_marked {
            // The name may have been free only because the server has lost its data.
            return vote.roll_back(snapshot.main).await;
        }

        match vote.holder(&snapshot) {
            Holder::Owner => {}
            // The item expired immediately, so the request must have run after its expiry time.
            Holder::Nobody if added => return Ok(refused(RefusalReason::Stale)),
            // The `add` failed because of an item that disappeared before the read.
            Holder::Nobody => return Ok(refused(RefusalReason::Held)),
            Holder::Other(refusal) => return Ok(refusal),
        }

        if snapshot.has_evicted {
            // The name may have been free only because the server has evicted its lock. Leave the
            // key of an earlier request in place, because its grant may have counted.
            let effect = if added { vote.undo_add(snapshot.main).await? } else { Effect::Unknown };
            return Err(vote.shard.evicted(effect));
        }

        if !added {
            // The owner already holds the lock. Use `prolong`, so that this repeated acquire does
            // not shorten an extension made in the meantime.
            snapshot = match vote.prolong(snapshot, end).await? {
                Ok(snapshot) => snapshot,
                Err(refusal) => return Ok(refusal),
            };
        }

        vote.finish(snapshot).await
    }

    pub(super) async fn extend(self: Arc<Self>, request: ExtendRequest) -> Result<Reply, NodeError> {
        let ExtendRequest { name, owner, ttl, deadline, fence, restore, description, .. } = request;
        let counter_change = fence.map(|raise| CounterChange::To(raise, ttl.get()));
        let vote = Vote::new(self, &name, owner)?;
        let mut vote = Vote { ttl: ttl.get(), deadline, counter_change, description, ..vote };

        vote.shard.require_marker(&vote.session)?;
        let end = vote.shard.end(ttl)?;
        if vote.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }

        let (_, mut snapshot) = vote.run_and_read(Pipeline::default()).await?;

        // Restore a missing lock with `add`, as an acquire does. Unlike an acquire, this is allowed
        // during a quarantine.
        if restore && snapshot.is_marked && snapshot.main.is_none() {
            if vote.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }

            let (added, after) = vote.add(end).await?;
            if !after.is_marked {
                return vote.roll_back(after.main).await;
            }

            match vote.holder(&after) {
                Holder::Owner if added => return vote.finish(after).await,
                // The item expired immediately, so the request must have run after its expiry time.
                Holder::Nobody if added => return Ok(refused(RefusalReason::Stale)),
                // Another write came first, so continue as an ordinary extension.
                _ => snapshot = after,
            }
        }

        match vote.prolong(snapshot, end).await? {
            Ok(snapshot) => vote.finish(snapshot).await,
            Err(refusal) => Ok(refusal),
        }
    }

    pub(super) async fn raise(self: Arc<Self>, request: RaiseRequest) -> Result<Reply, NodeError> {
        let RaiseRequest { name, owner, ttl, deadline, fence, .. } = request;
        let counter_change = Some(CounterChange::To(fence, ttl.get()));
        let vote = Vote::new(self, &name, owner)?;
        let mut vote = Vote { ttl: ttl.get(), deadline, counter_change, ..vote };

        vote.shard.require_marker(&vote.session)?;
        if vote.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }

        let (_, snapshot) = vote.run_and_read(Pipeline::default()).await?;
        if let Some(refusal) = vote.refusal(&snapshot)? {
            return Ok(refusal);
        }

        vote.finish(snapshot).await
    }

    pub(super) async fn release(self: Arc<Self>, request: ReleaseRequest) -> Result<Released, NodeError> {
        let ReleaseRequest { name, owner, unsettled, .. } = request;
        let pending = if unsettled.is_some() { self.pending().of(&owner) } else { Requests::new() };

        let mut vote = Vote::new(self, &name, owner)?;
        let was_held = vote.free().await?;

        // An earlier request without a reply could still create the lock after this release.
        let settled = vote.are_over(&pending).await?;
        if settled {
            for sent in pending {
                vote.shard.pending().settle(&owner, sent);
            }
        }

        Ok(Released::new(was_held, settled))
    }

    /// Writes a tombstone for the owner if it holds the lock, or if the lock is free.
    pub(super) async fn revoke(self: Arc<Self>, request: RevokeRequest) -> Result<Reply, NodeError> {
        let RevokeRequest { name, owner, ttl, deadline, retention, description, .. } = request;
        // A raise to 0 leaves the counter's value unchanged. It is needed because the counter's
        // item holds the description, and must outlast the tombstone.
        let counter_change = Some(CounterChange::To(Raise::new(0, retention), ttl.get()));
        let vote = Vote::new(self, &name, owner.tombstone())?;
        let mut vote = Vote { ttl: ttl.get(), deadline, counter_change, description, ..vote };

        vote.shard.require_marker(&vote.session)?;
        let end = vote.shard.end(ttl)?;

        for _ in 0..MAX_ATTEMPTS {
            if vote.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }

            let (added, snapshot) = vote.add(end).await?;
            if added {
                return vote.finish_revocation(snapshot).await;
            }

            let Some(refusal) = vote.refusal(&snapshot)? else {
                // An earlier revocation has already written the tombstone. Extend it to cover this
                // TTL too.
                match vote.prolong(snapshot, end).await? {
                    Ok(snapshot) => return vote.finish(snapshot).await,
                    // The request is late, or the tombstone has expired. The next attempt tells
                    // which.
                    Err(_) => continue,
                }
            };

            // Only the revoked owner is replaced, never a later holder.
            let Some(item) = &snapshot.main else { continue };
            let is_revoked_owner = item.value.as_deref() == Some(owner.to_hex().as_bytes());
            if !is_revoked_owner && vote.shard.protections.revoke_seen() {
                return Ok(refusal);
            }
            if vote.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }

            // The tombstone must last at least as long as the lock that it replaces.
            let end = vote.end_bounds(&snapshot).map_or(end, |lock_end| lock_end.latest.max(end));
            let pipeline = Pipeline::default().swap(&vote.main, &vote.token, vote.sent_end(end), item.cas);
            let (reply, after) = vote.run_and_read(pipeline).await?;
            match reply {
                Some(Response::Stored) => return vote.finish_revocation(after).await,
                Some(Response::Changed | Response::Missing) => {}
                Some(Response::Refused(_)) => return Err(vote.shard.full(Effect::None)),
                _ => return Err(vote.unexpected()),
            }
        }

        Err(vote.contended())
    }

    /// Inspects a name. If the marker has changed, reads the new one and tries once more.
    pub(super) async fn inspect(self: Arc<Self>, name: LockName) -> Result<Inspection, NodeError> {
        let session = self.session()?;
        match Arc::clone(&self).inspect_once(name.clone()).await {
            Err(error) if error.kind == NodeErrorKind::NotReady => {}
            reply => return reply,
        }

        let set_up = || session.connection.control.send(ControlRequest::SetUp);
        self.state.refresh(&session, set_up, |_| true).await;
        self.inspect_once(name).await
    }

    async fn inspect_once(self: Arc<Self>, name: LockName) -> Result<Inspection, NodeError> {
        let nobody = OwnerToken::from_bytes([0; OwnerToken::BYTES]);
        let mut vote = Vote::new(self, &name, nobody)?;
        let (counter, Snapshot { main, is_marked, .. }) =
            vote.run_and_read(Pipeline::default().get(&vote.auxiliary)).await?;

        if !is_marked {
            // `unmarked` also triggers a new read of the marker. A missing item does not prove that
            // the lock is free, because the server may have been flushed.
            let changed = vote.shard.unmarked(&vote.session, Effect::None);
            if main.is_none() && vote.session.marker.marker().is_some() {
                return Err(changed);
            }
        }

        let counter_reply = counter.ok_or_else(|| vote.unexpected())?;
        let counter_item = vote.item(counter_reply)?;
        let counter = Counter::read(counter_item.as_ref()).map_err(|()| vote.invalid_counter())?;
        let value = (counter.value > 0).then_some(counter.value);

        let Some(item) = main else { return Ok(Inspection::new(false, None).with_counter(value)) };
        let owner = item.value.as_deref().unwrap_or_default();
        let inspection = Inspection::new(true, remaining(&item)).with_counter(value);
        Ok(inspection.of_owner(OwnerId::of_stored(owner), counter.description_of(owner).cloned()))
    }

    /// Returns the refusal for an acquire if the server is in quarantine, or `None` if it may grant
    /// locks.
    async fn quarantine_refusal(&self, session: &Session) -> Result<Option<Reply>, NodeError> {
        self.require_marker(session)?;
        let Marker::Marked { stored, text } = &session.marker else { return Ok(None) };
        if text.marker.floor.is_some() {
            // The quarantine is over, because the floor is set by the write that ends it.
            return Ok(None);
        }

        // Somebody may have ended the quarantine since the marker was read.
        let exchange = self
            .run(session, Pipeline::default().get(keys::MARKER))
            .await
            .map_err(|error| NodeError { effect: Effect::None, ..error })?;
        match exchange.replies.as_slice() {
            [reply @ Response::Item(_)] if reply.stored() == *stored => {
                let left = text.marker.grants_nothing_for(self.clock().at(self.env.now()));
                Ok(Some(Reply::Refused(Refusal::new(RefusalReason::Quarantined, left))))
            }
            [Response::Item(_) | Response::Missing] => Err(self.unmarked(session, Effect::None)),
            _ => Err(self.unexpected(session)),
        }
    }

    /// Fails if a guarded server has no valid marker. It may have lost locks, so it grants nothing
    /// at all.
    fn require_marker(&self, session: &Session) -> Result<(), NodeError> {
        if matches!(session.marker, Marker::Unmarked { .. }) && self.protections.marker_check() {
            return Err(self.unmarked(session, Effect::None));
        }

        Ok(())
    }
}

impl Vote {
    /// Completes a revocation that has stored its tombstone. `snapshot` was read after that write.
    async fn finish_revocation(&mut self, snapshot: Snapshot) -> Result<Reply, NodeError> {
        self.has_written = true;
        if self.refusal(&snapshot)?.is_some() {
            // The tombstone expired immediately, so the request must have run after its expiry
            // time.
            return Ok(refused(RefusalReason::Stale));
        }

        self.finish(snapshot).await
    }
}
