//! Estimates a server's clock, and computes the expiry times of items on that clock. An item's
//! absolute expiry time is called its *end*.
//!
//! memcached reads `CLOCK_MONOTONIC` and the wall clock once at startup, and then counts whole
//! seconds, so its clock cannot be set while the process runs. A timer on its main thread updates
//! the time once a second. Between ticks, and from a SIGCONT until the next tick, the clock is
//! *stale*: it may be behind, but is never ahead. This leads to three rules:
//!
//! * The reported time minus the time at which we received it never exceeds the true offset between
//!   the clocks. The largest such value from one process is therefore the best estimate, and stale
//!   readings never lower it.
//! * The first reading must not be stale, because there is no other to correct it. So it is taken
//!   on a second connection, which is opened after the first one has received its reply. The main
//!   thread accepts one connection per iteration of its event loop, and runs due timers at the end
//!   of that iteration. The timer has therefore run before the second connection is accepted. This
//!   reading's round trip is limited to [`MAX_FIRST_ROUND_TRIP`], so it is at most a second and a
//!   half behind the ticks.
//! * An item must live until `now + ttl` on the true clock. Its end is rounded up, and two seconds
//!   are added to cover the error of the reading. Later readings, taken every few seconds, can only
//!   move the estimate forward.
//!
//! A late tick can make the clock skip a second. That uses up the margin, so the drift allowance
//! must then cover the round trip.
//!
//! As a result, an unreleased lock stays up to three seconds longer than its TTL. A server's clock
//! can also fall behind, through drift or while its machine is suspended, which adds up to
//! [`MAX_LAG`] seconds. If it falls further behind, the client starts over with a new first
//! reading.

use std::fmt;
use std::time::Duration;

use crate::id::{Instant, micros};
use crate::node::ClockReading;

const MICROS_PER_SECOND: i64 = 1_000_000;
/// The safety margin that is added to every expiry time, in seconds.
const MARGIN_SECONDS: u64 = 2;
/// The estimate is discarded if a reading is more than this many seconds behind it.
const MAX_LAG: u64 = 4;
/// The longest acceptable round trip for the first reading of a process's clock.
pub(super) const MAX_FIRST_ROUND_TRIP: Duration = Duration::from_millis(500);
/// The latest expiry time that memcached can parse, since it uses a signed 32-bit number. Items
/// that should never expire get this value.
pub(super) const MAX_END: u64 = i32::MAX as u64;
/// memcached interprets an expiry up to this value as seconds from now, rather than as an absolute
/// time.
pub(super) const MAX_RELATIVE_END: u64 = 30 * 86_400;

/// A server process, as its `stats` describe it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Process {
    pub(super) pid: u64,
    /// The server's time at startup, computed from its uptime. It is constant for one process.
    pub(super) started: u64,
}

impl fmt::Display for Process {
    /// Formats the process as it appears in markers.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.pid, self.started)
    }
}

/// An estimate of the clock of one process.
#[derive(Debug, Default)]
pub(super) struct ServerClock {
    process: Option<Process>,
    /// A lower bound on `server's time - our time`, in microseconds.
    offset: i64,
    /// How far the true offset may exceed `offset`, in microseconds.
    width: i64,
    /// The latest time that the server has reported, in seconds.
    shown: u64,
    taken: Instant,
}

impl ServerClock {
    /// Whether this process is known. If not, a first reading is needed.
    pub(super) fn knows(&self, process: Process) -> bool {
        self.process == Some(process)
    }

    /// Whether the reported time `shown` is so far behind this estimate that a new first reading is
    /// needed.
    pub(super) fn is_ahead_of(&self, shown: u64, sent: Instant) -> bool {
        self.at(sent) / 1_000_000 > shown.saturating_add(MAX_LAG)
    }

    /// Starts a new estimate from the first reading of a process. The reading must not be stale.
    pub(super) fn begin(&mut self, process: Process, shown: u64, sent: Instant, received: Instant) {
        *self = Self { process: Some(process), offset: i64::MIN, ..Self::default() };
        self.read(shown, sent, received);
    }

    /// Refines the estimate with another reading from the same process.
    pub(super) fn read(&mut self, shown: u64, sent: Instant, received: Instant) {
        // A stale reading gives too small an offset, so the largest one is the best.
        let offset = seconds_to_micros(shown).saturating_sub(instant_micros(received));
        if offset > self.offset {
            let round_trip = instant_micros(received).saturating_sub(instant_micros(sent));
            self.offset = offset;
            self.width = MICROS_PER_SECOND.saturating_add(round_trip);
        }

        self.shown = self.shown.max(shown);
        self.taken = self.taken.max(received);
    }

    /// A lower bound on the server's time at `now`, in microseconds.
    pub(super) fn at(&self, now: Instant) -> u64 {
        u64::try_from(instant_micros(now).saturating_add(self.offset)).unwrap_or(0)
    }

    /// A lower bound on the time that the server would report now, in seconds.
    pub(super) fn min_seconds(&self) -> u64 {
        self.shown
    }

    /// An upper bound on the time that the server would report at `now`, in seconds.
    pub(super) fn max_seconds(&self, now: Instant) -> u64 {
        (self.at(now) / 1_000_000).saturating_add(MARGIN_SECONDS)
    }

    /// The expiry time, in the server's seconds, for an item that must live for at least `lasts`.
    pub(super) fn end(&self, now: Instant, lasts: Duration) -> u64 {
        let lasts = micros(lasts);
        self.at(now).saturating_add(lasts).div_ceil(1_000_000).saturating_add(MARGIN_SECONDS)
    }

