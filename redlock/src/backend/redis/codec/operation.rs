//! Operations on a lock, and their encoding as script arguments or as part of a batch.

use fred::bytes_utils::Str;

use super::counter_value::with_counter_text;
use super::keys::Siblings;
use super::packed::Packed;
use super::readers::{Action, stored_description};
use super::script_call::ScriptCall;
use super::scripts::Script;
use crate::id::OwnerToken;
use crate::node::{Description, LockMode, ReleaseRequest, Ticket};

/// An operation on a lock, with its values converted to the units that the scripts use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Takes the lock if it is free. Optionally also reserves fencing tokens, and uses the wait
    /// queue.
    Acquire { terms: Terms, fence: Option<TokenSpan>, queue: Option<Queued> },
    /// Extends the owner's lock. With `restore`, recreates the key if it is missing.
    Extend { terms: Terms, fence: Option<MinCounter>, restore: bool },
    /// Raises the fencing counter of the owner's lock.
    Raise { terms: Terms, fence: MinCounter },
    /// Deletes the owner's lock. With `returns_clock`, the reply must contain the server's clock.
    Release { owner: OwnerToken, returns_clock: bool },
    /// A shared-lock request. The description is stored in the reader's entry rather than in the
    /// counter key.
    Shared {
        action: Action,
        terms: Terms,
        fence: Option<MinCounter>,
        description: Option<Description>,
        ticket: Option<Ticket>,
    },
    /// Removes a reader's entry.
    ReleaseShared { owner: OwnerToken },
    /// Reads the holder, the counter and the number of waiters.
    Inspect,
    /// Removes a ticket from the wait queue.
    Leave { ticket: Ticket },
    /// Deletes the owner's lock, and removes its ticket from the wait queue.
    ReleaseAndLeave { owner: OwnerToken, ticket: Ticket },
}

/// A ticket in a wait queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Queued {
    /// The main key of the lock that the queue belongs to, if that is not the requested lock. This
    /// is the case when a semaphore request is for another slot.
    pub(crate) other_key: Option<Vec<u8>>,
    pub(crate) ticket: Ticket,
}

/// The owner, the TTL, and the deadline after which the server refuses the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) owner: OwnerToken,
    /// In milliseconds.
    pub(crate) ttl: u64,
    /// In microseconds, on the server's clock.
    pub(crate) deadline: u64,
}

/// The fencing tokens that an acquire proposes. The counter is kept for `keep` milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TokenSpan {
    pub(crate) keep: u64,
    /// The last token of the proposed range, which starts at the hint. The server usually stores
    /// this value as the counter.
    pub(crate) last: u64,
    pub(crate) span: u64,
    /// The owner's description, stored with the last token.
    pub(crate) description: Option<Description>,
}

/// A minimum value for a fencing counter (`to`), and how many milliseconds to keep the counter
/// (`keep`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MinCounter {
    pub(crate) keep: u64,
    pub(crate) to: u64,
    /// The owner's description, stored with the counter.
    pub(crate) description: Option<Description>,
}

impl Operation {
    /// The operation that carries out a release.
    pub(crate) fn release(request: &ReleaseRequest) -> Self {
        let owner = request.owner;
        if request.mode == LockMode::Shared {
            return Self::ReleaseShared { owner };
        }

        // Settling an unanswered request needs the server's clock, which `ReleaseAndLeave` does
        // not read. So use a release that does.
        if request.unsettled.is_some() {
            return Self::Release { owner, returns_clock: true };
        }

        match request.leaving {
            Some(ticket) => Self::ReleaseAndLeave { owner, ticket },
            None => Self::Release { owner, returns_clock: false },
        }
    }

    pub(crate) fn script(&self) -> Script {
        match self {
            Self::Acquire { .. } => Script::Acquire,
            Self::Extend { .. } => Script::Extend,
            Self::Raise { .. } => Script::Raise,
            Self::Release { returns_clock: false, .. } => Script::Release,
            Self::Release { returns_clock: true, .. } => Script::Settle,
            Self::Inspect => Script::Inspect,
            Self::Leave { .. } => Script::Leave,
            Self::ReleaseAndLeave { .. } => Script::ReleaseAndLeave,
            Self::Shared { .. } => Script::Shared,
            Self::ReleaseShared { .. } => Script::ReleaseShared,
        }
    }

