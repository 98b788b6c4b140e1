//! Tracks unanswered requests that could still create a lock. A release is not settled while one of
//! them may still run.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::clock::Process;
use crate::id::OwnerToken;

/// The maximum number of owners whose requests are tracked individually.
const MAX_OWNERS: usize = 65_536;

/// A request that may still run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sent {
    /// The number of the connection on which the request was sent.
    pub(super) connection: u64,
    pub(super) process: Process,
    /// The expiry time of the lock that the request would create, on the server's clock.
    pub(super) end: u64,
}

impl Sent {
    /// Whether this request can no longer take effect, given that a later request has been answered
    /// on `connection`.
    ///
    /// That reply proves it only for requests on the same connection. One sent on an earlier
    /// connection may still be sitting in a buffer.
    pub(super) fn is_over(&self, connection: u64, process: Process, shown: u64) -> bool {
        self.connection == connection || self.is_harmless(process, shown)
    }

    /// Whether the request went to a process that is gone, or its item would expire immediately.
    /// `shown` is a time that the current `process` has reported.
    fn is_harmless(&self, process: Process, shown: u64) -> bool {
        self.process != process || self.end <= shown
    }
}

pub(super) type Requests = SmallVec<Sent, 1>;

/// The pending requests to one server.
#[derive(Default)]
pub(super) struct Pending {
    by_owner: HashMap<OwnerToken, Requests>,
    /// One merged entry for all requests beyond the limit.
    others: Option<Sent>,
}

impl Pending {
    /// Records a request before it is sent. `shown` is a time that the server's clock has already
    /// reached.
    pub(super) fn record(&mut self, owner: OwnerToken, sent: Sent, shown: u64) {
        let may_run = |earlier: &Sent| !earlier.is_harmless(sent.process, shown);
        if self.lacks_room_for(&owner) {
            self.by_owner.retain(|_, requests| requests.iter().any(may_run));
        }

        // A request must never be forgotten, so those beyond the limit share one entry, which has
        // the latest of their expiry times.
        if self.lacks_room_for(&owner) {
            let end = self.others.map_or(sent.end, |others| others.end.max(sent.end));
            // No connection has the number 0, so a later reply is not enough to settle this entry.
            // It is settled once its expiry time has passed, or its process is gone.
            self.others = Some(Sent { end, connection: 0, ..sent });
            return;
        }

        let requests = self.by_owner.entry(owner).or_default();
        requests.retain(|earlier| may_run(earlier));
        requests.push(sent);
    }

    fn lacks_room_for(&self, owner: &OwnerToken) -> bool {
        self.by_owner.len() >= MAX_OWNERS && !self.by_owner.contains_key(owner)
    }

    /// Forgets one request. The owner's other requests may still run.
    pub(super) fn settle(&mut self, owner: &OwnerToken, sent: Sent) {
        let Some(requests) = self.by_owner.get_mut(owner) else { return };
        if let Some(index) = requests.iter().position(|request| *request == sent) {
            requests.swap_remove(index);
        }

        if requests.is_empty() {
            self.by_owner.remove(owner);
        }
    }

    /// This owner's pending requests, plus the merged entry for those beyond the limit.
    pub(super) fn of(&self, owner: &OwnerToken) -> Requests {
        let mut requests = self.by_owner.get(owner).cloned().unwrap_or_default();
        requests.extend(self.others);
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Sent = Sent { connection: 1, process: Process { pid: 1, started: 1 }, end: 100 };

    fn owner(number: usize) -> OwnerToken {
        let mut bytes = [0; OwnerToken::BYTES];
        bytes[..size_of::<usize>()].copy_from_slice(&number.to_le_bytes());
        OwnerToken::from_bytes(bytes)
    }

    #[test]
    fn reply_settles_only_its_own_request() {
        for second in [FIRST, Sent { connection: 2, ..FIRST }] {
            let mut pending = Pending::default();
            pending.record(owner(0), FIRST, 90);
            pending.record(owner(0), second, 90);

            pending.settle(&owner(0), second);
            assert_eq!(pending.of(&owner(0))[..], [FIRST]);

            pending.settle(&owner(0), FIRST);
            assert!(pending.by_owner.is_empty());
        }
    }

    #[test]
    fn full_table_forgets_only_ended_requests() {
        let mut pending = Pending::default();
        for number in 0..=MAX_OWNERS {
            pending.record(owner(number), FIRST, 90);
        }
        assert!(pending.of(&owner(0)).contains(&FIRST));
        assert!(!pending.of(&owner(MAX_OWNERS))[0].is_over(1, FIRST.process, 90));

        pending.record(owner(MAX_OWNERS), Sent { end: 110, ..FIRST }, 100);
        assert_eq!(pending.by_owner.len(), 1);
    }

    #[test]
    fn full_table_keeps_the_latest_end_of_each_entry() {
        let late = Sent { end: 200, ..FIRST };
        let mut pending = Pending::default();
        pending.record(owner(0), FIRST, 90);
        for number in 0..MAX_OWNERS {
            pending.record(owner(number), late, 90);
        }

        for end in [110, 130, 120] {
            pending.record(owner(MAX_OWNERS), Sent { end, ..FIRST }, 100);
        }
        assert!(pending.of(&owner(0)).contains(&late));
        assert_eq!(pending.of(&owner(MAX_OWNERS))[0].end, 130);
    }
}
