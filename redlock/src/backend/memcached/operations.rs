//! The operations on a lock. Each is a few pipelines on one connection, and each pipeline ends with a look at
//! the result.
//!
//! A look reads the lock, its fencing counter and the server's marker, *behind* whatever the same pipeline
//! has stored. A grant is answered only after a look has shown the owner's token and the expected marker. A
//! server that was restarted or flushed before the lock was stored has no marker, so its grant does not
//! count.
//!
//! A restarted server begins its CAS values anew, so an old value may belong to another owner's item. That is
//! why every look compares the owner, and why a look and the `cas` or `md` after it use one connection, which
//! leads to one process.

use std::sync::Arc;
use std::time::Duration;

use super::clock::{LATEST_END, prolonged};
use super::codec::{Answer, Item, Pipeline};
use super::connection::Answered;
use super::counter::{self, Count, Counter};
use super::keys;
use super::link;
use super::shard::{Marker, Sent, Session, Shard};
use crate::backend::shared::reconnect::ControlRequest;
use crate::backend::shared::refused;
use crate::id::{Instant, LockName, OwnerToken, millis_up};
use crate::node::{
    AcquireRequest, Description, Effect, ExtendRequest, Grant, Inspection, NodeError, NodeErrorKind, OwnerId,
    Raise, RaiseRequest, Refusal, RefusalReason, ReleaseRequest, Released, Reply, RevokeRequest,
};

/// How often a change is tried when others change the item in between.
const TRIES: usize = 16;

/// What a look has shown.
struct Look {
    main: Option<Item>,
    /// `None`: there is none, or it was not asked for.
    counter: Option<Item>,
    /// Whether the marker is the one that was judged.
    is_marked: bool,
}

/// A request about a lock while it runs.
struct Vote {
    shard: Arc<Shard>,
    session: Arc<Session>,
    main: Vec<u8>,
    auxiliary: Vec<u8>,
    owner: OwnerToken,
    token: String,
    ttl: Duration,
    deadline: Instant,
    /// `None`: the counter stays as it is.
    count: Option<Count>,
    /// The owner's description of itself, kept with the counter. `None`: the stored one stays.
    description: Option<Description>,
    /// Whether anything was stored that may have taken effect.
    touched: bool,
}

