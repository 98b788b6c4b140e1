//! The requests that wait for a reply, and those that wait to be sent.
//!
//! On a quiet connection, each operation is sent on its own. On a busy one, operations are
//! *collected* and then sent together as one call (group commit). [`SendQueue::route`] chooses
//! between the two. Operations are never reordered.

use std::collections::VecDeque;
use std::time::Duration;

use fred::interfaces::Resp3Frame;

use super::batch::Batch;
use super::encoded::{Encoded, Form};
use super::matching::{Awaited, Matcher, Proof, Sent};
use super::resp::Call;
use super::{Callback, Flush, Outcome, Request};
use crate::backend::fault::Fault;
use crate::backend::redis::codec::packed::Packed;
use crate::backend::redis::codec::script_reply::ScriptReply;
use crate::backend::redis::codec::scripts::Script;
use crate::id::Instant;

/// The maximum number of pending requests. This bounds the memory used by timed-out requests to a
/// silent server. Flow control keeps normal traffic below it.
pub(crate) const MAX_PENDING: usize = 8_192;

/// How long the connection counts as busy after it has sent a batch of several operations.
const BUSY_WINDOW: Duration = Duration::from_millis(20);

/// The way in which an operation is sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Immediately, as a separate script call.
    Alone,
    /// In a batch, which needs this flush.
    Batch(Flush),
}

#[derive(Default)]
pub(super) struct SendQueue {
    /// The calls and commands without a delivered reply.
    pub(super) sent: Matcher,
    /// The batches that have not been sent yet, oldest first. None of them is empty.
    collected: VecDeque<Batch>,
    /// The operations of `sent` and then those of `collected`, in order, including those that have
    /// timed out.
    pub(super) operations: VecDeque<Waiting>,
    /// The number of commands in `sent`, without echoes.
    commands: usize,
    /// The number of single operations in `sent`.
    alone: usize,
    /// Whether the server accepts batches.
    pub(super) has_batches: bool,
    /// The size of the last batch.
    last_size: usize,
    /// When the last batch was sent.
    last_batch: Instant,
    /// The time at which the reader next checks for timeouts.
    pub(super) timer_at: Option<Instant>,
    /// Reusable empty buffers for the next single operation, and for the next batch.
    single: Call,
    spare: Batch,
}

/// The callback and the timeout of an operation.
pub(super) struct Waiting {
    pub(super) since: Instant,
    pub(super) give_up_at: Option<Instant>,
    /// `None` after the timeout.
    pub(super) callback: Option<Callback>,
}

impl Waiting {
    pub(super) fn new(since: Instant, give_up_at: Option<Instant>, callback: Callback) -> Self {
        Self { since, give_up_at, callback: Some(callback) }
    }

    fn take(&mut self) -> Self {
        Self { callback: self.callback.take(), ..*self }
    }

    #[inline]
    pub(super) fn end(self, outcome: Outcome<ScriptReply>) {
        if let Some(callback) = self.callback {
            callback.call(outcome);
        }
    }
}