    /// The current estimate; `None` before the first reading.
    pub(super) fn reading(&self) -> Option<ClockReading> {
        self.process?;

        Some(ClockReading {
            least: self.offset,
            most: self.offset.saturating_add(self.width),
            taken: self.taken,
        })
    }
}

/// The range in which a stored item's expiry time lies, in the server's seconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct EndBounds {
    earliest: u64,
    pub(super) latest: u64,
}

impl EndBounds {
    /// Computes the range for an item that had `left` seconds to live when the server's time was
    /// between `least` and `most`.
    ///
    /// If this client `remembered` the expiry that it wrote, that is used as the exact value,
    /// unless the reading shows that the item lasts longer.
    pub(super) fn new(left: u64, least: u64, most: u64, remembered: Option<u64>) -> Self {
        let earliest = least.saturating_add(left);
        match remembered {
            Some(end) if end >= earliest => Self { earliest: end, latest: end },
            _ => Self { earliest, latest: most.saturating_add(left).min(MAX_END) },
        }
    }

    /// The expiry to store so that the item lasts until `wanted`, without shortening it. Returns
    /// `None` if it already lasts that long.
    pub(super) fn prolonged(self, wanted: u64) -> Option<u64> {
        if self.earliest >= wanted {
            return None;
        }

        Some(wanted.max(self.latest))
    }
}

fn instant_micros(at: Instant) -> i64 {
    i64::try_from(at.as_micros()).unwrap_or(i64::MAX)
}

fn seconds_to_micros(seconds: u64) -> i64 {
    i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(MICROS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PROCESS: Process = Process { pid: 1, started: 1_700_000_000 };

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    #[test]
    fn a_stale_reading_changes_nothing() {
        let mut clock = ServerClock::default();
        assert_eq!(clock.reading(), None);
        clock.begin(PROCESS, 1_700_000_100, at(1_000), at(1_010));
        let end = clock.end(at(61_000), Duration::from_secs(3));
        // The server was paused for a minute, and has not updated its time yet.
        clock.read(1_700_000_100, at(61_000), at(61_010));
        assert_eq!(clock.end(at(61_000), Duration::from_secs(3)), end);
        assert!(clock.knows(PROCESS) && !clock.knows(Process { pid: 2, ..PROCESS }));
    }

    #[test]
    fn extension_never_shortens_and_barely_overshoots() {
        let prolonged = |left| EndBounds::new(left, 100, 102, None).prolonged(120);

        assert_eq!(prolonged(10), Some(120));
        assert_eq!(prolonged(20), None);
        assert_eq!(prolonged(19), Some(121));
        assert_eq!(prolonged(u64::MAX), None);
    }

    #[test]
    fn remembered_end_avoids_the_overshoot() {
        let prolonged = |end| EndBounds::new(19, 100, 102, Some(end)).prolonged(120);

        assert_eq!(prolonged(119), Some(120));
        assert_eq!(prolonged(120), None);
        assert_eq!(prolonged(118), Some(121), "the item contradicts this end");
    }

    proptest! {
        /// An item lives for at least its TTL and not much longer, whatever the tick phase and the
        /// round trips.
        #[test]
        fn an_item_lives_for_its_ttl_at_least(
            difference in 1_600_000_000_000_u64..1_700_000_000_000,
            readings in proptest::collection::vec((0_u64..10_000, 0_u64..400, 0_u64..100), 1..6),
            stale in 0_u64..60_000,
            lasts in 10_u64..100_000,
            later in 0_u64..5_000,
        ) {
            let mut clock = ServerClock::default();
            let mut now = 1_000;

            for (index, (pause, trip, tick)) in readings.into_iter().enumerate() {
                now += pause;
                let read = now + trip / 2;
                // A tick comes up to 100 ms late; later readings may be stale.
                let behind = tick + if index > 0 { stale } else { 0 };
                let shown = (read + difference - behind) / 1_000;
                match index {
                    0 => clock.begin(PROCESS, shown, at(now), at(now + trip)),
                    _ => clock.read(shown, at(now), at(now + trip)),
                }
                now += trip;
            }

            now += later;
            let end = clock.end(at(now), Duration::from_millis(lasts));

            // The item expires when the server's clock reaches `end`, and that clock is never ahead
            // of the true time.
            prop_assert!(end * 1_000 >= now + difference + lasts);
            prop_assert!(end * 1_000 <= now + difference + lasts + 3_000);
            prop_assert!(clock.at(at(now)) / 1_000 <= now + difference);
            prop_assert!((now + difference) / 1_000 <= clock.max_seconds(at(now)));
        }
    }

    #[test]
    fn reading_spans_a_second_and_its_round_trip() {
        let mut clock = ServerClock::default();
        clock.begin(PROCESS, 100, at(900), at(1_000));
        clock.read(99, at(800), at(900));

        assert_eq!(
            clock.reading(),
            Some(ClockReading { least: 99_000_000, most: 100_100_000, taken: at(1_000) })
        );
        assert_eq!(clock.min_seconds(), 100);
    }

    #[test]
    fn new_process_inherits_no_time() {
        let mut clock = ServerClock::default();
        clock.begin(PROCESS, 100, at(0), at(0));
        clock.begin(Process { pid: 2, ..PROCESS }, 50, at(0), at(0));

        assert_eq!(clock.min_seconds(), 50);
    }
}