impl Shard {
    pub(super) async fn acquire(self: Arc<Self>, request: AcquireRequest) -> Result<Reply, NodeError> {
        let AcquireRequest { name, owner, ttl, deadline, fence, description, .. } = request;
        let count = fence.map(|fence| Count::Up(fence, ttl.get()));
        let vote = Vote::new(self, &name, owner)?;
        let mut vote = Vote { ttl: ttl.get(), deadline, count, description, ..vote };
        if let Some(answer) = vote.shard.may_not_grant(&vote.session).await? {
            return Ok(answer);
        }
        let end = vote.shard.end(ttl)?;
        if vote.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }
        let (added, mut look) = vote.add(end).await?;
        if !look.is_marked {
            return vote.take_back(look.main).await;
        }
        match vote.holder(&look) {
            Holder::Owner => {}
            // The item was gone at once, so the request ran after its end.
            Holder::Nobody if added => return Ok(refused(RefusalReason::Stale)),
            Holder::Nobody => return Ok(refused(RefusalReason::Held)),
            Holder::Other(refusal) => return Ok(refusal),
        }
        if !added {
            // The owner asks again. This must not take back what an extension has given meanwhile.
            look = match vote.prolong(look, end).await? {
                Ok(look) => look,
                Err(refusal) => return Ok(refusal),
            };
        }
        vote.finish(look).await
    }

    pub(super) async fn extend(self: Arc<Self>, request: ExtendRequest) -> Result<Reply, NodeError> {
        let ExtendRequest { name, owner, ttl, deadline, fence, restore, description } = request;
        let count = fence.map(|raise| Count::To(raise, ttl.get()));
        let vote = Vote::new(self, &name, owner)?;
        let mut vote = Vote { ttl: ttl.get(), deadline, count, description, ..vote };
        vote.shard.may_not_prolong(&vote.session)?;
        let end = vote.shard.end(ttl)?;
        if vote.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }
        let mut look = vote.look(Pipeline::default()).await?.1;
        if restore && look.is_marked && look.main.is_none() {
            let (added, seen) = vote.add(end).await?;
            if !seen.is_marked {
                return vote.take_back(seen.main).await;
            }
            match vote.holder(&seen) {
                Holder::Owner if added => return vote.finish(seen).await,
                Holder::Nobody if added => return Ok(refused(RefusalReason::Stale)),
                _ => look = seen,
            }
        }
        match vote.prolong(look, end).await? {
            Ok(look) => vote.finish(look).await,
            Err(refusal) => Ok(refusal),
        }
    }

    pub(super) async fn raise(self: Arc<Self>, request: RaiseRequest) -> Result<Reply, NodeError> {
        let RaiseRequest { name, owner, ttl, deadline, fence } = request;
        let count = Some(Count::To(fence, ttl.get()));
        let mut vote = Vote { ttl: ttl.get(), deadline, count, ..Vote::new(self, &name, owner)? };
        vote.shard.may_not_prolong(&vote.session)?;
        if vote.is_late() {
            return Ok(refused(RefusalReason::Stale));
        }
        let look = vote.look(Pipeline::default()).await?.1;
        match vote.refusal(&look)? {
            Some(refusal) => Ok(refusal),
            None => vote.finish(look).await,
        }
    }

    pub(super) async fn release(self: Arc<Self>, request: ReleaseRequest) -> Result<Released, NodeError> {
        let ReleaseRequest { name, owner, unsettled } = request;
        let sent = unsettled.and_then(|_| self.never_answered(&owner));
        let mut vote = Vote::new(self, &name, owner)?;
        let was_held = vote.free().await?;
        let settled = match sent {
            None => true,
            Some(sent) => {
                let shown = vote.shown_time(sent).await?;
                sent.is_over(&vote.session, shown)
            }
        };
        if settled && sent.is_some() {
            vote.shard.answered(&owner);
        }
        Ok(Released::new(was_held, settled))
    }

    /// Puts the owner's tombstone in its place, or where nobody has the lock.
    pub(super) async fn revoke(self: Arc<Self>, request: RevokeRequest) -> Result<Reply, NodeError> {
        let RevokeRequest { name, owner, ttl, deadline, retention, description } = request;
        let count = Some(Count::To(Raise::new(0, retention), ttl.get()));
        let vote = Vote::new(self, &name, owner.tombstone())?;
        let mut vote = Vote { ttl: ttl.get(), deadline, count, description, ..vote };
        vote.shard.may_not_prolong(&vote.session)?;
        let end = vote.shard.end(ttl)?;
        let (_, mut look) = vote.add(end).await?;
        for _ in 0..TRIES {
            if vote.is_late() {
                return Ok(refused(RefusalReason::Stale));
            }
            let item = match (vote.refusal(&look)?, look.main) {
                (None, _) => {
                    let look = vote.look(Pipeline::default()).await?.1;
                    return vote.finish(look).await;
                }
                (Some(_), Some(item)) if item.value.as_deref() == Some(owner.to_hex().as_bytes()) => item,
                (Some(_), Some(item)) if !vote.shard.protections.revoke_seen() => item,
                (Some(refusal), _) => return Ok(refusal),
            };
            // The tombstone ends no sooner than the lock would have.
            let most = vote.shard.clock().most(vote.shard.env.now());
            let end = end.max(most.saturating_add(item.left.unwrap_or(0))).min(LATEST_END);
            let token = vote.token.clone();
            let pipeline = Pipeline::default().swap(&vote.main, &token, vote.sent_end(end), item.cas);
            let (answer, seen) = vote.look(pipeline).await?;
            match answer {
                Some(Answer::Stored) => vote.touched = true,
                Some(Answer::Changed | Answer::Missing) => {}
                Some(Answer::Refused(_)) => return Err(vote.shard.full(Effect::None)),
                _ => return Err(vote.unexpected()),
            }
            look = seen;
        }
        Err(vote.contended())
    }

    /// Inspects a name. If the marker has changed, reads the new one and asks once more.
    pub(super) async fn inspect(self: Arc<Self>, name: LockName) -> Result<Inspection, NodeError> {
        let session = self.session()?;
        match Arc::clone(&self).inspect_once(name.clone()).await {
            Err(error) if error.kind == NodeErrorKind::NotReady => {}
            reply => return reply,
        }
        let set_up = || session.connection.control.ask(ControlRequest::SetUp);
        self.state.refresh(&session, set_up, |_| true).await;
        self.inspect_once(name).await
    }

    async fn inspect_once(self: Arc<Self>, name: LockName) -> Result<Inspection, NodeError> {
        let nobody = OwnerToken::from_bytes([0; OwnerToken::BYTES]);
        let mut vote = Vote::new(self, &name, nobody)?;
        let (counter, Look { main, is_marked, .. }) =
            vote.look(Pipeline::default().get(&vote.auxiliary)).await?;
        if !is_marked {
            // This also has the marker read again. A missing item proves nothing after a flush.
            let changed = vote.shard.unmarked(&vote.session, Effect::None);
            if main.is_none() && vote.session.marker.marker().is_some() {
                return Err(changed);
            }
        }
        let counter = vote.item(&counter.ok_or_else(|| vote.unexpected())?)?;
        let counter = Counter::read(counter.as_ref()).map_err(|()| vote.no_counter())?;
        let look = Inspection::new(main.is_some(), main.as_ref().and_then(remaining))
            .with_counter(Some(counter.value).filter(|&value| value > 0));
        Ok(match main {
            Some(item) => {
                let owner = item.value.as_deref().unwrap_or_default();
                look.of_owner(OwnerId::of_stored(owner), counter.said_by(owner).cloned())
            }
            None => look,
        })
    }

    /// Why the server gives nothing new now.
    async fn may_not_grant(&self, session: &Session) -> Result<Option<Reply>, NodeError> {
        self.may_not_prolong(session)?;
        let Marker::Marked { stored, text } = &session.marker else { return Ok(None) };
        if text.marker.floor.is_some() {
            return Ok(None);
        }
        // Somebody may have ended the quarantine since the marker was read.
        let answered = self
            .run(session, Pipeline::default().get(keys::MARKER))
            .await
            .map_err(|error| NodeError { effect: Effect::None, ..error })?;
        match answered.answers.as_slice() {
            [answer @ Answer::Item(_)] if answer.stored() == *stored => {
                let left = text.marker.grants_nothing_for(self.clock().at(self.env.now()));
                Ok(Some(Reply::Refused(Refusal::new(RefusalReason::Quarantined, left))))
            }
            [Answer::Item(_) | Answer::Missing] => Err(self.unmarked(session, Effect::None)),
            _ => Err(self.unexpected(session)),
        }
    }

    /// A server without a marker of its memory gives nothing at all.
    fn may_not_prolong(&self, session: &Session) -> Result<(), NodeError> {
        match &session.marker {
            Marker::Unmarked { .. } if self.protections.marker_check() => {
                Err(self.unmarked(session, Effect::None))
            }
            _ => Ok(()),
        }
    }
}

