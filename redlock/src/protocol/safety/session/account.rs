//! Tracks what one owner token may have left on one node.
//!
//! A request that may create a key is *awaited* until it finishes. If it did or may have created
//! one, it then becomes a *trace*. A trace is *open* until a release is sent for it, and *covered*
//! while that release is in flight. The node is *settled* when there are no awaited requests or
//! traces left.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::id::{Incarnation, Instant};

/// The effect of a request that may create a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyEffect {
    /// The request was granted, so the node has the key. Contains the node's incarnation, if it
    /// reported one.
    Key(Option<Incarnation>),
    /// The request did not create a key, and never will.
    Nothing,
    /// The reply is missing, so the request may run until its deadline.
    Unknown { until: Instant },
}

/// Finished requests that created a key, or may have.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Traces {
    /// The number of requests that were granted.
    keys: u32,
    /// The number of requests whose reply is missing.
    unknown: u32,
    /// The latest deadline among the requests whose reply is missing.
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

/// The progress of the release on one node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Release {
    /// A release has not been sent to this node yet.
    #[default]
    NotSent,
    /// A release is in flight to clean up after these finished requests. It does not cover requests
    /// that still await a reply, because it may overtake them on a new connection.
    InFlight(Traces),
    /// Another release is sent as soon as there is something to clean up.
    Ready,
    /// The next release waits for the retry timer. The pause ends early if another request finishes
    /// and may have left a key.
    Paused,
    /// A release removed the key, and only one request could have created it. The key cannot
    /// reappear, because requests never run twice and no new ones follow a release.
    Complete,
}

/// The node's latest grant.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Granted {
    /// The node is not known to have created the key.
    #[default]
    Never,
    /// The node created the key. Contains its incarnation, if it reported one.
    In(Option<Incarnation>),
    /// The node created the key, but that grant has expired while other nodes kept the lock.
    Lapsed(Option<Incarnation>),
}

/// The requests and keys of one owner token on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct NodeAccount {
    /// Requests that may create a key and have no reply yet.
    awaited: u32,
    /// The traces that still need a release.
    open: Traces,
    release: Release,
    granted: Granted,
    /// The time until which the lock's validity may depend on a grant from this node.
    granted_until: Instant,
    /// Every key of this owner has expired by this time.
    gone_at: Instant,
}

impl NodeAccount {
    /// Records a request that may create a key. A node may keep the key for `keeps_for`, drift
    /// included.
    pub(super) fn record_request(&mut self, deadline: Instant, keeps_for: Duration) {
        self.awaited = self.awaited.saturating_add(1);
        self.record_prolongation(deadline, keeps_for);
    }

    /// Records a request that can only prolong a key.
    pub(super) fn record_prolongation(&mut self, deadline: Instant, keeps_for: Duration) {
        self.gone_at = self.gone_at.max(deadline.saturating_add(keeps_for));
    }

    /// Ends an awaited request.
    #[inline]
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

        // The request may have left a key, so allow a release without waiting for the retry timer.
        self.end_pause();
    }

    /// Records a grant or an extension whose validity ends by `until`.
    pub(super) fn record_grant(&mut self, until: Instant) {
        self.granted_until = self.granted_until.max(until);
        if let Granted::Lapsed(incarnation) = self.granted {
            self.granted = Granted::In(incarnation);
        }
    }

    /// Marks this node's grant as lapsed if it has expired while the lock is still valid.
    pub(super) fn lapse(&mut self, valid_until: Instant, now: Instant) {
        if let Granted::In(incarnation) = self.granted
            && self.granted_until <= now
            && now < valid_until
        {
            self.granted = Granted::Lapsed(incarnation);
        }
    }

    /// Whether an extension may create the key on this node, given the node's current incarnation.
    /// It must not if the node kept its other data but our key disappeared early, for example
    /// through `DEL`. Another client may have held the lock there since.
    pub(super) fn may_restore(&self, incarnation: Option<Incarnation>) -> bool {
        // Check for outstanding requests, because one of them may have created a key that has since
        // been lost.
        let has_all_replies = self.awaited == 0;

        match self.granted {
            Granted::Never => has_all_replies,
            // The validity no longer rests on this grant, so the node is like one that never had
            // the key.
            Granted::Lapsed(granted_in) => has_all_replies || has_lost_data(granted_in, incarnation),
            // Restoring is safe after a complete data loss, because the quarantine has kept others
            // out. Losing a single key does not trigger a quarantine.
            Granted::In(granted_in) => has_lost_data(granted_in, incarnation),
        }
    }

    /// Whether a release is to be sent now. None is needed once every key has expired.
    #[inline]
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.needs_release() && now < self.gone_at
    }

    /// Whether a release should be sent: the node may still have a key, and no release is in flight
    /// or waiting for its retry.
    #[inline]
    pub(super) fn needs_release(&self) -> bool {
        match self.release {
            // Send the first release even if earlier requests still await their replies. It usually
            // reaches the node after them, and so removes any key that they create.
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

    /// Records that a release was sent. If earlier requests got no reply, returns the latest time
    /// at which they could still run.
    pub(super) fn release(&mut self) -> Option<Instant> {
        let covered = std::mem::take(&mut self.open);
        self.release = Release::InFlight(covered);
        (covered.unknown > 0).then_some(covered.until)
    }

    /// Records the reply to a release. `settled` means that the unanswered requests that this
    /// release covers can no longer run, and so cannot recreate the key.
    #[inline]
    pub(super) fn record_release_reply(&mut self, was_held: bool, settled: bool) {
        let Release::InFlight(covered) = self.release else { return };

        // The release is complete if it removed a key that only one request could have created,
        // because requests never run twice.
        let requests = self.awaited.saturating_add(self.open.count()).saturating_add(covered.count());
        if was_held && requests == 1 {
            self.release = Release::Complete;
            return;
        }

        // Keep tracking the requests that got no reply, because they may still create a key after
        // this release.
        if !settled {
            self.open.add(Traces { keys: 0, ..covered });
        }

        // If another grant arrived while this release was in flight, release again immediately.
        // Otherwise pause, so that the deadlines of any unanswered requests can pass.
        self.release = if self.open.keys > 0 { Release::Ready } else { Release::Paused };
    }

    /// Records that a release got no reply. The keys may still exist, so the release is retried
    /// after a pause.
    pub(super) fn release_failed(&mut self) {
        if let Release::InFlight(covered) = self.release {
            self.open.add(covered);
            self.release = Release::Paused;
        }
    }

    /// Allows the next release, if one was waiting for its retry.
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

    /// Whether the node has no key of this owner, and pending requests can no longer create one.
    #[inline]
    pub(super) fn is_settled(&self, now: Instant) -> bool {
        let is_empty = !self.awaits_reply() && self.open.count() == 0;
        is_empty || self.release == Release::Complete || now >= self.gone_at
    }
}

/// Whether the node is known to have changed its incarnation since the grant.
fn has_lost_data(granted_in: Option<Incarnation>, present: Option<Incarnation>) -> bool {
    granted_in.is_some() && present.is_some() && granted_in != present
}
