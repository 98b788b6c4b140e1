//! The requests that wait for a reply, and those that wait to be sent.
//!
//! An operation goes out at once, unless another one is unanswered or several have just come together. Then it is
//! collected, and all that were collected go out as one call (group commit). The busier the machine is, the more go
//! together. Order stays: nothing goes out alone while something is collected.
//!
//! On a busy connection, the caller's thread sends the batch after its runtime has run its other tasks
//! (`env/idle.rs`). The I/O thread would come too early and send many small batches. It takes over after 2
//! ms, so that a blocked caller delays no renewal.

use std::collections::VecDeque;
use std::time::Duration;

use fred::bytes_utils::Str;
use tokio::sync::oneshot;

use super::resp::{self, Arguments};
use super::{Encoded, Outcome};
use crate::backend::redis::callback::Callback;
use crate::backend::redis::reply::ScriptReply;
use crate::backend::redis::scripts::{Hashes, Script};
use crate::id::Instant;

/// The most requests that may wait on one node, unsent ones included.
pub(in super::super) const MAX_PENDING: usize = 8_192;

/// The most operations in one call. The server does nothing else meanwhile.
const MAX_BATCH: usize = 128;

/// No batch goes out while so many calls have no answer. A server that hangs has less to refuse when it goes on.
const MAX_CALLS: usize = 3;

/// After a batch of several operations, more are expected for so long.
const BUSY_FOR: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct SendQueue {
    /// What was sent and not answered, in order.
    sent: VecDeque<Sent>,
    /// In the order of their first operations; none is empty.
    collected: VecDeque<Batch>,
    /// How many requests wait in both, those included that nobody waits for any more.
    waiting: usize,
    /// How many operations were sent alone and not answered.
    alone: usize,
    /// How many batches were sent and not answered.
    batches: usize,
    /// Whether the server accepts any.
    has_batches: bool,
    /// The size of the last batch. The next one gets as much room.
    usual: usize,
    /// When the last batch was sent.
    last_batch: Instant,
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
pub(in super::super) struct Waiting {
    since: Instant,
    pub(super) give_up_at: Option<Instant>,
    /// `None`: it was given up.
    callback: Option<Callback>,
}

impl Waiting {
    pub(in super::super) fn new(give_up_at: Option<Instant>, callback: Callback) -> Self {
        Self { since: Instant::from_nanos(0), give_up_at, callback: Some(callback) }
    }

    pub(super) fn since(self, since: Instant) -> Self {
        Self { since, ..self }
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

    /// Whether something waits to be sent.
    pub(super) fn has_collected(&self) -> bool {
        !self.collected.is_empty()
    }

    /// The time of the first operation in a batch that is about to be sent.
    pub(super) fn collecting_since(&self) -> Option<Instant> {
        Some(self.collected.back().filter(|_| self.has_room())?.waiting.first()?.since)
    }

    /// Whether an operation may go out by itself, now.
    pub(super) fn is_free(&self, now: Instant) -> bool {
        self.collected.is_empty() && (!self.has_batches || (self.alone == 0 && !self.is_busy(now)))
    }

    /// Whether an operation that another client waits for may go out by itself, behind unanswered ones.
    pub(super) fn can_pipeline(&self, now: Instant) -> bool {
        self.collected.is_empty() && self.has_room() && !self.is_busy(now)
    }

    /// Whether an operation is likely to get company.
    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.usual > 1 && now.saturating_since(self.last_batch) < BUSY_FOR
    }

    /// Something is being sent.
    pub(super) fn sent(&mut self, at: Instant, awaited: Awaited) {
        match &awaited {
            Awaited::Command(_) => self.waiting += 1,
            Awaited::Alone(_) => {
                self.waiting += 1;
                self.alone += 1;
            }
            // They have been counted since they were collected.
            Awaited::Batch(_) => self.batches += 1,
        }
        self.sent.push_back(Sent { at, awaited });
    }

    /// A reply has come: to the command that was sent first.
    pub(super) fn answered(&mut self) -> Option<Sent> {
        let sent = self.sent.pop_front()?;
        match &sent.awaited {
            Awaited::Command(_) => self.waiting -= 1,
            Awaited::Alone(_) => {
                self.waiting -= 1;
                self.alone -= 1;
            }
            Awaited::Batch(all) => {
                self.waiting -= all.len();
                self.batches -= 1;
            }
        }
        Some(sent)
    }

    /// Appends the call of a single operation to `out`.
    pub(super) fn encode_alone(&mut self, hashes: &Hashes, operation: &Encoded, out: &mut Vec<u8>) {
        let script = operation.script();
        self.spare.keys.append(&operation.keys);
        self.spare.arguments.push(&[operation.packed.argument()]);
        self.spare.finish(hashes.of(script), hashes.guard_keys(script), out);
    }

    /// Puts an operation behind all that have been collected.
    pub(super) fn collect(&mut self, hashes: &Hashes, operation: &Encoded, waiting: Waiting) {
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
            batch.call.keys.append(&operation.keys);
            batch.call.arguments.append(&operation.entry);
            batch.waiting.push(waiting);
        }
    }

    /// Whether a further batch may go out.
    pub(super) fn has_room(&self) -> bool {
        self.alone + self.batches < MAX_CALLS
    }

    /// Appends the batches that may go out now. Says whether there were any.
    pub(super) fn send_batches(&mut self, now: Instant, out: &mut Vec<u8>) -> bool {
        let before = self.batches;
        while self.has_room()
            && let Some(Batch { hash, guard_keys, mut call, waiting }) = self.collected.pop_front()
        {
            (self.usual, self.last_batch) = (waiting.len(), now);
            self.sent(now, Awaited::Batch(waiting));
            call.finish(&hash, guard_keys, out);
            self.spare = call;
        }
        self.batches > before
    }

    /// Takes everything: what was sent, and who waits for what was not.
    pub(super) fn take_all(
        &mut self,
    ) -> (impl Iterator<Item = Sent> + use<>, impl Iterator<Item = Waiting> + use<>) {
        let Self { sent, collected, .. } = std::mem::take(self);
        (sent.into_iter(), collected.into_iter().flat_map(|batch| batch.waiting))
    }

    /// Takes those whose time has passed.
    pub(super) fn take_late(&mut self, now: Instant) -> Vec<(Callback, Duration)> {
        self.all_waiting().filter_map(|waiting| waiting.take_late(now)).collect()
    }

    /// When the next one is to be given up.
    pub(super) fn next_give_up(&mut self) -> Option<Instant> {
        self.all_waiting()
            .filter(|waiting| waiting.callback.is_some())
            .filter_map(|waiting| waiting.give_up_at)
            .min()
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
}

impl Call {
    /// Appends the command to `out`, and empties the buffers.
    fn finish(&mut self, hash: &str, guard_keys: &[&str], out: &mut Vec<u8>) {
        guard_keys.iter().for_each(|key| self.keys.push(&[key.as_bytes()]));
        resp::encode_script(out, hash, &self.keys, &self.arguments);
        self.keys.clear();
        self.arguments.clear();
    }
}