impl SendQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.operations.is_empty() && self.commands == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.operations.len() + self.commands >= MAX_PENDING
    }

    /// When the first of the collected operations arrived. `None` if none is collected.
    pub(super) fn collecting_since(&self) -> Option<Instant> {
        self.collected.front()?;
        Some(self.operations.back()?.since)
    }

    /// Chooses the route of the next operation.
    pub(super) fn route(&self, script: Script, now: Instant) -> Route {
        if !self.collected.is_empty() {
            // Join the batch, so that this operation does not overtake the collected ones. The
            // first of those has already arranged a flush.
            return Route::Batch(Flush::NotNeeded);
        }
        if !self.has_batches {
            return Route::Alone;
        }
        if self.last_size > 1 && now.saturating_since(self.last_batch) < BUSY_WINDOW {
            // The caller's other tasks are likely to add operations.
            return Route::Batch(Flush::ByCaller);
        }
        // Leaving the wait queue wakes the next waiter, so do not delay it for a batch.
        let is_leave = matches!(script, Script::Leave | Script::ReleaseAndLeave);
        if self.alone == 0 || is_leave { Route::Alone } else { Route::Batch(Flush::ByReader) }
    }

    /// Records a call or command that is being sent.
    pub(super) fn sent(&mut self, at: Instant, proof: Proof, awaited: Awaited) {
        match &awaited {
            Awaited::Command(_) => self.commands += 1,
            Awaited::Alone => self.alone += 1,
            Awaited::Batch(_) | Awaited::ScriptEcho | Awaited::ErrorEcho => {}
        }
        self.sent.push(Sent { at, proof, awaited });
    }

    /// Records a script call that is being sent. Returns the start of its first argument: its id,
    /// and `base`.
    pub(super) fn sent_script(&mut self, at: Instant, base: u64, awaited: Awaited) -> [u8; 18] {
        let id = self.sent.next_id();
        self.sent(at, Proof::Id { id, base }, awaited);
        Packed::pair(id.get().unsigned_abs(), base)
    }

    /// Moves the calls and commands with a proven reply to `proven`, and their operations to
    /// `operations`.
    pub(super) fn take_proven(
        &mut self,
        proven: &mut Vec<(Sent, Resp3Frame)>,
        operations: &mut Vec<Waiting>,
    ) {
        while let Some((sent, frame)) = self.sent.take_proven() {
            self.remove(&sent.awaited, operations);
            proven.push((sent, frame));
        }
    }

    /// Stops counting the oldest call, and moves its operations to `operations`.
    fn remove(&mut self, awaited: &Awaited, operations: &mut Vec<Waiting>) {
        match *awaited {
            Awaited::Command(_) => self.commands -= 1,
            Awaited::Alone => {
                self.alone -= 1;
                operations.extend(self.operations.pop_front());
            }
            Awaited::Batch(size) => {
                // Moving the operations through `drain` would take twice as long.
                operations.extend(self.operations.range_mut(..size).map(Waiting::take));
                self.operations.drain(..size);
            }
            Awaited::ScriptEcho | Awaited::ErrorEcho => {}
        }
    }

    /// Appends one operation to `out`, unbatched. `collected` must be empty.
    pub(super) fn send_alone(
        &mut self,
        request: Request<'_>,
        base: u64,
        waiting: Waiting,
        out: &mut Vec<u8>,
    ) {
        debug_assert!(self.collected.is_empty(), "replies are assigned in the order of `operations`");
        let hashes = request.hashes;
        let script = request.operation.script();

        let head = self.sent_script(waiting.since, base, Awaited::Alone);
        Encoded::with(request, Form::Alone, |encoded| {
            self.single.keys.extend(&encoded.keys);
            self.single.values.push(&[&head, encoded.packed.bytes()]);
        });
        self.single.finish(hashes.of(script), hashes.guard_keys(script), out);
        self.operations.push_back(waiting);
    }

    /// Adds an operation to the last batch, or starts a new batch if it does not fit.
    pub(super) fn collect(&mut self, request: Request<'_>, waiting: Waiting) {
        self.operations.push_back(waiting);
        let batch = match self.collected.back_mut() {
            Some(batch) if batch.accepts(request.hashes) => batch,
            _ => self.collected.push_back_mut(std::mem::take(&mut self.spare)),
        };
        batch.add(request);
    }

    /// Returns the size of the collected batch if it has grown beyond `size`. Returns `None` if it
    /// has not, or if a second batch has been started.
    pub(super) fn grown_from(&self, size: usize) -> Option<usize> {
        if self.collected.len() != 1 {
            return None;
        }

        let current = self.collected.front()?.size();
        (current > size).then_some(current)
    }

    /// Appends the collected batches to `out`.
    pub(super) fn send_batches(&mut self, now: Instant, out: &mut Vec<u8>) {
        while let Some(mut batch) = self.collected.pop_front() {
            self.last_size = batch.size();
            self.last_batch = now;

            let id = self.sent.next_id();
            self.sent(now, Proof::Id { id, base: 0 }, Awaited::Batch(batch.size()));
            batch.finish(id, out);
            self.spare = batch;
        }
    }

    /// Fails all requests that have not had a reply. This runs their callbacks, so the output must
    /// be unlocked.
    pub(super) fn fail_all(mut self, why: &Fault) {
        let mut lost = Vec::new();
        while let Some(sent) = self.sent.abandon_oldest() {
            self.remove(&sent.awaited, &mut lost);
            if let Awaited::Command(sender) = sent.awaited {
                drop(sender.send(Outcome::Lost(why.to_string())));
            }
        }
        for waiting in lost {
            waiting.end(Outcome::Lost(why.to_string()));
        }

        // The remaining operations were only collected, so they certainly had no effect.
        for waiting in self.operations {
            waiting.end(Outcome::NotSent(why.clone()));
        }
    }
}
