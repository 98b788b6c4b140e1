//! The requests that wait for a reply, and those that wait to be sent.
//!
//! An operation is sent alone on a quiet connection. Otherwise it is collected, and all collected operations are
//! sent as one call (group commit). [`SendQueue::route`] decides. Operations always keep their order.

use std::collections::VecDeque;
use std::time::Duration;

use fred::bytes_utils::Str;
use tokio::sync::oneshot;

use super::resp::{self, Arguments};
use super::{Flush, Outcome, Request};
use crate::backend::redis::callback::Callback;
use crate::backend::redis::keys;
use crate::backend::redis::reply::ScriptReply;
use crate::backend::redis::scripts::Script;
use crate::id::Instant;

/// Bounds the memory of requests that have timed out on a silent server. The flow control stays below it.
pub(in super::super) const MAX_PENDING: usize = 8_192;

/// The most operations in one call. The server does nothing else meanwhile.
const MAX_BATCH: usize = 128;

/// After a batch of several operations, more are expected for so long.
const BUSY_FOR: Duration = Duration::from_millis(20);

/// The way in which an operation is sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// At once, in a call of its own.
    Alone,
    /// In a batch, which needs this flush.
    Batch(Flush),
}

#[derive(Default)]
pub(super) struct SendQueue {
    /// The calls and commands without a reply, in order.
    sent: VecDeque<Sent>,
    /// In the order of their first operations; none is empty.
    collected: VecDeque<Batch>,
    /// The number of requests in both, including those that have timed out.
    waiting: usize,
    /// The number of single operations in `sent`.
    alone: usize,
    /// Whether the server accepts batches.
    has_batches: bool,
    /// The size of the last batch. The next one gets as much room.
    usual: usize,
    /// When the last batch was sent.
    last_batch: Instant,
    /// The time at which the reader next checks for timeouts.
    timer_at: Option<Instant>,
    /// Empty buffers for the next call.
    spare: Call,
}

/// A command without a reply so far.
pub(super) struct Sent {
    pub(super) at: Instant,
    pub(super) awaited: Awaited,
}

pub(super) enum Awaited {
    Command(oneshot::Sender<Outcome>),
    Alone(Waiting),
    Batch(Vec<Waiting>),
}

/// The callback and the timeout of an operation.
pub(super) struct Waiting {
    since: Instant,
    give_up_at: Option<Instant>,
    /// `None` after the timeout.
    callback: Option<Callback>,
}

impl Waiting {
    pub(super) fn new(since: Instant, give_up_at: Option<Instant>, callback: Callback) -> Self {
        Self { since, give_up_at, callback: Some(callback) }
    }

    pub(super) fn end(self, outcome: Outcome<ScriptReply>) {
        if let Some(callback) = self.callback {
            callback.call(outcome);
        }
    }

    /// Takes the callback if the request has timed out, with the time that it waited.
    fn take_late(&mut self, now: Instant) -> Option<(Callback, Duration)> {
        let at = self.give_up_at.filter(|&at| at <= now)?;
        Some((self.callback.take()?, at.saturating_since(self.since)))
    }
}

impl Sent {
    /// Ends it without a reply.
    pub(super) fn lose(self, why: &str) {
        match self.awaited {
            Awaited::Command(callback) => drop(callback.send(Outcome::Lost(why.to_owned()))),
            Awaited::Alone(waiting) => waiting.end(Outcome::Lost(why.to_owned())),
            Awaited::Batch(all) => {
                all.into_iter().for_each(|waiting| waiting.end(Outcome::Lost(why.to_owned())))
            }
        }
    }
}

impl SendQueue {
    pub(super) fn allow_batches(&mut self, allow: bool) {
        self.has_batches = allow;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting >= MAX_PENDING
    }

    /// Chooses the route of the next operation.
    pub(super) fn route(&self, script: Script, now: Instant) -> Route {
        if !self.collected.is_empty() {
            // No operation overtakes another. The first collected one has arranged the flush.
            return Route::Batch(Flush::NotNeeded);
        }
        if !self.has_batches {
            return Route::Alone;
        }
        if self.usual > 1 && now.saturating_since(self.last_batch) < BUSY_FOR {
            // The caller's other tasks are likely to add operations.
            return Route::Batch(Flush::ByCaller);
        }
        // A leave wakes the next waiter, so it does not wait for a batch.
        let is_leave = matches!(script, Script::Leave | Script::ReleaseAndLeave);
        if self.alone == 0 || is_leave { Route::Alone } else { Route::Batch(Flush::ByReader) }
    }

    /// Records a call or command that is being sent.
    pub(super) fn sent(&mut self, at: Instant, awaited: Awaited) {
        match &awaited {
            Awaited::Command(_) => self.waiting += 1,
            Awaited::Alone(_) => {
                self.waiting += 1;
                self.alone += 1;
            }
            // They have been counted since they were collected.
            Awaited::Batch(_) => {}
        }
        self.sent.push_back(Sent { at, awaited });
    }

    /// Takes the oldest call or command, to which the next reply belongs.
    pub(super) fn take_oldest(&mut self) -> Option<Sent> {
        let sent = self.sent.pop_front()?;
        match &sent.awaited {
            Awaited::Command(_) => self.waiting -= 1,
            Awaited::Alone(_) => {
                self.waiting -= 1;
                self.alone -= 1;
            }
            Awaited::Batch(all) => self.waiting -= all.len(),
        }
        Some(sent)
    }