/// Who has a lock.
enum Holder {
    /// The owner that the request is for.
    Owner,
    Nobody,
    /// Another owner, and the refusal that follows from it.
    Other(Reply),
}

impl Vote {
    /// A request that only looks. One that stores something also needs a TTL and a deadline.
    fn new(shard: Arc<Shard>, name: &LockName, owner: OwnerToken) -> Result<Self, NodeError> {
        let (session, main) = (shard.session()?, keys::main(&shard.config.prefix, name));
        Ok(Self {
            session,
            auxiliary: keys::auxiliary(&main),
            main,
            owner,
            token: owner.to_hex(),
            ttl: Duration::ZERO,
            deadline: Instant::default(),
            count: None,
            description: None,
            touched: false,
            shard,
        })
    }

    /// The end as it is sent. Without the safeguard it is relative, and counts from when the request runs.
    fn sent_end(&self, end: u64) -> u64 {
        if self.shard.protections.stale_deadline() { end } else { millis_up(self.ttl).div_ceil(1_000) }
    }

    fn is_late(&self) -> bool {
        self.shard.protections.stale_deadline() && self.shard.env.now() > self.deadline
    }

    /// The effect of the request if it fails now.
    fn effect(&self) -> Effect {
        if self.touched { Effect::Unknown } else { Effect::None }
    }

