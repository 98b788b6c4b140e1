//! The ends of the locks that this client has stored.
//!
//! memcached reports an item's remaining seconds, but not its own time with them. So a read shows the end only to
//! within a few seconds. A renewal must not shorten a lock, and would have to assume the latest of these ends.
//! Frequent renewals would push the end further and further out. The remembered end avoids that without a request.

use std::collections::HashMap;

use super::clock::Process;
use crate::id::OwnerToken;

/// A table with fewer entries is not searched for expired locks.
const MIN_SWEEP_SIZE: usize = 64;

/// One write of a lock. Each write gives the item a new CAS value.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Write {
    pub(super) process: Process,
    pub(super) owner: OwnerToken,
    pub(super) cas: u64,
}

/// The end of each write, in the server's seconds.
#[derive(Default)]
pub(super) struct Ends {
    by_write: HashMap<Write, u64>,
    /// The size at which expired locks are removed. It doubles, so each write costs constant time on average.
    sweep_size: usize,
}

impl Ends {
    /// Records a write. The server's clock has reached `shown`.
    pub(super) fn record(&mut self, write: Write, end: u64, shown: u64) {
        if self.by_write.len() >= self.sweep_size {
            self.by_write.retain(|earlier, end| earlier.process == write.process && *end > shown);
            self.sweep_size = MIN_SWEEP_SIZE.max(2 * self.by_write.len());
        }

        self.by_write.insert(write, end);
    }

    /// `None` if another client has made the write, or if its reply was lost.
    pub(super) fn of(&self, write: &Write) -> Option<u64> {
        self.by_write.get(write).copied()
    }

    pub(super) fn forget(&mut self, write: &Write) {
        self.by_write.remove(write);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(cas: u64) -> Write {
        let owner = OwnerToken::from_bytes([1; OwnerToken::BYTES]);
        Write { process: Process { pid: 1, started: 1 }, owner, cas }
    }

    #[test]
    fn only_expired_locks_are_swept() {
        let mut ends = Ends::default();
        ends.record(write(0), 5_000, 0);
        for second in 1..1_000 {
            ends.record(write(second), second + 5, second);
        }

        assert!(ends.by_write.len() <= MIN_SWEEP_SIZE);
        assert_eq!(ends.of(&write(0)), Some(5_000));
    }
}
