//! The rules of `once_per`: which record counts, and which one a holder of the lock writes next.
//!
//! A record never changes, and a node keeps the one with the greatest version. So late, repeated and copied
//! writes can neither prolong a period nor undo a reset.

use std::time::Duration;

use crate::id::{FencingToken, PeriodRecord};
use crate::protocol::Quorum;

/// A reset is kept at least this long, to outrank a record that no replying node had.
const RESET_RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// The records of one name on at least a quorum of nodes.
#[derive(Debug)]
pub(crate) struct Reading {
    /// By node, for those that replied.
    replies: Vec<(usize, Option<PeriodRecord>)>,
    /// The median time of the nodes after the replies, in microseconds.
    pub(crate) now: u64,
}

impl Reading {
    /// Returns `None` if the replies are too few to include the latest record.
    pub(crate) fn new(replies: Vec<(usize, Option<PeriodRecord>)>, quorum: Quorum, now: u64) -> Option<Self> {
        (replies.len() >= quorum.size()).then_some(Self { replies, now })
    }

    fn records(&self) -> impl Iterator<Item = &PeriodRecord> {
        self.replies.iter().filter_map(|(_, record)| record.as_ref())
    }

    /// The record that counts: a start, or its cancellation.
    pub(crate) fn latest(&self) -> Option<&PeriodRecord> {
        self.records().max_by_key(|record| record.version)
    }

    /// The record whose period has not ended. One node is enough, because the others may have lost it.
    pub(crate) fn current(&self) -> Option<&PeriodRecord> {
        self.latest().filter(|record| self.now < record.due)
    }

    /// The nodes that replied without this record.
    pub(crate) fn lacking(&self, record: &PeriodRecord) -> Vec<usize> {
        let others = self.replies.iter().filter(|(_, stored)| stored.as_ref() != Some(record));
        others.map(|(node, _)| *node).collect()
    }

    /// The record of a period that starts now.
    pub(crate) fn start(
        &self,
        token: Option<FencingToken>,
        length: Duration,
        holder: String,
    ) -> PeriodRecord {
        // Tokens order the holders, even those whose record no reply has shown. The stored version decides only
        // if the nodes have lost their counters. Each odd version cancels the even one before it.
        let after_latest = self.latest().map_or(0, |latest| latest.version / 2 + 1);
        let version = token.map_or(0, FencingToken::get).max(after_latest).saturating_mul(2);
        let due = self.now.saturating_add(u64::try_from(length.as_micros()).unwrap_or(u64::MAX));
        let expires = self.records().map(|record| record.expires).fold(due, u64::max);
        PeriodRecord { version, started: self.now, due, expires, holder }
    }

    /// The record that ends every earlier period.
    pub(crate) fn reset(&self, token: Option<FencingToken>, holder: String) -> PeriodRecord {
        cancellation(&self.start(token, RESET_RETENTION, holder))
    }
}

/// The record that outranks this start, and no later one.
pub(crate) fn cancellation(start: &PeriodRecord) -> PeriodRecord {
    PeriodRecord { version: start.version | 1, due: 0, ..start.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(seen: Option<&PeriodRecord>, token: u64, now: u64, micros: u64) -> PeriodRecord {
        let reading = Reading::new(vec![(0, seen.cloned())], Quorum::majority(1).unwrap(), now).unwrap();
        reading.start(FencingToken::new(token), Duration::from_micros(micros), String::new())
    }

    #[test]
    fn a_later_holder_with_a_slow_clock_outranks_a_cancellation_that_it_has_not_seen() {
        assert!(start(None, 8, 90, 10).version > cancellation(&start(None, 7, 100, 10)).version);
    }

    #[test]
    fn a_record_outranks_and_outlives_its_predecessor_even_with_a_smaller_token() {
        let old = cancellation(&start(None, 7, 100, 1_000));
        let new = start(Some(&old), 3, 200, 10);
        assert!(new.version > old.version);
        assert_eq!((new.due, new.expires), (210, 1_100));
    }
}
