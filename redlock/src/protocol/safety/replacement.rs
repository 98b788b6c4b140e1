//! Detects data loss in stores that have no marker, so that a running client does not acquire a
//! lock that the store has forgotten.
//!
//! Detection relies on what the client saw earlier, so a newly started client cannot notice a loss.
//! The old store may have granted locks right up to the moment the client notices, so the
//! quarantine starts at that moment.

use std::time::Duration;

use super::restart::DEFAULT_MAX_TTL;
use crate::id::{Instant, Ttl};
use crate::protocol::DriftFactor;

/// The period during which a client does not acquire new locks from a replaced store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QuarantineTimer {
    length: Duration,
    ends: Instant,
}

impl QuarantineTimer {
    /// Creates a timer that is not running yet. Its length covers the longest TTL plus clock drift.
    pub(crate) fn new(max_ttl: Ttl, drift: DriftFactor) -> Self {
        Self { length: max_ttl.get().saturating_add(drift.allowance(max_ttl)), ends: Instant::from_nanos(0) }
    }

    /// The timer of a node that was started without a client's settings.
    pub(crate) fn with_defaults(max_ttl: Option<Ttl>) -> Self {
        Self::new(max_ttl.unwrap_or(DEFAULT_MAX_TTL), DriftFactor::DEFAULT)
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.ends = now.saturating_add(self.length);
    }

    /// The remaining quarantine, or `None` if the store may grant locks.
    pub(crate) fn left(&self, now: Instant) -> Option<Duration> {
        (now < self.ends).then(|| self.ends.saturating_since(now))
    }
}

/// Whether a store's id has changed or disappeared, which means that it lost its data. If it had no
/// id earlier, it had never granted a lock, and so had nothing to lose.
pub(crate) fn has_lost_id(earlier: Option<&str>, current: Option<&str>) -> bool {
    earlier.is_some() && earlier != current
}

/// A store's id and its revision, which counts its writes. Both are needed to detect data loss,
/// because an emptied etcd can keep its id while its revision restarts at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position<S> {
    pub(crate) store: S,
    pub(crate) revision: i64,
}

/// The latest position that a store has shown.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeline<S> {
    latest: Option<Position<S>>,
}

impl<S: Copy + PartialEq> Timeline<S> {
    pub(crate) const UNKNOWN: Self = Self { latest: None };

    /// Records a linearizable reply, and returns whether it shows a loss of data.
    ///
    /// Replies can arrive out of order, so the revision is compared with `at_request`, a copy of
    /// this timeline from before the request was sent.
    pub(crate) fn record(&mut self, at_request: Self, reply: Position<S>, has_written: bool) -> bool {
        let found_revision = reply.revision.saturating_sub(i64::from(has_written));
        let has_fallen = at_request.latest.is_some_and(|known| found_revision < known.revision);

        let latest = self.latest.get_or_insert(reply);
        if has_fallen || latest.store != reply.store {
            *latest = reply;
            return true;
        }

        latest.revision = latest.revision.max(reply.revision);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::at;
    use super::*;

    fn position(store: char, revision: i64) -> Position<char> {
        Position { store, revision }
    }

    fn at_revision(revision: i64) -> Timeline<char> {
        let mut timeline = Timeline::UNKNOWN;
        assert!(!timeline.record(timeline, position('a', revision), true));
        timeline
    }

    #[test]
    fn quarantine_outlasts_the_longest_lock_from_the_latest_loss() {
        let mut timer = QuarantineTimer::with_defaults(None);
        assert_eq!(timer.left(at(0)), None);

        timer.begin(at(500));
        timer.begin(at(1_000));
        assert_eq!(timer.left(at(31_301)), Some(Duration::from_millis(1)));
        assert_eq!(timer.left(at(31_302)), None);
    }

    #[test]
    fn only_a_known_id_can_be_lost() {
        assert!(has_lost_id(Some("a"), Some("b")) && has_lost_id(Some("a"), None));
        assert!(!has_lost_id(Some("a"), Some("a")) && !has_lost_id(None, Some("a")));
    }

    #[test]
    fn other_store_or_fallen_revision_is_one_loss() {
        for (reply, has_written, is_loss) in [
            (position('a', 5), false, false),
            (position('a', 6), true, false),
            (position('a', 4), false, true),
            (position('a', 5), true, true),
            (position('b', 9), false, true),
        ] {
            let mut timeline = at_revision(5);
            assert_eq!(timeline.record(timeline, reply, has_written), is_loss, "{reply:?}");
            assert!(!timeline.record(timeline, reply, false), "{reply:?}");
        }
    }

    #[test]
    fn overtaken_reply_is_no_loss_and_lowers_nothing() {
        let at_request = at_revision(5);
        let mut timeline = at_request;

        assert!(!timeline.record(at_request, position('a', 7), true));
        assert!(!timeline.record(at_request, position('a', 6), true));
        assert!(timeline.record(timeline, position('a', 6), false));
    }
}
