//! Estimates a node's clock from its replies.
//!
//! The deadline of a request must be given in the node's time, because a paused server does not
//! know ours. The sample with the smallest round trip gives the best bounds of the offset
//! (Cristian's algorithm).

use std::time::Duration;

use crate::id::Instant;

/// Clocks drift apart, so a sample becomes less precise with age: by its age divided by this.
const AGE_DIVISOR: u32 = 100;
/// Two samples of one clock may differ by this much more than their round trips explain.
const TOLERANCE_MICROS: u128 = 1_000;

/// A reading of a node's clock from one reply. The node read its clock at some moment between the
/// request and the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockReading {
    /// The lower bound of `node time - our time`, in microseconds.
    pub least: i64,
    /// The upper bound of `node time - our time`, in microseconds.
    pub most: i64,
    /// When the reply was received.
    pub taken: Instant,
}

impl ClockReading {
    /// A reading of `node_micros`, taken between `sent` and `received`.
    pub fn new(node_micros: u64, sent: Instant, received: Instant) -> Self {
        let offset = |at: Instant| signed(node_micros).saturating_sub(signed(at.as_micros()));
        Self { least: offset(received), most: offset(sent), taken: received }
    }

    /// The node's estimated time when ours is `now`, in microseconds.
    pub fn at(&self, now: Instant) -> u64 {
        shift(now, self.middle())
    }

    /// The largest possible error of the estimated offset, in either direction.
    pub(crate) fn error(&self) -> Duration {
        Duration::from_micros(self.most.abs_diff(self.least) / 2)
    }

    /// The estimated offset.
    pub(crate) fn middle(&self) -> i64 {
        self.least.saturating_add(self.most.saturating_sub(self.least) / 2)
    }
}

/// Estimates `node time - our time` in microseconds. Pure code; the time is an argument.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeClock {
    sample: Option<Sample>,
    latest: Option<ClockReading>,
    /// The largest offset that was used for any deadline. A request without a reply is settled only
    /// when the node's time has passed the deadline that the request carried. A later, smaller
    /// offset would give a time that is too early.
    highest: Option<i64>,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    /// The smallest possible offset.
    offset: i64,
    round_trip: Duration,
    taken: Instant,
}

impl Sample {
    /// Whether this sample is more precise than `old`, or shows that `old` no longer holds.
    fn replaces(&self, old: &Self) -> bool {
        let age = self.taken.saturating_since(old.taken);
        let old_uncertainty = old.round_trip.saturating_add(age / AGE_DIVISOR);
        if self.round_trip < old_uncertainty {
            return true;
        }

        // If the round trip does not explain the difference, the node's clock was set.
        let difference = u128::from(old.offset.abs_diff(self.offset));
        difference > self.round_trip.as_micros() + TOLERANCE_MICROS
    }
}

impl NodeClock {
    /// Takes a sample from a reply. `node_micros` is the node's time in microseconds since its
    /// epoch, and `sent` is when the request was sent.
    pub(crate) fn sample(&mut self, node_micros: u64, sent: Instant, received: Instant) {
        if self.latest.is_none_or(|latest| latest.taken <= received) {
            self.latest = Some(ClockReading::new(node_micros, sent, received));
        }

        let new = Sample {
            // The node read its clock before we received the reply, so deadlines may be early by up
            // to the round trip. A request that is refused too early costs an attempt. One that
            // runs too late could cost a lock.
            offset: signed(node_micros).saturating_sub(signed(received.as_micros())),
            round_trip: received.saturating_since(sent),
            taken: received,
        };

        if self.sample.is_none_or(|old| new.replaces(&old)) {
            self.sample = Some(new);
        }
    }

    /// Call this when another server with its own clock replies from now on. Deadlines in the time
    /// of the previous server are kept.
    #[cfg_attr(not(any(test, feature = "redis")), expect(dead_code, reason = "nobody else changes servers"))]
    pub(crate) fn begin_anew(&mut self) {
        self.sample = None;
        self.latest = None;
    }