    async fn run(&mut self, pipeline: Pipeline) -> Result<Answered, NodeError> {
        let result = self.shard.run(&self.session, pipeline).await;
        // An earlier pipeline may have stored something, which stays whatever becomes of this one.
        result.map_err(|error| match self.touched {
            true => NodeError { effect: Effect::Unknown, ..error },
            false => error,
        })
    }

    /// Sends a pipeline of at most one request, followed by a look. Returns the answer to that request, and
    /// what the look has shown.
    async fn look(&mut self, mut pipeline: Pipeline) -> Result<(Option<Answer>, Look), NodeError> {
        let (has_counter, canary) = (self.count.is_some(), self.session.canary());
        let is_guarded = self.session.marker.stored().is_some();
        pipeline = pipeline.get(&self.main);
        if has_counter {
            pipeline = pipeline.get(&self.auxiliary);
        }
        if is_guarded {
            pipeline = pipeline.get(keys::MARKER);
        }
        if let Some(key) = &canary {
            pipeline = pipeline.peek(key);
        }
        let mut answered = self.run(pipeline).await?;
        // The answers are taken from the last to the first.
        let mut item = |is_asked: bool| match is_asked.then(|| answered.answers.pop()) {
            None => Ok(None),
            Some(answer) => self.item(&answer.ok_or_else(|| self.unexpected())?),
        };
        let is_whole = canary.is_none() || item(true)?.is_some();
        let (marker, counter, main) = (item(is_guarded)?, item(has_counter)?, item(true)?);
        let is_marked = match (&self.session.marker, marker) {
            (Marker::Unguarded, _) => true,
            (Marker::Marked { stored, .. }, Some(marker)) if is_whole && marker.value == *stored => {
                // The marker's end is known, so its remaining time shows the server's clock.
                if let Some(left) = marker.left {
                    self.shard.note_time(LATEST_END.saturating_sub(left), &answered);
                }
                true
            }
            _ => !self.shard.protections.marker_check(),
        };
        Ok((answered.answers.pop(), Look { main, counter, is_marked }))
    }

    /// A time that the server's clock has reached. The server is asked only where the answer matters, for a
    /// request that was sent on an earlier connection.
    async fn shown_time(&mut self, sent: Sent) -> Result<u64, NodeError> {
        let known = self.shard.clock().least();
        if sent.is_over(&self.session, known) {
            return Ok(known);
        }
        let answered = self.run(Pipeline::default().stats()).await?;
        let [Answer::Stats(stats)] = answered.answers.as_slice() else { return Err(self.unexpected()) };
        let shown = link::number(stats, "time").ok_or_else(|| self.unexpected())?;
        self.shard.note_time(shown, &answered);
        Ok(shown)
    }

    fn item(&self, answer: &Answer) -> Result<Option<Item>, NodeError> {
        match answer {
            Answer::Item(item) => Ok(Some(item.clone())),
            Answer::Missing => Ok(None),
            _ => Err(self.unexpected()),
        }
    }

    /// Stores the lock unless somebody has it. Says whether it was stored.
    async fn add(&mut self, end: u64) -> Result<(bool, Look), NodeError> {
        let pipeline = Pipeline::default().add(&self.main, &self.token, self.sent_end(end));
        // The request is noted before it is sent, in case this future is dropped on the way.
        self.shard.asked(&self.owner, &self.session, end);
        let result = self.look(pipeline).await;
        if !result.as_ref().is_err_and(|error| error.effect == Effect::Unknown) {
            self.shard.answered(&self.owner);
        }
        let (answer, look) = result?;
        match answer {
            Some(Answer::Stored) => {
                self.touched = true;
                Ok((true, look))
            }
            Some(Answer::Refused(_)) if look.main.is_none() => Err(self.shard.full(Effect::None)),
            Some(Answer::NotStored | Answer::Refused(_)) => Ok((false, look)),
            _ => Err(self.unexpected()),
        }
    }

    /// Deletes the lock if the owner has it, and says whether it had it.
    async fn free(&mut self) -> Result<bool, NodeError> {
        for _ in 0..TRIES {
            let look = self.look(Pipeline::default()).await?.1;
            let item = match (self.holder(&look), look.main) {
                (Holder::Owner, Some(item)) => item,
                (Holder::Other(_), Some(item)) if !self.shard.protections.release_owner_check() => item,
                _ => return Ok(false),
            };
            match self.delete(item.cas).await? {
                Answer::Deleted => return Ok(true),
                // Another request of the same owner has changed it, or it is gone.
                Answer::Changed | Answer::Missing => {}
                _ => return Err(self.unexpected()),
            }
        }
        Err(self.contended())
    }

