//! Tracks when this node's locks expire. ZooKeeper keeps an ephemeral znode for the whole session,
//! so the node must enforce each TTL itself.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;

use tokio::sync::Notify;

use crate::env::lock;
use crate::id::{Instant, LockName, OwnerToken};

/// How many of this node's sessions are remembered. Locks of older sessions are left to disappear
/// with their session.
const MAX_SESSIONS: usize = 16;

/// The locks that this node may hold, with their expiry. Each is recorded before its request is
/// sent.
#[derive(Debug, Default)]
pub(super) struct Leases {
    ends: Mutex<Ends>,
    /// The ids of this node's sessions, newest first.
    sessions: Mutex<VecDeque<String>>,
    /// Signals an earlier expiry than the one that [`due`](Leases::due) has returned.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Ends {
    of: HashMap<(LockName, OwnerToken), Instant>,
    /// The next expiry, as last returned by [`Leases::due`].
    next_due: Option<Instant>,
}

impl Leases {
    pub(super) fn note_session(&self, marker: &str) {
        let mut sessions = lock(&self.sessions);
        sessions.push_front(marker.to_owned());
        sessions.truncate(MAX_SESSIONS);
    }

    /// Whether the session is one of this node's, so that the recorded expiries apply to its locks.
    pub(super) fn is_own_session(&self, marker: &str) -> bool {
        lock(&self.sessions).iter().any(|own| own == marker)
    }

    /// Records that the lock must be kept at least until `until`.
    pub(super) fn keep(&self, name: &LockName, owner: OwnerToken, until: Instant) {
        let end = self.end(name, owner).map_or(until, |end| end.max(until));
        self.set(name, owner, end);
    }

    /// Sets the expiry of a granted lock to exactly `until`.
    pub(super) fn set(&self, name: &LockName, owner: OwnerToken, until: Instant) {
        let mut ends = lock(&self.ends);
        ends.of.insert((name.clone(), owner), until);
        if ends.next_due.is_none_or(|next_due| until < next_due) {
            self.changed.notify_one();
        }
    }

    /// The lock's recorded expiry, or `None` if this node does not hold it.
    pub(super) fn end(&self, name: &LockName, owner: OwnerToken) -> Option<Instant> {
        lock(&self.ends).of.get(&(name.clone(), owner)).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.ends).of.is_empty()
    }

    /// Stops tracking a lock that is known not to exist.
    pub(super) fn forget(&self, name: &LockName, owner: OwnerToken) {
        lock(&self.ends).of.remove(&(name.clone(), owner));
    }

    /// Schedules another removal at `until`, after an attempt to remove the lock has failed.
    pub(super) fn postpone(&self, name: &LockName, owner: OwnerToken, until: Instant) {
        if let Some(end) = lock(&self.ends).of.get_mut(&(name.clone(), owner)) {
            *end = (*end).max(until);
        }
    }

    /// The expired locks, and when the next one expires.
    pub(super) fn due(&self, now: Instant) -> (Vec<(LockName, OwnerToken)>, Option<Instant>) {
        let mut ends = lock(&self.ends);
        let due = ends.of.iter().filter(|&(_, &end)| end <= now).map(|(key, _)| key.clone()).collect();
        ends.next_due = ends.of.values().filter(|&&end| end > now).min().copied();
        (due, ends.next_due)
    }

    /// Completes when a lock may expire earlier than [`due`](Self::due) last reported. This is
    /// cancel safe.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_is_due_at_its_latest_expiry() {
        let at = |millis: u64| Instant::from_nanos(millis * 1_000_000);
        let (leases, name) = (Leases::default(), LockName::new("a").unwrap());
        let (one, two) = (OwnerToken::from_bytes([1; 20]), OwnerToken::from_bytes([2; 20]));
        leases.keep(&name, one, at(20));
        leases.keep(&name, one, at(10));
        leases.keep(&name, two, at(30));
        assert_eq!(leases.due(at(15)), (vec![], Some(at(20))));
        assert_eq!(leases.due(at(20)), (vec![(name.clone(), one)], Some(at(30))));
        leases.postpone(&name, one, at(40));
        // Postponing must not shorten the expiry, because the lock may have been extended since the
        // failed removal.
        leases.postpone(&name, one, at(25));
        leases.forget(&name, two);
        assert_eq!(leases.due(at(30)), (vec![], Some(at(40))));
        assert_eq!(leases.end(&name, two), None);
    }
}
