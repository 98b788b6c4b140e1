//! Who waits for which reply, and what waits to be sent.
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

use super::Outcome;
use super::resp::{self, Arguments};
use crate::backend::redis::operation::{Operation, Packed};
use crate::backend::redis::reply::ScriptReply;
use crate::backend::redis::scripts::{Hashes, Script};
use crate::id::Instant;

/// The most requests that may wait on one node, unsent ones included.
pub(in super::super) const MAX_PENDING: usize = 8_192;

/// The most operations in one call. The server does nothing else meanwhile.
const LARGEST_BATCH: usize = 128;

/// No batch goes out while so many calls have no answer. A server that hangs has less to refuse when it goes on.
const MOST_CALLS: usize = 3;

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
    entry_buffer: Packed,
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

type Tell = Box<dyn FnOnce(Outcome<ScriptReply>) + Send>;

/// Somebody who waits for what becomes of an operation.
pub(in super::super) struct Waiting {
    since: Instant,
    pub(super) give_up_at: Option<Instant>,
    /// `None`: it was given up.
    tell: Option<Tell>,
}

impl Waiting {
    /// `tell` is called once, on any thread, and under no lock.
    pub(in super::super) fn new(
        give_up_at: Option<Instant>,
        tell: impl FnOnce(Outcome<ScriptReply>) + Send + 'static,
    ) -> Self {
        Self { since: Instant::from_nanos(0), give_up_at, tell: Some(Box::new(tell)) }
    }

    pub(super) fn since(self, since: Instant) -> Self {
        Self { since, ..self }
    }

    pub(super) fn end(self, outcome: Outcome<ScriptReply>) {
        if let Some(tell) = self.tell {
            tell(outcome);
        }
    }

    /// Takes whom to tell if the time has passed, and how long that was.
    fn take_late(&mut self, now: Instant) -> Option<(Tell, Duration)> {
        let at = self.give_up_at.filter(|&at| at <= now)?;
        Some((self.tell.take()?, at.saturating_since(self.since)))
    }
}

impl Sent {
    /// Ends it without a reply.
    pub(super) fn lose(self, why: &str) {
        match self.awaited {
            Awaited::Command(tell) => drop(tell.send(Outcome::Lost(why.to_owned()))),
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

    /// Whether an operation may go out by itself, now.
    pub(super) fn is_free(&self, now: Instant) -> bool {
        self.collected.is_empty() && (!self.has_batches || (self.alone == 0 && !self.is_busy(now)))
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

    /// Puts an operation behind all that have been collected.
    pub(super) fn collect(&mut self, hashes: &Hashes, operation: &Operation, key: &[u8], waiting: Waiting) {
        let hash = hashes.of(Script::Batch);
        self.waiting += 1;
        // Another hash means another marker, which needs a batch of its own.
        let fits = |batch: &Batch| batch.waiting.len() < LARGEST_BATCH && batch.hash == *hash;
        if !self.collected.back().is_some_and(fits) {
            self.collected.push_back(Batch::new(hash.clone(), hashes.guard_keys(Script::Batch), self.usual));
        }
        if let Some(batch) = self.collected.back_mut() {
            let key_count = operation.keys(key, |key| batch.keys.push(key));
            batch.entries.push(&[operation.entry(key_count, &mut self.entry_buffer)]);
            batch.waiting.push(waiting);
        }
    }

    /// Whether a further batch may go out.
    pub(super) fn has_room(&self) -> bool {
        self.alone + self.batches < MOST_CALLS
    }

    /// Appends the batches that may go out now. Says whether there were any.
    pub(super) fn send_batches(&mut self, now: Instant, out: &mut Vec<u8>) -> bool {
        let before = self.batches;
        while self.has_room()
            && let Some(Batch { hash, mut keys, guard_keys, entries, waiting }) = self.collected.pop_front()
        {
            (self.usual, self.last_batch) = (waiting.len(), now);
            self.sent(now, Awaited::Batch(waiting));
            guard_keys.iter().for_each(|key| keys.push(&[key.as_bytes()]));
            resp::encode_script(out, &hash, &keys, &entries);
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
    pub(super) fn take_late(&mut self, now: Instant) -> Vec<(Tell, Duration)> {
        self.all_waiting().filter_map(|waiting| waiting.take_late(now)).collect()
    }

    /// When the next one is to be given up.
    pub(super) fn next_give_up(&mut self) -> Option<Instant> {
        self.all_waiting()
            .filter(|waiting| waiting.tell.is_some())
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

/// Operations that go out together, each with who waits for it.
struct Batch {
    hash: Str,
    keys: Arguments,
    guard_keys: &'static [&'static str],
    entries: Arguments,
    waiting: Vec<Waiting>,
}

impl Batch {
    /// With room for so many operations.
    fn new(hash: Str, guard_keys: &'static [&'static str], expected: usize) -> Self {
        const BYTES_EACH: usize = 160;
        let room = || Arguments::with_capacity(expected * BYTES_EACH);
        Self { hash, keys: room(), guard_keys, entries: room(), waiting: Vec::with_capacity(expected) }
    }
}