    fn holder(&self, look: &Look) -> Holder {
        match &look.main {
            None => Holder::Nobody,
            Some(item) if item.value.as_deref() == Some(self.token.as_bytes()) => Holder::Owner,
            Some(item) => {
                let refusal = Refusal::new(RefusalReason::Held, remaining(item));
                let owner = item.value.as_deref().map(OwnerId::of_stored);
                Holder::Other(Reply::Refused(Refusal { owner, ..refusal }))
            }
        }
    }

    /// Why the owner does not have the lock. `None`: it has the lock, in the expected memory.
    fn refusal(&self, look: &Look) -> Result<Option<Reply>, NodeError> {
        if !look.is_marked {
            return Err(self.shard.unmarked(&self.session, self.effect()));
        }
        Ok(match self.holder(look) {
            Holder::Owner => None,
            Holder::Nobody => Some(refused(RefusalReason::Missing)),
            Holder::Other(refusal) => Some(refusal),
        })
    }

    /// Makes the lock last at least until `end`. `Err`: the owner does not have it.
    async fn prolong(&mut self, mut look: Look, end: u64) -> Result<Result<Look, Reply>, NodeError> {
        for _ in 0..TRIES {
            let is_taken_over = !self.shard.protections.extend_owner_check()
                && matches!(self.holder(&look), Holder::Other(_));
            match self.refusal(&look)? {
                Some(refusal) if !is_taken_over => return Ok(Err(refusal)),
                _ => {}
            }
            let Some(item) = &look.main else { return Ok(Err(refused(RefusalReason::Missing))) };
            let (least, most) = {
                let clock = self.shard.clock();
                (clock.least(), clock.most(self.shard.env.now()))
            };
            let end = match self.shard.protections.never_shorten() {
                true => prolonged(item.left, end, least, most),
                false => Some(end),
            };
            let Some(end) = end else { return Ok(Ok(look)) };
            if self.is_late() {
                return Ok(Err(refused(RefusalReason::Stale)));
            }
            let value = item.value.as_deref().and_then(|value| std::str::from_utf8(value).ok());
            let (value, end) = (value.unwrap_or_default(), self.sent_end(end));
            let pipeline = Pipeline::default().swap(&self.main, value, end, item.cas);
            let (answer, seen) = self.look(pipeline).await?;
            match answer {
                Some(Answer::Stored) => {
                    self.touched = true;
                    return Ok(match self.refusal(&seen)? {
                        Some(refusal) if !is_taken_over => Err(refusal),
                        _ => Ok(seen),
                    });
                }
                Some(Answer::Changed | Answer::Missing) => look = seen,
                Some(Answer::Refused(_)) => return Err(self.shard.full(Effect::None)),
                _ => return Err(self.unexpected()),
            }
        }
        Err(self.contended())
    }

