//! Remembers the exact expiry times of the locks that this client has stored.
//!
//! memcached reports an item's remaining seconds without its own current time, so a read reveals
//! the expiry only to within a few seconds. A renewal must not shorten a lock, so it would have to
//! assume the latest possible expiry. Frequent renewals would then push the expiry further and
//! further out. Remembering the expiry avoids that without an extra request.

use std::collections::HashMap;

use super::clock::Process;
use crate::id::OwnerToken;

/// The table is not pruned of expired locks while it has fewer entries than this.
const MIN_SWEEP_SIZE: usize = 64;

/// One write of a lock. Each write gives the item a new CAS value.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Write {
    pub(super) process: Process,
    pub(super) owner: OwnerToken,
    pub(super) cas: u64,
}

/// The expiry time that each write stored, in the server's seconds.
#[derive(Default)]
pub(super) struct Ends {
    by_write: HashMap<Write, u64>,
    /// The size at which expired locks are next removed. It is twice the size after the last
    /// removal, so the amortised cost per write is constant.
    sweep_size: usize,
}

impl Ends {
    /// Records a write and its expiry. `shown` is a time that the server's clock has already
    /// reached.
    pub(super) fn record(&mut self, write: Write, end: u64, shown: u64) {
        if self.by_write.len() >= self.sweep_size {
            self.by_write.retain(|earlier, end| earlier.process == write.process && *end > shown);
            self.sweep_size = MIN_SWEEP_SIZE.max(2 * self.by_write.len());
        }

        self.by_write.insert(write, end);
    }

    /// The expiry that a write stored. `None` if another client made the write, or if its reply was
    /// lost.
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
