//! The requests without a reply that could still create a lock. A release is not settled while one of them may run.

use std::collections::HashMap;

use smallvec::SmallVec;

use super::clock::Process;
use crate::id::OwnerToken;

/// The requests of this many owners are remembered one by one.
const MAX_OWNERS: usize = 65_536;

/// A request that may still run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sent {
    /// The connection's number.
    pub(super) connection: u64,
    pub(super) process: Process,
    /// The end of the lock that it creates, by the server's clock.
    pub(super) end: u64,
}

impl Sent {
    /// Whether the request can have no effect any more, now that a later one has got its reply on `connection`.
    /// A request on an earlier connection may still lie in a buffer.
    pub(super) fn is_over(&self, connection: u64, process: Process, shown: u64) -> bool {
        self.connection == connection || self.is_harmless(process, shown)
    }

    /// Whether its process is dead, or its item would be gone at once. The current `process` has `shown` this time.
    fn is_harmless(&self, process: Process, shown: u64) -> bool {
        self.process != process || self.end <= shown
    }
}

pub(super) type Requests = SmallVec<[Sent; 1]>;

/// The pending requests to one server.
#[derive(Default)]
pub(super) struct Pending {
    by_owner: HashMap<OwnerToken, Requests>,
    /// One merged entry for all requests beyond the limit.
    others: Option<Sent>,
}

impl Pending {
    /// Records a request before it is sent. The server's clock has reached `shown`.
    pub(super) fn record(&mut self, owner: OwnerToken, sent: Sent, shown: u64) {
        let may_run = |earlier: &Sent| !earlier.is_harmless(sent.process, shown);
        if self.lacks_room_for(&owner) {
            self.by_owner.retain(|_, requests| requests.iter().any(may_run));
        }

        // A request must not be forgotten, so those beyond the limit share one entry with the latest end.
        if self.lacks_room_for(&owner) {
            let end = self.others.map_or(sent.end, |others| others.end.max(sent.end));
            // No connection has the number 0, so only its end settles such a request.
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

    /// The requests that may be this owner's.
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
