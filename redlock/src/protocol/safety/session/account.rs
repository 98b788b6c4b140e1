//! What one owner token may have left on one node.
//!
//! A request that was never answered counts as released only when it can no longer take effect.

use std::time::Duration;

use crate::id::{Incarnation, Instant};

/// What a request that may create a key has left on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leftover {
    /// A key, in this memory if the node says so.
    Key(Option<Incarnation>),
    /// Certainly nothing.
    Nothing,
    /// No answer came, or an error that says nothing: it may run until then.
    Unknown { until: Instant },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct NodeAccount {
    /// Requests that may create a key and have no answer yet.
    awaited: u32,
    /// A release found the key of the one that is awaited: its answer will tell nothing new.
    is_consumed: bool,
    /// A release was sent behind those that are awaited.
    is_followed: bool,
    /// Keys that were created, and that no release has dealt with.
    keys: u32,
    /// Requests that were given up without an answer, and that no release has dealt with.
    unknown: u32,
    /// Until when the latest of these may run.
    unknown_until: Instant,
    /// Nothing of this owner is left after this point, whatever happened.
    gone_at: Instant,
    /// Whether the node has granted, and in what memory the last time.
    granted_in: GrantedIn,
    /// A release is awaited: the keys and the unknown that there were when it was sent. It says nothing of what came later, which it may
    /// have overtaken over a new connection.
    releasing: Option<(u32, u32)>,
    /// The last release brought nothing: the next one waits for a while.
    pauses: bool,
}

/// What is known of the memory that a node granted in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum GrantedIn {
    /// It has not granted.
    #[default]
    None,
    /// It does not say.
    Unknown,
    Memory(Incarnation),
}

impl NodeAccount {
    /// A request that may create a key is about to be sent. `keeps_for` is how long a node may keep it, drift included.
    pub(super) fn asked(&mut self, deadline: Instant, keeps_for: Duration) {
        self.awaited = self.awaited.saturating_add(1);
        // With two of them it can no longer be told whose key it was.
        self.is_consumed = false;
        self.is_followed = false;
        self.prolonged(deadline, keeps_for);
    }

    /// A request is about to be sent that creates nothing, but the key may live longer.
    pub(super) fn prolonged(&mut self, deadline: Instant, keeps_for: Duration) {
        self.gone_at = self.gone_at.max(deadline.saturating_add(keeps_for));
    }

    /// A request that may create a key has ended.
    pub(super) fn answered(&mut self, left: Leftover) {
        self.awaited = self.awaited.saturating_sub(1);
        if let Leftover::Key(memory) = left {
            self.granted_in = memory.map_or(GrantedIn::Unknown, GrantedIn::Memory);
        }
        // Its key was found and deleted: it has run, and runs only once.
        if std::mem::take(&mut self.is_consumed) {
            return;
        }
        match left {
            Leftover::Nothing => return,
            Leftover::Key(_) => self.keys = self.keys.saturating_add(1),
            Leftover::Unknown { until } => {
                self.unknown_until = if self.unknown > 0 { self.unknown_until.max(until) } else { until };
                self.unknown = self.unknown.saturating_add(1);
            }
        }
        self.pauses = false;
    }

    /// Whether a node that has this memory now may be given the key if nobody has it: it never granted, or has lost its memory
    /// since. Otherwise it has lost the key alone, and the lock was lost there.
    pub(super) fn may_restore(&self, memory: Option<Incarnation>) -> bool {
        match self.granted_in {
            // One whose answer is still awaited may have voted, and lost the key since.
            GrantedIn::None => self.awaited == 0,
            GrantedIn::Unknown => false,
            GrantedIn::Memory(then) => memory.is_some_and(|memory| memory != then),
        }
    }

    /// Whether a release is to be sent now. The first goes behind what is awaited: it finds its key in most cases.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.owes() && self.releasing.is_none() && !self.pauses && now < self.gone_at
    }

    /// Whether there is something to release, or there may be.
    pub(super) fn owes(&self) -> bool {
        self.keys + self.unknown > 0 || (self.awaited > 0 && !self.is_consumed && !self.is_followed)
    }

    /// Whether a reply is outstanding that can change the account.
    pub(super) fn awaits_reply(&self) -> bool {
        self.awaited > 0 || self.is_being_released()
    }

    pub(super) fn is_being_released(&self) -> bool {
        self.releasing.is_some()
    }

    /// A release is about to be sent. Returns until when requests may run that were never answered.
    pub(super) fn release(&mut self) -> Option<Instant> {
        self.is_followed = true;
        self.releasing = Some((self.keys, self.unknown));
        (self.unknown > 0).then_some(self.unknown_until)
    }

    /// A release was answered: whether the owner had the name there, and whether what was unknown can take effect no more.
    pub(super) fn released(&mut self, was_held: bool, settled: bool) {
        let (keys, unknown) = self.releasing.take().unwrap_or_default();
        if was_held && self.awaited + self.keys + self.unknown == 1 {
            // The key was that one request's: it has run, and runs only once.
            self.is_consumed = self.awaited == 1;
            (self.keys, self.unknown) = (0, 0);
        } else {
            self.keys = self.keys.saturating_sub(keys);
            self.unknown = self.unknown.saturating_sub(if settled { unknown } else { 0 });
        }
        self.pauses = self.keys == 0;
    }

    /// A release was not answered, or failed.
    pub(super) fn release_failed(&mut self) {
        self.releasing = None;
        self.pauses = true;
    }

    /// A release that brought nothing may be repeated.
    pub(super) fn end_pause(&mut self) {
        self.pauses = false;
    }

    /// Forgets what was never answered: what a client without this safeguard does.
    pub(super) fn forget_unknown(&mut self) {
        self.unknown = 0;
    }

    /// Forgets what is still awaited: what a client without that safeguard does.
    pub(super) fn forget_awaited(&mut self) {
        self.awaited = 0;
    }

    /// Whether the node is certain to hold nothing of this owner, or will be without anybody's doing.
    pub(super) fn is_settled(&self, now: Instant) -> bool {
        let owes_nothing = self.awaited + self.keys + self.unknown == 0 && self.releasing.is_none();
        owes_nothing || now >= self.gone_at
    }
}