    /// The node's time when ours is `now`, in microseconds. It may be slightly too early. `None`
    /// before the first sample.
    #[cfg_attr(
        not(any(test, feature = "redis")),
        expect(dead_code, reason = "nobody else has nodes of nodes")
    )]
    pub(crate) fn at(&self, now: Instant) -> Option<u64> {
        self.sample.map(|sample| shift(now, sample.offset))
    }

    /// Converts `at` to the node's time, in microseconds. `None` before the first sample.
    pub(crate) fn deadline(&mut self, at: Instant) -> Option<u64> {
        let offset = self.sample?.offset;
        self.highest = Some(self.highest.map_or(offset, |highest| highest.max(offset)));
        Some(shift(at, offset))
    }

    /// The reading from the latest reply.
    pub(crate) fn latest(&self) -> Option<ClockReading> {
        self.latest
    }

    /// The node's time at which every deadline given for `at` has certainly passed. `None` if there
    /// was none.
    pub(crate) fn settled_after(&self, at: Instant) -> Option<u64> {
        self.highest.map(|offset| shift(at, offset))
    }
}

fn shift(at: Instant, offset: i64) -> u64 {
    u64::try_from(signed(at.as_micros()).saturating_add(offset)).unwrap_or(0)
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(micros: u64) -> Instant {
        Instant::from_nanos(micros * 1_000)
    }

    #[test]
    fn deadline_is_never_late_in_node_time() {
        let mut clock = NodeClock::default();
        assert_eq!(clock.deadline(at(5)), None);
        // The true offset is 1,000,000. The request took 300 us, and the reply 100 us.
        clock.sample(1_000_000 + 1_300, at(1_000), at(1_400));
        assert_eq!(clock.deadline(at(2_000)), Some(1_001_900));
    }

    #[test]
    fn fastest_fresh_sample_wins() {
        let mut clock = NodeClock::default();
        clock.sample(1_000_050, at(0), at(100));
        clock.sample(1_000_400, at(200), at(900));
        assert_eq!(clock.deadline(at(0)), Some(999_950));
        clock.sample(11_000_500, at(10_000_200), at(10_000_900));
        assert_eq!(
            clock.deadline(at(0)),
            Some(999_600),
            "an old sample is replaced by one that is a little slower"
        );
    }

    #[test]
    fn late_read_reply_does_not_make_deadlines_early() {
        let mut clock = NodeClock::default();
        clock.sample(1_000_050, at(0), at(100));
        clock.sample(21_000_100, at(20_000_000), at(23_000_000));
        assert_eq!(clock.deadline(at(0)), Some(999_950));
    }

    #[test]
    fn new_server_resets_the_clock_but_keeps_old_deadlines() {
        let mut clock = NodeClock::default();
        clock.sample(1_000_050, at(0), at(100));
        assert_eq!(clock.deadline(at(0)), Some(999_950));
        clock.begin_anew();
        assert_eq!((clock.deadline(at(0)), clock.at(at(0))), (None, None));
        clock.sample(1_000_000, at(200), at(900));
        assert_eq!(clock.deadline(at(0)), Some(999_100), "a slower sample of its own");
        assert_eq!(clock.settled_after(at(0)), Some(999_950));
    }

    #[test]
    fn a_clock_that_was_set_is_followed_at_once() {
        let mut clock = NodeClock::default();
        clock.sample(1_000_050, at(0), at(100));
        clock.sample(61_000_450, at(200), at(900));
        assert_eq!(clock.deadline(at(0)), Some(60_999_550));
        clock.sample(1_000_650, at(1_000), at(1_100));
        assert_eq!(clock.deadline(at(0)), Some(999_550));
        assert_eq!(
            clock.settled_after(at(0)),
            Some(60_999_550),
            "what was stated under the other clock is not forgotten"
        );
    }

    #[test]
    fn latest_reading_has_the_bounds_of_the_last_reply() {
        let mut clock = NodeClock::default();
        clock.sample(5_000, at(0), at(400));
        clock.sample(1_000, at(200), at(400));
        clock.sample(9_000, at(0), at(100));

        let latest = clock.latest().unwrap();
        assert_eq!(latest, ClockReading { least: 600, most: 800, taken: at(400) });
        assert_eq!(latest.at(at(1_000)), 1_700);

        clock.begin_anew();
        assert_eq!(clock.latest(), None);
    }

    #[test]
    fn deadline_after_a_step_forward_settles_later() {
        let mut clock = NodeClock::default();
        for time in [1_000_000, 2_000_000] {
            clock.sample(time, at(0), at(0));
            assert_eq!(clock.deadline(at(0)), Some(time));
            assert_eq!(clock.settled_after(at(0)), Some(time));
        }
    }
}
