//! The clock that counts suspend time, and the wall clock.

use std::time::{Duration, SystemTime};

use crate::id::{Instant, micros};

#[cfg(unix)]
pub(super) fn now() -> Instant {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    const CLOCK: ClockId = ClockId::Boottime;
    /// On macOS the monotonic clock continues while the machine sleeps.
    #[cfg(target_os = "macos")]
    const CLOCK: ClockId = ClockId::Monotonic;

    // The kernel counts this time in 63 bits of nanoseconds, so it is neither negative nor too large.
    let time = clock_gettime(CLOCK);
    Instant::from_nanos(time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
}

/// Reads the performance counter. It is monotonic, independent of the wall clock, and counts
/// standby, hibernation and connected standby (Microsoft, "Acquiring high-resolution time stamps").
/// `std::time::Instant` reads it too, but does not promise to count sleep.
#[cfg(windows)]
#[allow(unsafe_code, reason = "windows-sys has no safe functions")]
pub(super) fn now() -> Instant {
    use windows_sys::Win32::System::Performance::{QueryPerformanceCounter, QueryPerformanceFrequency};

    let mut ticks = 0;
    let mut per_second = 0;

    // SAFETY: Each call writes one `i64` through a pointer to a local variable. Neither fails since
    // Windows XP.
    unsafe {
        QueryPerformanceFrequency(&raw mut per_second);
        QueryPerformanceCounter(&raw mut ticks);
    }
    from_ticks(ticks, per_second)
}

/// Converts a counter's reading. An impossible reading is the end of time, at which no lock is
/// valid.
#[cfg(any(windows, test))]
fn from_ticks(ticks: i64, per_second: i64) -> Instant {
    let nanos = (i128::from(ticks) * 1_000_000_000).checked_div(per_second.into());
    Instant::from_nanos(nanos.and_then(|nanos| u64::try_from(nanos).ok()).unwrap_or(u64::MAX))
}

/// Microseconds since 1970 on the wall clock. 0 for earlier times.
pub(super) fn wall_micros() -> u64 {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
    micros(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_convert_without_overflow() {
        const YEAR: i64 = 365 * 86_400;
        assert_eq!(from_ticks(5, 3_125_000).as_nanos(), 1_600);
        for per_second in [10_000_000, 3_579_545, 3_000_000_000] {
            let expected = Duration::from_secs(YEAR.unsigned_abs()).as_nanos();
            assert_eq!(u128::from(from_ticks(YEAR * per_second, per_second).as_nanos()), expected);
        }
    }

    #[test]
    fn impossible_reading_ends_every_validity() {
        for (ticks, per_second) in [(1, 0), (-1, 1), (1, -1), (i64::MAX, 1)] {
            assert_eq!(from_ticks(ticks, per_second).as_nanos(), u64::MAX);
        }
    }

    #[test]
    fn clock_runs_at_the_real_rate() {
        let outer = std::time::Instant::now();
        let start = now();
        let inner = std::time::Instant::now();
        std::thread::sleep(Duration::from_millis(20));
        let least = inner.elapsed();
        let measured = now().saturating_since(start);
        let most = outer.elapsed();
        assert!(least.mul_f64(0.99) <= measured && measured <= most.mul_f64(1.01), "{measured:?}");
    }
}
