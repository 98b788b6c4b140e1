//! A node's handling of requests: the atomic rules of its scripts.

use redlock::Protections;

use super::Bound;
use super::state::{Key, Memory, Node, Owner, Request, Time, What};

/// A reply that can change the client. Other refusals are not modelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reply {
    /// With the node's counter.
    Granted(u8),
    Released,
    /// The owner's tombstone has refused an extension.
    Revoked,
}

impl Node {
    /// Runs a request; `None` if it is refused or has no effect.
    pub(super) fn run(
        &mut self,
        request: &Request,
        now: Time,
        bound: &Bound,
        on: &Protections,
    ) -> Option<Reply> {
        if on.stale_deadline && request.what.deadline().is_some_and(|deadline| now > deadline) {
            return None;
        }
        let owner = request.owner;
        let is_reader = owner.client < bound.readers;
        match request.what {
            What::Acquire { span, .. } => self.acquire(owner, is_reader, span, now + bound.life(false), on),
            What::Raise { to, .. } => self.has(owner).then(|| self.grant(to)),
            What::Extend { short, restore, to, .. } => {
                self.extend(owner, is_reader, restore, now + bound.life(short), on)?;
                let is_revoked = self.key.is_some_and(|key| key.is_tombstone);
                Some(if is_revoked { Reply::Revoked } else { self.grant(to.unwrap_or(0)) })
            }
            What::Release { over } => self.release(owner, now > over, on),
        }
    }

    /// Whether the owner has a key or a reader's entry here.
    pub(super) fn has(&self, owner: Owner) -> bool {
        self.key.is_some_and(|key| key.owner == owner && !key.is_tombstone)
            || self.readers[usize::from(owner.client)].is_some()
    }

    fn grant(&mut self, counter: u8) -> Reply {
        self.counter = self.counter.max(counter);
        Reply::Granted(self.counter)
    }

    /// Creates the owner's key or entry, unless it has one or somebody is in the way. Returns
    /// whether it did.
    fn create(&mut self, owner: Owner, is_reader: bool, expires: Time) -> bool {
        if self.has(owner) || self.key.is_some() || (!is_reader && self.readers != [None; 3]) {
            return false;
        }
        if is_reader {
            self.readers[usize::from(owner.client)] = Some(expires);
        } else {
            self.key = Some(Key { owner, expires, is_tombstone: false });
        }
        true
    }

    fn expiry(&mut self, owner: Owner) -> Option<&mut Time> {
        self.readers[usize::from(owner.client)].as_mut().or(self.key.as_mut().map(|key| &mut key.expires))
    }

    fn acquire(
        &mut self,
        owner: Owner,
        is_reader: bool,
        span: u8,
        expires: Time,
        on: &Protections,
    ) -> Option<Reply> {
        let may_grant = match self.memory {
            Memory::Admitted => true,
            Memory::Unmarked => !on.marker_check,
            Memory::Quarantined { .. } => false,
        };
        if may_grant && self.create(owner, is_reader, expires) {
            self.counter += span;
        }
        if !may_grant || !self.has(owner) {
            return None;
        }
        let expiry = self.expiry(owner)?;
        *expiry = expires.max(*expiry);
        Some(Reply::Granted(self.counter))
    }

    /// Returns `None` for a refusal, except by the owner's tombstone.
    fn extend(
        &mut self,
        owner: Owner,
        is_reader: bool,
        restore: bool,
        expires: Time,
        on: &Protections,
    ) -> Option<()> {
        if on.marker_check && self.memory == Memory::Unmarked {
            return None;
        }
        if let Some(tombstone) = self.key.filter(|key| key.is_tombstone) {
            return (tombstone.owner == owner).then_some(());
        }
        if restore {
            self.create(owner, is_reader, expires);
        }
        if on.extend_owner_check && !self.has(owner) {
            return None;
        }
        let expiry = self.expiry(owner)?;
        *expiry = if on.never_shorten { expires.max(*expiry) } else { expires };
        if let Memory::Quarantined { renewed, .. } = &mut self.memory {
            *renewed = true;
        }
        Some(())
    }

    fn release(&mut self, owner: Owner, is_over: bool, on: &Protections) -> Option<Reply> {
        let may_delete = |key: &mut Key| !key.is_tombstone && (key.owner == owner || !on.release_owner_check);
        let was_held = self.key.take_if(may_delete).is_some()
            || self.readers[usize::from(owner.client)].take().is_some();
        // A release that finds nothing still settles the node, once no request can come any more.
        (was_held || is_over).then_some(Reply::Released)
    }

    /// Drops all data without a restart, as FLUSHALL does.
    pub(super) fn flush(&mut self) {
        *self = Self { key: None, readers: [None; 3], counter: 0, memory: Memory::Unmarked, ..*self };
    }

    /// Writes the marker of a new incarnation. The server's uptime is long.
    pub(super) fn mark(&mut self, now: Time, bound: &Bound, on: &Protections) {
        let is_long = on.quarantine && on.quarantine_from_marker;
        let until = if is_long { now + bound.quarantine() } else { now };
        self.memory = Memory::Quarantined { until, floor: None, renewed: false };
        self.incarnation += 1;
    }
}
