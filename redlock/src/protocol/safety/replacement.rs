//! Detects data loss in stores that have no marker, so that a client does not acquire a lock that
//! the store has forgotten. Two rules start a quarantine:
//!
//! * **A running client** compares the store with what it saw earlier. The old store may have
//!   granted locks right up to the moment the client notices, so the quarantine starts then.
//! * **Every client** of etcd and ZooKeeper reads the age of an id that the first client has
//!   stored. Any loss happened before the id was created, so the quarantine counts from then. Each
//!   client applies its own length, so clients need not agree on one.

use std::time::Duration;

use super::restart::DEFAULT_MAX_TTL;
use crate::id::{Instant, Ttl};
use crate::protocol::DriftFactor;

/// The age of an id on a store for which an operator has confirmed that nobody holds a lock.
pub(crate) const ADMITTED: Duration = Duration::MAX;

/// The id that a store keeps as long as it keeps its locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct AgedId<'a> {
    pub(crate) id: &'a str,
    /// A lower bound on the time since the id was created, or [`ADMITTED`].
    pub(crate) age: Duration,
}

/// The period during which a client does not acquire new locks from a new or replaced store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct QuarantineTimer {
    length: Duration,
    /// The end of the quarantine for a loss that this client has noticed.
    after_loss: Instant,
    /// The time at which the store's id is old enough.
    after_creation: Instant,
}

impl QuarantineTimer {
    /// Creates a timer that is not running yet. Its length covers the longest TTL plus clock drift.
    pub(crate) fn new(max_ttl: Ttl, drift: DriftFactor) -> Self {
        let length = max_ttl.get().saturating_add(drift.allowance(max_ttl));
        Self { length, after_loss: Instant::from_nanos(0), after_creation: Instant::from_nanos(0) }
    }

    /// The timer of a node that was started without a client's settings.
    pub(crate) fn with_defaults(max_ttl: Option<Ttl>) -> Self {
        Self::new(max_ttl.unwrap_or(DEFAULT_MAX_TTL), DriftFactor::DEFAULT)
    }

    pub(crate) fn length(&self) -> Duration {
        self.length
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.after_loss = now.saturating_add(self.length);
    }

    /// Ends the quarantine, because an operator has confirmed that nobody holds a lock.
    pub(crate) fn end(&mut self) {
        self.after_loss = Instant::from_nanos(0);
        self.after_creation = Instant::from_nanos(0);
    }

    /// Records the id that the store has now. `earlier` is the one that this client read before.
    pub(crate) fn record_id(&mut self, now: Instant, earlier: Option<&str>, found: AgedId<'_>) {
        let old_enough_at = now.saturating_add(self.length.saturating_sub(found.age));
        if earlier != Some(found.id) {
            self.after_creation = old_enough_at;
            return;
        }

        // Only an admission during this quarantine covers the loss that caused it. A store that was
        // admitted all along may be a snapshot, or another store at the same address.
        if found.age == ADMITTED && self.is_id_young(now) {
            return self.end();
        }

        // Each age is a lower bound, so the greatest counts. An election in etcd resets the age.
        self.after_creation = self.after_creation.min(old_enough_at);
    }

    pub(crate) fn is_id_young(&self, now: Instant) -> bool {
        now < self.after_creation
    }

    pub(crate) fn follows_loss(&self, now: Instant) -> bool {
        now < self.after_loss
    }

    /// The remaining quarantine, or `None` if the store may grant locks.
    pub(crate) fn left(&self, now: Instant) -> Option<Duration> {
        let ends = self.after_loss.max(self.after_creation);
        (now < ends).then(|| ends.saturating_since(now))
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
    fn length_is_the_longest_ttl_plus_its_drift() {
        assert_eq!(QuarantineTimer::with_defaults(None).length(), Duration::from_millis(30_302));
    }

    #[test]
    fn loss_is_recent_until_its_quarantine_ends() {
        let mut timer = QuarantineTimer::with_defaults(None);
        timer.begin(at(0));
        assert!(timer.follows_loss(at(30_301)));
        assert!(!timer.follows_loss(at(30_302)));
    }

    fn aged(id: &str, millis: u64) -> AgedId<'_> {
        AgedId { id, age: Duration::from_millis(millis) }
    }

    #[test]
    fn new_client_waits_until_the_id_is_old_enough() {
        for (age, left) in [(0, Some(30_302)), (30_301, Some(1)), (30_302, None)] {
            let mut timer = QuarantineTimer::with_defaults(None);
            timer.record_id(at(1_000), None, aged("a", age));
            assert_eq!(timer.left(at(1_000)), left.map(Duration::from_millis), "{age}");
        }
    }

    #[test]
    fn id_is_young_until_it_is_as_old_as_the_quarantine_is_long() {
        let mut timer = QuarantineTimer::with_defaults(None);
        timer.record_id(at(0), None, aged("a", 0));
        assert!(timer.is_id_young(at(30_301)));
        assert!(!timer.is_id_young(at(30_302)));
    }

    #[test]
    fn only_another_id_prolongs_the_wait() {
        let mut timer = QuarantineTimer::with_defaults(None);
        timer.record_id(at(0), None, aged("a", 0));

        timer.record_id(at(10_000), Some("a"), aged("a", 0));
        assert_eq!(timer.left(at(10_000)), Some(Duration::from_millis(20_302)));
        timer.record_id(at(10_000), Some("a"), aged("a", 20_000));
        assert_eq!(timer.left(at(10_000)), Some(Duration::from_millis(10_302)));
        timer.record_id(at(10_000), Some("a"), aged("b", 0));
        assert_eq!(timer.left(at(10_000)), Some(Duration::from_millis(30_302)));
    }

    #[test]
    fn only_an_admission_during_the_quarantine_ends_it_after_a_loss() {
        let admitted = AgedId { id: "b", age: ADMITTED };
        for (first, later, is_over) in [
            (aged("b", 0), admitted, true),
            (admitted, admitted, false),
            (aged("b", 0), aged("b", 60_000), false),
        ] {
            let mut timer = QuarantineTimer::with_defaults(None);
            timer.begin(at(0));
            timer.record_id(at(0), Some("a"), first);
            timer.record_id(at(1), Some("b"), later);
            assert_eq!(timer.left(at(1)).is_none(), is_over, "{first:?}, then {later:?}");
        }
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
