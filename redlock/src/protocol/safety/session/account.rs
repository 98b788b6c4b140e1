//! Tracks what one owner token may have left on one node.
//!
//! Each request that may create a key is in one of three places: *awaited*, in the *open* traces, or in the traces
//! that a release in flight covers. The node is settled when all three are empty.

use std::time::Duration;

use crate::id::{Incarnation, Instant};

/// The effect of a request that may create a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyEffect {
    /// A key, in this incarnation if the node names it.
    Key(Option<Incarnation>),
    Nothing,
    /// The reply is missing, so the request may run until its deadline.
    Unknown {
        until: Instant,
    },
}

/// The ended requests that have created a key, or may have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Traces {
    keys: u32,
    unknown: u32,
    /// The latest deadline of the unknown ones.
    until: Instant,
}

impl Traces {
    fn add(&mut self, other: Self) {
        self.keys = self.keys.saturating_add(other.keys);
        self.unknown = self.unknown.saturating_add(other.unknown);
        self.until = self.until.max(other.until);
    }

    fn count(self) -> u32 {
        self.keys.saturating_add(self.unknown)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Release {
    #[default]
    NotSent,
    /// The release covers only these traces. Over a new connection it may overtake an awaited request.
    InFlight(Traces),
    /// A further release is due if there are open traces.
    Ready,
    /// A further release waits for the retry timer, or for a new trace.
    Paused,
    /// A release has removed the key of the only request. No request runs twice, and none follows a release.
    Complete,
}

/// The node's latest grant.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Granted {
    #[default]
    Never,
    /// In this incarnation, if the node has named it.
    In(Option<Incarnation>),
    /// As `In`, but the grant has run out while other nodes kept the lock.
    Lapsed(Option<Incarnation>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct NodeAccount {
    /// Requests that may create a key and have no reply yet.
    awaited: u32,
    /// The traces that no release covers.
    open: Traces,
    release: Release,
    granted: Granted,
    /// No grant of this node has given a validity beyond this time.
    granted_until: Instant,
    /// Every key of this owner has expired by this time.
    gone_at: Instant,
}

impl NodeAccount {
    /// Records a request that may create a key. A node may keep the key for `keeps_for`, drift included.
    pub(super) fn record_request(&mut self, deadline: Instant, keeps_for: Duration) {
        self.awaited = self.awaited.saturating_add(1);
        self.record_prolongation(deadline, keeps_for);
    }

    /// Records a request that can only prolong a key.
    pub(super) fn record_prolongation(&mut self, deadline: Instant, keeps_for: Duration) {
        self.gone_at = self.gone_at.max(deadline.saturating_add(keeps_for));
    }

    /// Ends an awaited request.
    pub(super) fn record_reply(&mut self, effect: KeyEffect) {
        self.awaited = self.awaited.saturating_sub(1);
        match effect {
            KeyEffect::Nothing => return,
            KeyEffect::Key(incarnation) => {
                self.granted = Granted::In(incarnation);
                self.open.add(Traces { keys: 1, ..Traces::default() });
            }
            KeyEffect::Unknown { until } => self.open.add(Traces { keys: 0, unknown: 1, until }),
        }
        self.end_pause();
    }

    /// Records a grant or an extension whose validity ends by `until`.
    pub(super) fn record_grant(&mut self, until: Instant) {
        self.granted_until = self.granted_until.max(until);
        if let Granted::Lapsed(incarnation) = self.granted {
            self.granted = Granted::In(incarnation);
        }
    }

    /// Records that the lock, valid until `valid_until`, has outlived this node's grants, if it has.
    pub(super) fn lapse(&mut self, valid_until: Instant, now: Instant) {
        if let Granted::In(incarnation) = self.granted
            && self.granted_until <= now
            && now < valid_until
        {
            self.granted = Granted::Lapsed(incarnation);
        }
    }

    /// Whether a node with this incarnation may create the key. A node that has lost only the key, before its
    /// time, must not: the lock was lost there.
    pub(super) fn may_restore(&self, incarnation: Option<Incarnation>) -> bool {
        let is_new = |then: Option<Incarnation>| then.zip(incarnation).is_some_and(|(then, now)| then != now);
        match self.granted {
            // An awaited request may have been granted, and its key lost since.
            Granted::Never => self.awaited == 0,
            Granted::Lapsed(then) => self.awaited == 0 || is_new(then),
            Granted::In(then) => is_new(then),
        }
    }

    /// Whether a release is to be sent now.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.needs_release() && now < self.gone_at
    }

    /// The first release also follows an awaited request, because it usually finds that key.
    pub(super) fn needs_release(&self) -> bool {
        match self.release {
            Release::NotSent => self.open.count() > 0 || self.awaited > 0,
            Release::Ready => self.open.count() > 0,
            Release::InFlight(_) | Release::Paused | Release::Complete => false,
        }
    }

    /// Whether a reply is outstanding that can change the account.
    pub(super) fn awaits_reply(&self) -> bool {
        self.awaited > 0 || self.is_being_released()
    }

    pub(super) fn is_being_released(&self) -> bool {
        matches!(self.release, Release::InFlight(_))
    }

    /// Records a release. Returns the time until which requests without a reply may run.
    pub(super) fn release(&mut self) -> Option<Instant> {
        let covered = std::mem::take(&mut self.open);
        self.release = Release::InFlight(covered);
        (covered.unknown > 0).then_some(covered.until)
    }

    /// Records the reply to a release. `settled` means that the covered requests can no longer run.
    pub(super) fn record_release_reply(&mut self, was_held: bool, settled: bool) {
        let Release::InFlight(covered) = self.release else { return };
        if was_held && self.awaited.saturating_add(self.open.count()).saturating_add(covered.count()) == 1 {
            self.release = Release::Complete;
            return;
        }
        if !settled {
            self.open.add(Traces { keys: 0, ..covered });
        }
        self.release = if self.open.keys > 0 { Release::Ready } else { Release::Paused };
    }

    pub(super) fn release_failed(&mut self) {
        if let Release::InFlight(covered) = self.release {
            self.open.add(covered);
            self.release = Release::Paused;
        }
    }

    pub(super) fn end_pause(&mut self) {
        if self.release == Release::Paused {
            self.release = Release::Ready;
        }
    }

    /// Imitates a client without the safeguard `release_unknown`.
    pub(super) fn forget_unknown(&mut self) {
        self.open.unknown = 0;
    }

    /// Imitates a client without the safeguard `adopt_stragglers`.
    pub(super) fn forget_awaited(&mut self) {
        self.awaited = 0;
    }

    /// Whether the node holds nothing of this owner, and no request can change that.
    pub(super) fn is_settled(&self, now: Instant) -> bool {
        let is_empty = !self.awaits_reply() && self.open.count() == 0;
        is_empty || self.release == Release::Complete || now >= self.gone_at
    }
}
