//! The steps of one request. Each step is a pipeline on the same connection, and ends by reading a
//! [`Snapshot`] of the result.
//!
//! A snapshot contains the lock, its fencing counter and the server's marker. It is read *after*
//! any write in the same pipeline. A grant is returned only after a snapshot has shown both the
//! owner's token and the expected marker. A server that was restarted or flushed before the lock
//! was stored has no marker, so its grant does not count.
//!
//! A restarted server reuses CAS values, so an old value may belong to another owner's item. We
//! therefore compare the owner after every read. We also send a read and the `cas` or `md` that
//! follows it on the same connection, so both reach the same process.

use std::sync::Arc;
use std::time::Duration;

use super::clock::{EndBounds, MAX_END};
use super::codec::{Item, Pipeline, Response};
use super::connection::Exchange;
use super::counter::{self, Counter, CounterChange, Next};
use super::ends::Write;
use super::pending::Sent;
use super::shard::{Marker, Session, Shard};
use super::{eviction, keys};
use crate::backend::record::refused;
use crate::id::{Instant, LockName, OwnerToken, millis_up};
use crate::node::{
    Description, Effect, Fence, Grant, NodeError, NodeErrorKind, OwnerId, Refusal, RefusalReason, Reply,
};
use crate::protocol::safety::coarse_clock::{lead, token_time};

/// The maximum number of attempts when other clients keep changing the item concurrently.
pub(super) const MAX_ATTEMPTS: usize = 16;

/// The items of a lock as they were read.
pub(super) struct Snapshot {
    /// The item with the owner token. `None`: the lock is free.
    pub(super) main: Option<Item>,
    /// The fencing counter's item. `None` if it is missing or was not read.
    pub(super) counter: Option<Item>,
    /// Whether the marker is the one that the session has validated, or none is required.
    pub(super) is_marked: bool,
    /// Whether the pipeline asked for the server's statistics, and they show an eviction.
    pub(super) has_evicted: bool,
    /// A time that the server's clock had reached before the read, in seconds.
    min_seconds: u64,
}

/// The context of a lock request that is in progress.
pub(super) struct Vote {
    pub(super) shard: Arc<Shard>,
    pub(super) session: Arc<Session>,
    /// The key of the lock.
    pub(super) main: Vec<u8>,
    /// The key of the fencing counter.
    pub(super) auxiliary: Vec<u8>,
    pub(super) owner: OwnerToken,
    /// The owner token as it is stored.
    pub(super) token: String,
    pub(super) ttl: Duration,
    pub(super) deadline: Instant,
    /// The change to make to the fencing counter, if any.
    pub(super) counter_change: Option<CounterChange>,
    /// The owner's description, which is stored with the counter. `None` keeps the stored one.
    pub(super) description: Option<Description>,
    /// Whether `add` must also read the server's counters of evictions.
    pub(super) checks_evictions: bool,
    /// Whether this request has made a write that may have taken effect.
    pub(super) has_written: bool,
}

/// The holder of a lock.
pub(super) enum Holder {
    /// The owner that the request is for.
    Owner,
    /// The lock has no item.
    Nobody,
    /// Another owner, with the refusal to return.
    Other(Reply),
}

impl Vote {
    /// Creates a request without a TTL or deadline, which is enough to read or delete. The caller
    /// must set both if the request stores anything.
    pub(super) fn new(shard: Arc<Shard>, name: &LockName, owner: OwnerToken) -> Result<Self, NodeError> {
        let session = shard.session()?;
        let main = keys::main(&shard.config.server.prefix, name);
        Ok(Self {
            session,
            auxiliary: keys::auxiliary(&main),
            main,
            owner,
            token: owner.to_hex(),
            ttl: Duration::ZERO,
            deadline: Instant::default(),
            counter_change: None,
            description: None,
            checks_evictions: false,
            has_written: false,
            shard,
        })
    }

    /// The expiry to send to the server. It is normally absolute. If a test disables the
    /// `stale_deadline` safeguard, it is relative to when the request runs.
    pub(super) fn sent_end(&self, end: u64) -> u64 {
        if self.shard.protections.stale_deadline() { end } else { millis_up(self.ttl).div_ceil(1_000) }
    }

    pub(super) fn is_late(&self) -> bool {
        self.shard.protections.stale_deadline() && self.shard.env.now() > self.deadline
    }

    /// The effect of the request if it fails now.
    fn effect(&self) -> Effect {
        if self.has_written { Effect::Unknown } else { Effect::None }
    }