    /// The operation's index in the `numbered` table of `scripts/batch.lua`. Releases are batched
    /// without an index.
    fn number(&self) -> Option<u64> {
        match self {
            Self::Acquire { .. } => Some(1),
            Self::Extend { .. } => Some(2),
            Self::Raise { .. } => Some(3),
            Self::Release { .. } => None,
            Self::Inspect => Some(4),
            Self::Leave { .. } => Some(5),
            Self::Shared { .. } => Some(6),
            Self::ReleaseShared { .. } => Some(7),
            Self::ReleaseAndLeave { .. } => Some(8),
        }
    }

    /// The fencing counter that this operation proposes. A grant that does not include a counter
    /// has stored this value.
    pub(crate) fn counter(&self) -> Option<u64> {
        match self {
            Self::Acquire { fence, .. } => fence.as_ref().map(|tokens| tokens.last),
            Self::Extend { fence, .. } | Self::Shared { fence, .. } => {
                fence.as_ref().map(|minimum| minimum.to)
            }
            Self::Raise { fence, .. } => Some(fence.to),
            Self::Release { .. }
            | Self::ReleaseShared { .. }
            | Self::Inspect
            | Self::Leave { .. }
            | Self::ReleaseAndLeave { .. } => None,
        }
    }

    /// The deadline, if this operation is a vote. It is the only part of an operation that differs
    /// between the nodes of a round.
    pub(crate) fn deadline(&self) -> Option<u64> {
        match self {
            Self::Acquire { terms, .. }
            | Self::Extend { terms, .. }
            | Self::Raise { terms, .. }
            | Self::Shared { terms, .. } => Some(terms.deadline),
            _ => None,
        }
    }

    /// Replaces the deadline, if it has one.
    pub(crate) fn set_deadline(&mut self, deadline: u64) {
        if let Self::Acquire { terms, .. }
        | Self::Extend { terms, .. }
        | Self::Raise { terms, .. }
        | Self::Shared { terms, .. } = self
        {
            terms.deadline = deadline;
        }
    }

    /// Calls `push` with each key that the operation uses, in parts, and returns the number of
    /// keys. `main` is the lock's main key.
    pub(crate) fn keys(&self, main: &[u8], mut push: impl FnMut(&[&[u8]])) -> usize {
        if let Self::Release { .. }
        | Self::ReleaseShared { .. }
        | Self::Shared { action: Action::Extend | Action::Restore, fence: None, .. }
        | Self::Extend { fence: None, .. }
        | Self::Acquire { fence: None, queue: None, .. } = self
        {
            push(&[main]);
            return 1;
        }

        // The scripts find their keys by position, so the counter key must precede the queue key
        // even if it is unused.
        let own = Siblings::of(main);
        let other;
        let all: &[&[&[u8]]] = match self {
            Self::Acquire { queue: Some(Queued { other_key: Some(key), .. }), .. } => {
                other = Siblings::of(key);
                &[&[main], &own.counter(), &other.queue()]
            }
            Self::Acquire { queue: Some(_), .. }
            | Self::Inspect
            | Self::Shared { action: Action::Acquire, .. } => &[&[main], &own.counter(), &own.queue()],
            Self::Leave { ticket } => &[&own.queue(), &own.overflow(), &[&own.left(ticket)]],
            Self::ReleaseAndLeave { ticket, .. } => {
                &[&[main], &own.queue(), &own.overflow(), &[&own.left(ticket)]]
            }
            _ => &[&[main], &own.counter()],
        };

        for key in all {
            push(key);
        }
        all.len()
    }