    /// Updates the fencing counter, and grants.
    ///
    /// Lock and counter are two items, which no transaction holds together. None is needed, for three
    /// reasons. The counter only rises, and only by `cas`. It is raised after the lock was stored, while a
    /// look has just shown that the owner has the lock. The grant is answered only when the new value is
    /// stored.
    ///
    /// So a later owner, whose lock was stored later, reads this value or a greater one. A `cas` that arrives
    /// after the next owner has counted fails by its CAS value, and is not repeated, since the look then
    /// shows another owner. A `cas` that arrives between the end of the lock and the next owner's look only
    /// raises the counter; its own answer comes too late to count.
    async fn finish(&mut self, mut look: Look) -> Result<Reply, NodeError> {
        let Some(count) = self.count else { return Ok(self.granted(None)) };
        for _ in 0..TRIES {
            let counter = Counter::read(look.counter.as_ref()).map_err(|()| self.no_counter())?;
            let now = self.shard.clock().at(self.shard.env.now());
            let left = look.counter.as_ref().and_then(remaining).unwrap_or_default();
            let (floor, protections) = (self.session.floor(), &self.shard.protections);
            let Some(next) = count.next(&counter, left, &self.token, now, floor, protections) else {
                return self.give_up_exhausted(look).await;
            };
            let known = counter.said_by(self.token.as_bytes());
            let description = self.description.as_ref().or(known);
            if next.is_there && description == known {
                return Ok(self.granted(Some(next.value)));
            }
            if self.is_late() {
                let detail = "the request's deadline passed before its fencing counter was stored";
                return Err(NodeError::with_unknown_effect(&self.shard.node, NodeErrorKind::Timeout, detail));
            }
            counter::note_top(&self.shard, &self.session, next.value).await?;
            // A counter that is stored only for its description keeps the end that it has.
            let lasts = count.stored_for(next.value, now).max(left);
            let end = self.shard.clock().end(self.shard.env.now(), lasts).min(LATEST_END);
            let text = counter::text(next.value, &self.token, description);
            let pipeline = Pipeline::default().replace(look.counter.as_ref(), &self.auxiliary, &text, end);
            let (answer, seen) = self.look(pipeline).await?;
            match answer {
                Some(Answer::Stored) => {
                    return Ok(self.refusal(&seen)?.unwrap_or_else(|| self.granted(Some(next.value))));
                }
                Some(Answer::NotStored | Answer::Changed | Answer::Missing) => {
                    if let Some(refusal) = self.refusal(&seen)? {
                        return Ok(refusal);
                    }
                    look = seen;
                }
                Some(Answer::Refused(_)) => return Err(self.shard.full(self.effect())),
                _ => return Err(self.unexpected()),
            }
        }
        Err(self.contended())
    }

    fn granted(&self, counter: Option<u64>) -> Reply {
        let grant = counter.map_or_else(Grant::default, Grant::with_counter);
        // Several servers have several memories, so no single incarnation stands for them.
        let memory = self.session.incarnation().filter(|_| !self.shard.config.is_sharded());
        Reply::Granted(self.session.marker.sign(grant, memory))
    }

    /// There is no token left. What this request has stored is removed again.
    async fn give_up_exhausted(&mut self, look: Look) -> Result<Reply, NodeError> {
        if self.touched
            && let Some(item) = look.main
        {
            self.delete(item.cas).await?;
        }
        Ok(refused(RefusalReason::Exhausted))
    }

    /// The lock was stored in a memory that nobody has judged. It is removed again.
    async fn take_back(&mut self, main: Option<Item>) -> Result<Reply, NodeError> {
        let ours = main.filter(|item| item.value.as_deref() == Some(self.token.as_bytes()));
        let effect = match ours {
            None => Effect::None,
            Some(item) => match self.delete(item.cas).await? {
                Answer::Deleted | Answer::Missing => Effect::None,
                _ => Effect::Unknown,
            },
        };
        Err(self.shard.unmarked(&self.session, effect))
    }

    async fn delete(&mut self, cas: u64) -> Result<Answer, NodeError> {
        let pipeline = match self.session.quirks.refuses_to_delete {
            true => Pipeline::default().expire(&self.main, cas),
            false => Pipeline::default().delete(&self.main, cas),
        };
        self.touched = true;
        match self.run(pipeline).await?.answers.pop() {
            Some(Answer::Stored) => Ok(Answer::Deleted),
            Some(Answer::Refused(_)) => Err(self.shard.full(Effect::Unknown)),
            answer => answer.ok_or_else(|| self.unexpected()),
        }
    }

    fn unexpected(&self) -> NodeError {
        self.shard.unexpected(&self.session)
    }

    /// Others have changed the item each time.
    fn contended(&self) -> NodeError {
        let detail = "it was changed by others each time between a look and the change";
        NodeError::with_unknown_effect(&self.shard.node, NodeErrorKind::NotReady, detail)
    }

    fn no_counter(&self) -> NodeError {
        let key = String::from_utf8_lossy(&self.auxiliary);
        let detail = format!("the fencing counter is no whole number below 2^53; delete {key}");
        NodeError::with_unknown_effect(&self.shard.node, NodeErrorKind::WrongType, detail)
    }
}

fn remaining(item: &Item) -> Option<Duration> {
    item.left.map(Duration::from_secs)
}