    pub(super) async fn run(&mut self, pipeline: Pipeline) -> Result<Exchange, NodeError> {
        match self.shard.run(&self.session, pipeline).await {
            // An earlier pipeline may have stored something, so the effect is unknown even if this
            // one had none.
            Err(error) if self.has_written => Err(NodeError { effect: Effect::Unknown, ..error }),
            result => result,
        }
    }

    /// Sends `pipeline`, followed by the reads for a snapshot. The pipeline has at most one
    /// command. Returns that command's reply, and the snapshot.
    pub(super) async fn run_and_read(
        &mut self,
        mut pipeline: Pipeline,
    ) -> Result<(Option<Response>, Snapshot), NodeError> {
        let has_counter = self.counter_change.is_some();
        let canary = self.session.canary();
        let is_guarded = self.session.marker.stored().is_some();
        let min_seconds = self.shard.clock().min_seconds();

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
        let mut exchange = self.run(pipeline).await?;

        // Pop the replies in reverse order.
        let replies = &mut exchange.replies;
        let is_canary_lost = if canary.is_some() { self.pop_item(replies)?.is_none() } else { false };
        let marker = if is_guarded { self.pop_item(replies)? } else { None };
        let counter = if has_counter { self.pop_item(replies)? } else { None };
        let main = self.pop_item(replies)?;
        let reply = replies.pop();

        let has_evicted = exchange.stats.as_deref().is_some_and(eviction::has_evicted);
        let is_marked = match (&self.session.marker, marker) {
            (Marker::Unguarded, _) => true,
            (Marker::Marked { stored, .. }, Some(marker)) if !is_canary_lost && marker.value == *stored => {
                // The marker always expires at `MAX_END`, so its remaining TTL reveals the server's
                // time.
                if let Some(left) = marker.left {
                    self.shard.note_time(MAX_END.saturating_sub(left), &exchange);
                }
                true
            }
            // The server may have lost locks since its marker was validated.
            _ => !self.shard.protections.marker_check(),
        };

        Ok((reply, Snapshot { main, counter, is_marked, has_evicted, min_seconds }))
    }

    /// Takes the last reply, which must be that of a read.
    fn pop_item(&self, replies: &mut Vec<Response>) -> Result<Option<Item>, NodeError> {
        let reply = replies.pop().ok_or_else(|| self.unexpected())?;
        self.item(reply)
    }

    /// Whether none of these earlier requests can still take effect. Call this only after a reply
    /// on the current connection.
    pub(super) async fn are_over(&mut self, requests: &[Sent]) -> Result<bool, NodeError> {
        let connection = self.session.number;
        let process = self.session.process;
        let are_over_at = |shown| requests.iter().all(|sent| sent.is_over(connection, process, shown));

        // Ask the server for its time only if the last known time does not settle the question.
        let known = self.shard.clock().min_seconds();
        if are_over_at(known) {
            return Ok(true);
        }

        let exchange = self.run(Pipeline::default().stats()).await?;
        let [Response::Stats(stats)] = exchange.replies.as_slice() else { return Err(self.unexpected()) };
        let shown = stats.number("time").ok_or_else(|| self.unexpected())?;
        self.shard.note_time(shown, &exchange);
        Ok(are_over_at(shown))
    }

    /// The item in the reply to a read. Any other kind of reply closes the connection.
    pub(super) fn item(&self, reply: Response) -> Result<Option<Item>, NodeError> {
        match reply {
            Response::Item(item) => Ok(Some(item)),
            Response::Missing => Ok(None),
            _ => Err(self.unexpected()),
        }
    }

    /// Stores the lock unless somebody has it. Returns whether it was stored.
    pub(super) async fn add(&mut self, end: u64) -> Result<(bool, Snapshot), NodeError> {
        let mut pipeline = Pipeline::default().add(&self.main, &self.token, self.sent_end(end));
        pipeline.needs_stats = self.checks_evictions;

        // The request is recorded before it is sent, in case this future is dropped meanwhile.
        let sent = Sent { connection: self.session.number, process: self.session.process, end };
        let shown = self.shard.clock().min_seconds();
        self.shard.pending().record(self.owner, sent, shown);

        let result = self.run_and_read(pipeline).await;
        let may_still_run = result.as_ref().is_err_and(|error| error.effect == Effect::Unknown);
        if !may_still_run {
            self.shard.pending().settle(&self.owner, sent);
        }

        let (reply, snapshot) = result?;
        match reply {
            Some(Response::Stored) => {
                self.has_written = true;
                self.remember_end(&snapshot, end);
                Ok((true, snapshot))
            }
            // Running out of memory is an error only if the lock is free. Otherwise the `add` would
            // have failed anyway.
            Some(Response::Refused(_)) if snapshot.main.is_none() => Err(self.shard.full(Effect::None)),
            Some(Response::NotStored | Response::Refused(_)) => Ok((false, snapshot)),
            _ => Err(self.unexpected()),
        }
    }

