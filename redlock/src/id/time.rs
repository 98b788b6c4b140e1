//! TTLs and points in time.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use super::debug_as_message;

/// How long a node keeps a lock that is not renewed: [`Ttl::MIN`] to [`Ttl::MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ttl(Duration);

impl Ttl {
    /// The shortest TTL: 10 ms. With a shorter one, the drift allowance and a round trip would
    /// leave no validity.
    pub const MIN: Duration = Duration::from_millis(10);
    /// The longest TTL: 365 days.
    pub const MAX: Duration = Duration::from_secs(365 * 24 * 3600);

    /// Checks and wraps a TTL.
    ///
    /// # Errors
    /// [`InvalidTtl`] outside [`Ttl::MIN`]..=[`Ttl::MAX`]. Zero does not mean "forever".
    pub fn new(ttl: Duration) -> Result<Self, InvalidTtl> {
        if (Self::MIN..=Self::MAX).contains(&ttl) { Ok(Self(ttl)) } else { Err(InvalidTtl { ttl }) }
    }

    /// A constant TTL. A value out of range does not compile.
    pub(crate) const fn from_const(ttl: Duration) -> Self {
        assert!(ttl.as_nanos() >= Self::MIN.as_nanos() && ttl.as_nanos() <= Self::MAX.as_nanos());
        Self(ttl)
    }

    /// The TTL as a duration.
    pub const fn get(self) -> Duration {
        self.0
    }

    /// The TTL in whole milliseconds. It is rounded up, because a node must keep the lock *at
    /// least* this long.
    pub fn as_millis_up(self) -> u64 {
        millis_up(self.0)
    }
}

/// A TTL outside [`Ttl::MIN`]..=[`Ttl::MAX`].
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a TTL of {ttl:?} is out of range; it must be between {:?} and 365 days", Ttl::MIN)]
pub struct InvalidTtl {
    /// The value that was given.
    pub ttl: Duration,
}

debug_as_message!(InvalidTtl);

/// A point in time on this machine's clock that includes suspend time, in nanoseconds since boot.
///
/// The clock is `CLOCK_BOOTTIME` on Linux, the continuous clock on macOS, and the performance
/// counter on Windows. All continue while the machine sleeps. Otherwise a laptop could believe
/// after waking up that it still holds a lock. All arithmetic saturates, so no reply or setting can
/// make a time wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct Instant(u64);

impl Instant {
    /// A time that no clock reaches.
    pub(crate) const NEVER: Self = Self::from_nanos(u64::MAX);

    /// A point this many nanoseconds after the origin of the clock.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the origin of the clock.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Whole microseconds since the origin of the clock.
    pub(crate) const fn as_micros(self) -> u64 {
        self.0 / 1_000
    }

    /// This point plus `duration`, limited to the largest value.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }

    /// This point minus `duration`, limited to the origin of the clock.
    #[must_use]
    pub fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }

    /// The first multiple of `period` after this point. Timers that wait for it fire together.
    pub(crate) fn next_tick(self, period: Duration) -> Self {
        let period = nanos(period).max(1);
        Self((self.0 - self.0 % period).saturating_add(period))
    }

    /// The time from `earlier` until this point. Zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.nanos_since(earlier))
    }

    pub(crate) fn nanos_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    /// As [`Instant::saturating_add`].
    fn add(self, duration: Duration) -> Self {
        self.saturating_add(duration)
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.0))
    }
}

/// Whole milliseconds, rounded up.
pub(crate) fn millis_up(duration: Duration) -> u64 {
    duration
        .as_secs()
        .saturating_mul(1_000)
        .saturating_add(duration.subsec_nanos().div_ceil(1_000_000).into())
}

/// Whole microseconds, limited to the largest value.
pub(crate) fn micros(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000).saturating_add(duration.subsec_micros().into())
}

/// Whole nanoseconds, limited to the largest value.
pub(crate) fn nanos(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000_000).saturating_add(duration.subsec_nanos().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_is_bounded_on_both_sides_and_rounded_up() {
        for bad in [Duration::ZERO, Duration::from_micros(9_999), Duration::MAX] {
            assert_eq!(Ttl::new(bad), Err(InvalidTtl { ttl: bad }));
        }
        assert_eq!(Ttl::new(Duration::from_micros(10_001)).unwrap().as_millis_up(), 11);
    }

    #[test]
    fn arithmetic_on_instants_saturates() {
        let end = Instant::from_nanos(u64::MAX);
        assert_eq!(end.saturating_add(Duration::MAX), end);
        assert_eq!(end + Duration::MAX, end);
        assert_eq!(Instant::from_nanos(5).saturating_sub(Duration::MAX), Instant::from_nanos(0));
        assert_eq!(Instant::from_nanos(5).saturating_since(end), Duration::ZERO);
    }
}
