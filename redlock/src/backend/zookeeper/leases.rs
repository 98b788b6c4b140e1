//! Notes when the locks of this node end. A znode lives as long as the session, but a lock only for its TTL.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;

use tokio::sync::Notify;

use crate::env::lock;
use crate::id::{Instant, LockName, OwnerToken};

/// The number of sessions that are remembered. Locks of older ones end with their session.
const MAX_SESSIONS: usize = 16;

/// The locks that this node may have. Each is noted before it is requested.
#[derive(Debug, Default)]
pub(super) struct Leases {
    ends: Mutex<Ends>,
    /// The markers of this node's sessions, the latest first.
    sessions: Mutex<VecDeque<String>>,
    /// Signals an earlier expiry than the one that [`due`](Leases::due) has returned.
    changed: Notify,
}

#[derive(Debug, Default)]
struct Ends {
    of: HashMap<(LockName, OwnerToken), Instant>,
    /// The next end, as [`Leases::due`] has returned it.
    next_due: Option<Instant>,
}

impl Leases {
    pub(super) fn note_session(&self, marker: &str) {
        let mut sessions = lock(&self.sessions);
        sessions.push_front(marker.to_owned());
        sessions.truncate(MAX_SESSIONS);
    }

    /// Whether the ends that are noted here count for a lock of this session.
    pub(super) fn is_own_session(&self, marker: &str) -> bool {
        lock(&self.sessions).iter().any(|own| own == marker)
    }

    /// The lock is kept at least until then.
    pub(super) fn keep(&self, name: &LockName, owner: OwnerToken, until: Instant) {
        let end = self.end(name, owner).map_or(until, |end| end.max(until));
        self.set(name, owner, end);
    }

    /// The lock was granted, and is kept until then and no longer.
    pub(super) fn set(&self, name: &LockName, owner: OwnerToken, until: Instant) {
        let mut ends = lock(&self.ends);
        ends.of.insert((name.clone(), owner), until);
        if ends.next_due.is_none_or(|next_due| until < next_due) {
            self.changed.notify_one();
        }
    }

    /// When the lock ends. `None`: this node does not have it.
    pub(super) fn end(&self, name: &LockName, owner: OwnerToken) -> Option<Instant> {
        lock(&self.ends).of.get(&(name.clone(), owner)).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        lock(&self.ends).of.is_empty()
    }

    /// The lock certainly does not exist.
    pub(super) fn forget(&self, name: &LockName, owner: OwnerToken) {
        lock(&self.ends).of.remove(&(name.clone(), owner));
    }

    /// The lock could not be removed. It is tried again at that time.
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

    /// Completes when something may be due earlier than [`due`](Self::due) has returned. Cancel safe.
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
        // An extension may have come between the failed removal and this call.
        leases.postpone(&name, one, at(25));
        leases.forget(&name, two);
        assert_eq!(leases.due(at(30)), (vec![], Some(at(40))));
        assert_eq!(leases.end(&name, two), None);
    }
}