    /// Deletes the lock if this owner holds it, and returns whether it did.
    pub(super) async fn free(&mut self) -> Result<bool, NodeError> {
        for _ in 0..MAX_ATTEMPTS {
            // A release does not need the marker, because it deletes only this owner's lock.
            let mut replies = self.run(Pipeline::default().get(&self.main)).await?.replies;
            let Some(item) = self.pop_item(&mut replies)? else { return Ok(false) };
            if !self.is_ours(&item) && self.shard.protections.release_owner_check() {
                return Ok(false);
            }

            match self.delete(item.cas).await? {
                Response::Deleted => return Ok(true),
                // The item has changed or disappeared since the read, so read it again.
                Response::Changed | Response::Missing => {}
                _ => return Err(self.unexpected()),
            }
        }
        Err(self.contended())
    }

    fn is_ours(&self, item: &Item) -> bool {
        item.value.as_deref() == Some(self.token.as_bytes())
    }

    pub(super) fn holder(&self, snapshot: &Snapshot) -> Holder {
        match &snapshot.main {
            None => Holder::Nobody,
            Some(item) if self.is_ours(item) => Holder::Owner,
            Some(item) => {
                let refusal = Refusal::new(RefusalReason::Held, remaining(item));
                let owner = item.value.as_deref().map(OwnerId::of_stored);
                Holder::Other(Reply::Refused(Refusal { owner, ..refusal }))
            }
        }
    }

    /// Returns `None` if the owner holds the lock, and otherwise the refusal. Fails if the marker
    /// has changed.
    pub(super) fn refusal(&self, snapshot: &Snapshot) -> Result<Option<Reply>, NodeError> {
        if !snapshot.is_marked {
            return Err(self.shard.unmarked(&self.session, self.effect()));
        }
        Ok(match self.holder(snapshot) {
            Holder::Owner => None,
            Holder::Nobody => Some(refused(RefusalReason::Missing)),
            Holder::Other(refusal) => Some(refusal),
        })
    }

    /// Makes the lock last at least until `end`. The inner `Err` is a refusal: the owner does not
    /// have the lock, or the deadline has passed.
    pub(super) async fn prolong(
        &mut self,
        mut snapshot: Snapshot,
        end: u64,
    ) -> Result<Result<Snapshot, Reply>, NodeError> {
        for _ in 0..MAX_ATTEMPTS {
            // Only a test that switches the safeguard off extends another owner's lock.
            let ignores_holder = !self.shard.protections.extend_owner_check()
                && matches!(self.holder(&snapshot), Holder::Other(_));
            if let Some(refusal) = self.refusal(&snapshot)?
                && !ignores_holder
            {
                return Ok(Err(refusal));
            }

            let Some(item) = &snapshot.main else { return Ok(Err(refused(RefusalReason::Missing))) };
            let Some(end) = self.extended_end(&snapshot, end) else { return Ok(Ok(snapshot)) };
            if self.is_late() {
                return Ok(Err(refused(RefusalReason::Stale)));
            }

            // The CAS value makes the write fail if the item has changed since the snapshot.
            let value = item.value.as_deref().and_then(|value| std::str::from_utf8(value).ok());
            let pipeline =
                Pipeline::default().swap(&self.main, value.unwrap_or_default(), self.sent_end(end), item.cas);
            let (reply, after) = self.run_and_read(pipeline).await?;

            match reply {
                Some(Response::Stored) => {
                    self.has_written = true;
                    self.shard.ends().forget(&self.write(item.cas));
                    self.remember_end(&after, end);

                    if let Some(refusal) = self.refusal(&after)?
                        && !ignores_holder
                    {
                        return Ok(Err(refusal));
                    }
                    return Ok(Ok(after));
                }
                Some(Response::Changed | Response::Missing) => snapshot = after,
                Some(Response::Refused(_)) => return Err(self.shard.full(Effect::None)),
                _ => return Err(self.unexpected()),
            }
        }

        Err(self.contended())
    }