    /// Builds the script call that runs this operation outside a batch. `key` is the lock's main
    /// key.
    pub(crate) fn alone(&self, hash: &Str, key: &[u8], guard_keys: &[&'static str]) -> ScriptCall {
        let mut keys = Vec::new();
        self.keys(key, |key| keys.push(key.concat()));
        keys.extend(guard_keys.iter().map(|key| key.as_bytes().to_vec()));
        ScriptCall { packed: self.argument(), ..ScriptCall::new(hash, keys) }
    }

    /// Encodes this operation as an entry of a batch. The entry of a release is just its owner
    /// token.
    pub(crate) fn pack_entry(&self, key_count: usize, packed: &mut Packed) {
        if let Self::Release { owner, .. } = self {
            return packed.raw(&owner.hex());
        }
        if let Some(number) = self.number() {
            packed.number(number);
            packed.number(key_count as u64);
        }
        self.pack(packed);
    }

    /// Encodes a fenced acquire as a row of a batch. Passes the owner and the counter text to
    /// `push`, in parts, and appends the remaining values to `details`.
    pub(crate) fn pack_row(&self, details: &mut Packed, mut push: impl FnMut(&[&[u8]])) {
        let Self::Acquire { terms, fence: Some(tokens), queue } = self else { return };
        push(&[&terms.owner.hex()]);
        with_counter_text(tokens.last, &terms.owner, tokens.description.as_ref(), push);

        details.deadline(terms.deadline);
        details.wide_number(tokens.last);
        if let Some(queue) = queue {
            details.short_text(queue.ticket.as_bytes());
        }
    }

    /// The packed argument for sending this operation outside a batch, without the call id.
    pub(crate) fn argument(&self) -> Vec<u8> {
        let mut packed = Packed::default();
        self.pack(&mut packed);
        packed.bytes().to_vec()
    }

    /// Appends the script's arguments: `owner, ttl, deadline, keep, token_text, token, span`, and
    /// then `ticket` or `restore`. This is the order for an acquire, an extension and a raise,
    /// which leave out unused values at the end. The other operations have their own arguments.
    pub(crate) fn pack(&self, packed: &mut Packed) {
        match self {
            Self::Acquire { terms, fence, queue } => {
                packed.terms(terms);
                if let Some(tokens) = fence {
                    packed.counter(tokens.keep, tokens.last, terms, tokens.description.as_ref());
                    packed.number(tokens.span);
                } else if queue.is_some() {
                    // Pad the four unused counter values, so that the ticket stays at the same
                    // position.
                    packed.nothing(4);
                }
                if let Some(queue) = queue {
                    packed.short_text(queue.ticket.as_bytes());
                }
            }
            Self::Extend { terms, fence, restore } => {
                packed.terms(terms);
                match fence {
                    Some(minimum) => {
                        packed.counter(minimum.keep, minimum.to, terms, minimum.description.as_ref())
                    }
                    None => packed.nothing(3),
                }

                // An extension has no span.
                packed.nothing(1);
                packed.boolean(*restore);
            }
            Self::Raise { terms, fence } => {
                packed.terms(terms);
                packed.counter(fence.keep, fence.to, terms, fence.description.as_ref());
            }
            Self::Shared { action, terms, fence, description, ticket } => {
                packed.number(*action as u64);
                packed.terms(terms);
                match fence {
                    Some(minimum) => packed.counter(minimum.keep, minimum.to, terms, None),
                    None => packed.nothing(3),
                }
                match description.as_ref().map(stored_description) {
                    Some(text) => packed.medium_text(text),
                    None => packed.nothing(1),
                }
                if let Some(ticket) = ticket {
                    packed.short_text(ticket.as_bytes());
                }
            }
            Self::Release { owner, .. } | Self::ReleaseShared { owner } => packed.owner(owner),
            Self::Leave { ticket } => packed.short_text(ticket.as_bytes()),
            Self::ReleaseAndLeave { owner, ticket } => {
                packed.owner(owner);
                packed.short_text(ticket.as_bytes());
            }
            Self::Inspect => packed.nothing(1),
        }
    }
}