    /// Appends the call of a single operation to `out`.
    pub(super) fn send_alone(&mut self, request: Request<'_>, waiting: Waiting, out: &mut Vec<u8>) {
        let Request { hashes, operation, .. } = request;
        self.spare.add_keys(request);
        self.spare.arguments.push(&[&operation.argument()]);
        self.spare.finish(hashes.of(operation.script()), hashes.guard_keys(operation.script()), out);
        self.sent(waiting.since, Awaited::Alone(waiting));
    }

    /// Puts an operation behind all that have been collected.
    pub(super) fn collect(&mut self, request: Request<'_>, waiting: Waiting) {
        let hashes = request.hashes;
        let hash = hashes.of(Script::Batch);
        self.waiting += 1;
        // Another hash means another marker, which needs a batch of its own.
        let fits = |batch: &Batch| batch.waiting.len() < MAX_BATCH && batch.hash == *hash;
        if !self.collected.back().is_some_and(fits) {
            self.collected.push_back(Batch {
                hash: hash.clone(),
                guard_keys: hashes.guard_keys(Script::Batch),
                call: std::mem::take(&mut self.spare),
                waiting: Vec::with_capacity(self.usual),
            });
        }
        if let Some(batch) = self.collected.back_mut() {
            batch.call.add_entry(request);
            batch.waiting.push(waiting);
        }
    }

    /// Appends the collected batches to `out`.
    pub(super) fn send_batches(&mut self, now: Instant, out: &mut Vec<u8>) {
        while let Some(Batch { hash, guard_keys, mut call, waiting }) = self.collected.pop_front() {
            (self.usual, self.last_batch) = (waiting.len(), now);
            self.sent(now, Awaited::Batch(waiting));
            call.finish(&hash, guard_keys, out);
            self.spare = call;
        }
    }

    /// Takes all requests: the sent ones, and the collected ones.
    pub(super) fn take_all(
        &mut self,
    ) -> (impl Iterator<Item = Sent> + use<>, impl Iterator<Item = Waiting> + use<>) {
        let Self { sent, collected, .. } = std::mem::take(self);
        (sent.into_iter(), collected.into_iter().flat_map(|batch| batch.waiting))
    }

    /// Takes the callbacks of the operations that have timed out.
    pub(super) fn take_late(&mut self, now: Instant) -> Vec<(Callback, Duration)> {
        self.all_waiting().filter_map(|waiting| waiting.take_late(now)).collect()
    }

    /// Sets the timer to a new operation's timeout if that is earlier. Returns whether it is.
    pub(super) fn advance_timer(&mut self, give_up_at: Option<Instant>) -> bool {
        let is_earlier = give_up_at.is_some_and(|at| self.timer_at.is_none_or(|timer| at < timer));
        if is_earlier {
            self.timer_at = give_up_at;
        }
        is_earlier
    }

    /// Sets the timer to the earliest timeout, and returns that.
    pub(super) fn reset_timer(&mut self) -> Option<Instant> {
        let pending = self.all_waiting().filter(|waiting| waiting.callback.is_some());
        self.timer_at = pending.filter_map(|waiting| waiting.give_up_at).min();
        self.timer_at
    }

    fn all_waiting(&mut self) -> impl Iterator<Item = &mut Waiting> {
        let sent = self.sent.iter_mut().flat_map(|sent| match &mut sent.awaited {
            Awaited::Command(_) => &mut [],
            Awaited::Alone(waiting) => std::slice::from_mut(waiting),
            Awaited::Batch(all) => &mut all[..],
        });
        sent.chain(self.collected.iter_mut().flat_map(|batch| &mut batch.waiting))
    }
}

/// Operations that are sent together, and their callbacks.
struct Batch {
    hash: Str,
    guard_keys: &'static [&'static str],
    call: Call,
    waiting: Vec<Waiting>,
}

/// The keys and arguments of one script call.
#[derive(Default)]
struct Call {
    keys: Arguments,
    arguments: Arguments,
    /// A buffer for one key or entry, which saves two allocations for each operation and node.
    scratch: Vec<u8>,
}

impl Call {
    /// Adds the keys of an operation, and returns their number.
    fn add_keys(&mut self, request: Request<'_>) -> usize {
        keys::write_main(request.prefix, request.name, &mut self.scratch);
        request.operation.keys(&self.scratch, |key| self.keys.push(key))
    }

    /// Adds an operation to a batch.
    fn add_entry(&mut self, request: Request<'_>) {
        let key_count = self.add_keys(request);
        request.operation.write_entry(key_count, &mut self.scratch);
        self.arguments.push(&[&self.scratch]);
    }

    /// Appends the command to `out`, and empties the buffers.
    fn finish(&mut self, hash: &str, guard_keys: &[&str], out: &mut Vec<u8>) {
        guard_keys.iter().for_each(|key| self.keys.push(&[key.as_bytes()]));
        resp::encode_script(out, hash, &self.keys, &self.arguments);
        self.keys.clear();
        self.arguments.clear();
    }
}