    /// The expiry to store so that the lock lasts until `wanted`, without shortening it. Returns
    /// `None` if it already lasts that long.
    fn extended_end(&self, snapshot: &Snapshot, wanted: u64) -> Option<u64> {
        if !self.shard.protections.never_shorten() {
            return Some(wanted);
        }

        self.end_bounds(snapshot)?.prolonged(wanted)
    }

    /// The range in which the lock's current expiry lies. `None` if the item is missing or never
    /// expires.
    pub(super) fn end_bounds(&self, snapshot: &Snapshot) -> Option<EndBounds> {
        let item = snapshot.main.as_ref()?;
        let max_seconds = self.shard.clock().max_seconds(self.shard.env.now());
        let remembered = self.shard.ends().of(&self.write(item.cas));

        Some(EndBounds::new(item.left?, snapshot.min_seconds, max_seconds, remembered))
    }

    /// Remembers that the write just before this snapshot stored the expiry `end`.
    ///
    /// If the snapshot shows the owner's token, it shows that very write, because all of an owner's
    /// requests come from one client, one at a time. That is not true of a tombstone, which any
    /// client may write.
    fn remember_end(&self, snapshot: &Snapshot, end: u64) {
        let Some(item) = &snapshot.main else { return };
        let is_absolute = self.sent_end(end) == end;
        if is_absolute && self.is_ours(item) && !self.owner.is_tombstone() {
            self.shard.ends().record(self.write(item.cas), end, snapshot.min_seconds);
        }
    }

    fn write(&self, cas: u64) -> Write {
        Write { process: self.session.process, owner: self.owner, cas }
    }

    /// Updates the fencing counter, and returns the grant.
    ///
    /// The lock and its counter are separate items, and memcached has no transactions. None is
    /// needed, for three reasons. The counter only increases, and only through `cas`. It is raised
    /// after the lock was stored, right after a snapshot has shown that the owner holds the lock.
    /// And the grant is returned only once the new value is stored.
    ///
    /// A later owner stores its lock later, and so reads this value or a greater one. If our `cas`
    /// arrives after the next owner has raised the counter, it fails because the CAS value has
    /// changed. We do not retry it, because the snapshot then shows another owner. If our `cas`
    /// arrives after our lock has expired but before the next owner's read, it merely raises the
    /// counter, and its reply comes too late to count as a grant.
    pub(super) async fn finish(&mut self, mut snapshot: Snapshot) -> Result<Reply, NodeError> {
        let Some(change) = self.counter_change else { return Ok(self.granted(None)) };

        for _ in 0..MAX_ATTEMPTS {
            let counter = Counter::read(snapshot.counter.as_ref()).map_err(|()| self.invalid_counter())?;
            let now = self.shard.clock().at(self.shard.env.now());
            let left = snapshot.counter.as_ref().and_then(remaining).unwrap_or_default();
            let Some(next) = self.next_counter(change, &counter, left, now) else {
                return self.give_up_exhausted(snapshot).await;
            };

            let stored_description = counter.description_of(self.token.as_bytes());
            let description = self.description.as_ref().or(stored_description);
            if next.is_stored && description == stored_description {
                return Ok(self.granted(Some(next.value)));
            }

            // The lock is already stored, so return an error with a possible effect rather than a
            // refusal.
            if self.is_late() {
                let detail = "the request's deadline passed before its fencing counter was stored";
                return Err(NodeError::maybe_applied(&self.shard.node, NodeErrorKind::Timeout, detail));
            }

            // The server's counter bound must cover the value before it is stored.
            counter::note_top(&self.shard, &self.session, next.value).await?;

            // Never shorten the counter's TTL, for example when rewriting it only to update the
            // description.
            let lasts = change.stored_for(next.value, now).max(left);
            let end = self.shard.clock().end(self.shard.env.now(), lasts).min(MAX_END);
            let text = counter::text(next.value, &self.token, description);
            let pipeline =
                Pipeline::default().replace(snapshot.counter.as_ref(), &self.auxiliary, &text, end);
            let (reply, after) = self.run_and_read(pipeline).await?;
            let was_stored = match reply {
                Some(Response::Stored) => true,
                Some(Response::NotStored | Response::Changed | Response::Missing) => false,
                Some(Response::Refused(_)) => return Err(self.shard.full(self.effect())),
                _ => return Err(self.unexpected()),
            };

            // Both a grant and another attempt require that the owner still has the lock.
            if let Some(refusal) = self.refusal(&after)? {
                return Ok(refusal);
            }
            if was_stored {
                return Ok(self.granted(Some(next.value)));
            }
            snapshot = after;
        }

        Err(self.contended())
    }

    /// Computes the counter's next value. `left` is its remaining TTL, and `now` is a lower bound
    /// on the server's time.
    fn next_counter(
        &self,
        change: CounterChange,
        counter: &Counter,
        left: Duration,
        now: u64,
    ) -> Option<Next> {
        let protections = &self.shard.protections;
        let (change, now) = match change {
            // Without the restart guard, there is no floor to restart a lost counter from. The new
            // value comes from the clock alone, and must exceed the lost one.
            CounterChange::Up(fence, ttl) if !self.shard.config.is_guarded() => {
                let lead = lead(counter.value, protections);
                let fence = Fence { hint: fence.hint.saturating_add(lead), ..fence };

                // Use at least `now`, our lower bound on the server's time. Counters expire by the
                // server's clock, so a slow wall clock could otherwise produce a token below an
                // expired counter.
                let time = self.token_time().max(now);
                (CounterChange::Up(fence, ttl), time.saturating_add(lead))
            }
            _ => (change, now),
        };

        change.next(counter, left, &self.token, now, self.session.floor(), protections)
    }

    fn token_time(&self) -> u64 {
        let env = &self.shard.env;
        let estimate = self.shard.clock().reading().map_or(0, |reading| reading.at(env.now()));
        token_time(estimate, env.wall_micros(), &self.shard.protections)
    }

    fn granted(&self, counter: Option<u64>) -> Reply {
        let grant = counter.map_or_else(Grant::default, Grant::with_counter);
        let grant = Grant { process: Some(self.session.process_at_address), ..grant };

        // Each shard can lose its data independently, so a sharded node has no single incarnation.
        let incarnation = if self.shard.config.is_sharded() { None } else { self.session.incarnation() };
        Reply::Granted(self.session.marker.sign(grant, incarnation))
    }

    /// Refuses the request because the counter is exhausted, and deletes the lock if this request
    /// wrote it.
    async fn give_up_exhausted(&mut self, snapshot: Snapshot) -> Result<Reply, NodeError> {
        if self.has_written
            && let Some(item) = snapshot.main
        {
            self.delete(item.cas).await?;
        }
        Ok(refused(RefusalReason::Exhausted))
    }

    /// Removes a lock that was stored while the server lacked the validated marker.
    pub(super) async fn roll_back(&mut self, main: Option<Item>) -> Result<Reply, NodeError> {
        let effect = self.undo_add(main).await?;
        Err(self.shard.unmarked(&self.session, effect))
    }

    /// Deletes the lock if it is this owner's. Returns the effect that the request is left with.
    pub(super) async fn undo_add(&mut self, main: Option<Item>) -> Result<Effect, NodeError> {
        let Some(item) = main.filter(|item| self.is_ours(item)) else { return Ok(Effect::None) };

        match self.delete(item.cas).await? {
            Response::Deleted | Response::Missing => Ok(Effect::None),
            // The lock may still be there.
            _ => Ok(Effect::Unknown),
        }
    }

    /// Deletes the lock's item if it still has this CAS value.
    async fn delete(&mut self, cas: u64) -> Result<Response, NodeError> {
        let pipeline = if self.session.quirks.refuses_to_delete {
            Pipeline::default().expire(&self.main, cas)
        } else {
            Pipeline::default().delete(&self.main, cas)
        };

        self.has_written = true;
        self.shard.ends().forget(&self.write(cas));
        match self.run(pipeline).await?.replies.pop() {
            // `expire` succeeds by storing an expired item.
            Some(Response::Stored) => Ok(Response::Deleted),
            Some(Response::Refused(_)) => Err(self.shard.full(Effect::Unknown)),
            Some(reply) => Ok(reply),
            None => Err(self.unexpected()),
        }
    }

    pub(super) fn unexpected(&self) -> NodeError {
        self.shard.unexpected(&self.session)
    }

    /// The error for giving up after too many concurrent changes to the item.
    pub(super) fn contended(&self) -> NodeError {
        let detail = "gave up after repeated write conflicts on the lock's item; try again";
        NodeError::maybe_applied(&self.shard.node, NodeErrorKind::NotReady, detail)
    }

    pub(super) fn invalid_counter(&self) -> NodeError {
        let key = String::from_utf8_lossy(&self.auxiliary);
        let detail = format!("the fencing counter is not an integer below 2^53; delete {key}");
        NodeError::maybe_applied(&self.shard.node, NodeErrorKind::WrongType, detail)
    }
}

pub(super) fn remaining(item: &Item) -> Option<Duration> {
    item.left.map(Duration::from_secs)
}
