//! Decides when redlock pings the watchdog in the place of its command. No I/O and no clock.
//!
//! systemd watches a plain service only between its start and its stop. A standby has reported its
//! start long before, and stays when its command stops, so the front covers these two phases.

use std::time::Duration;

use redlock::Instant;

/// The default of systemd's `TimeoutStartSec` and `TimeoutStopSec`.
pub(super) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(90);

/// The phase of the command, with its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// No command runs.
    Standby,
    /// The command has not reported its readiness yet. The front pings until this time.
    Starting(Instant),
    /// The command must ping itself.
    #[cfg_attr(not(linux_side), allow(dead_code, reason = "only Linux relays notifications"))]
    Running,
    /// The command is ending. The front pings until this time.
    Stopping(Instant),
}

impl Phase {
    /// Records the start of the command. Its first notification may have arrived before.
    pub(super) fn start(&mut self, now: Instant) {
        if *self == Self::Standby {
            *self = Self::Starting(now.saturating_add(DEFAULT_TIMEOUT));
        }
    }

    /// Records that the command is stopping. A known deadline of the stop is never shortened.
    pub(super) fn stop(&mut self, deadline: Instant) {
        *self = match *self {
            Self::Stopping(known) => Self::Stopping(known.max(deadline)),
            _ => Self::Stopping(deadline),
        };
    }

    /// Records a line of the command's notification.
    #[cfg(any(linux_side, test))]
    pub(super) fn notified(&mut self, line: &str, now: Instant) {
        let Some(assignment) = line.split_once('=') else { return };

        match assignment {
            ("READY" | "WATCHDOG", "1") if matches!(self, Self::Standby | Self::Starting(_)) => {
                *self = Self::Running;
            }
            ("STOPPING", "1") if matches!(self, Self::Starting(_) | Self::Running) => {
                self.stop(now.saturating_add(DEFAULT_TIMEOUT));
            }
            ("EXTEND_TIMEOUT_USEC", micros) => {
                // The line may have overtaken the keeper's report of the start.
                self.start(now);

                if let Self::Starting(deadline) | Self::Stopping(deadline) = self {
                    let extension = Duration::from_micros(micros.parse().unwrap_or(0));
                    *deadline = now.saturating_add(extension).max(*deadline);
                }
            }
            _ => {}
        }
    }

    /// Whether the front pings although a command runs.
    pub(super) fn is_covered(self, now: Instant) -> bool {
        matches!(self, Self::Starting(deadline) | Self::Stopping(deadline) if now < deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds for which a command is covered that sends these lines at its start.
    fn covered(lines: &[&str]) -> usize {
        let at = |seconds: u64| Instant::from_nanos(seconds * 1_000_000_000);
        let mut phase = Phase::Standby;
        phase.start(at(0));
        for line in lines {
            phase.notified(line, at(0));
        }
        (0..1_000).filter(|&now| phase.is_covered(at(now))).count()
    }

    #[test]
    fn start_and_stop_are_covered_within_a_limit() {
        assert_eq!(covered(&["STATUS=Loading", "EXTEND_TIMEOUT_USEC=x"]), 90);
        assert_eq!(covered(&["EXTEND_TIMEOUT_USEC=300000000"]), 300);
        assert_eq!(covered(&["READY=1", "STOPPING=1", "WATCHDOG=1"]), 90);
    }

    #[test]
    fn running_service_pings_itself() {
        assert_eq!(
            [covered(&["READY=1", "EXTEND_TIMEOUT_USEC=300000000"]), covered(&["WATCHDOG=1"])],
            [0, 0]
        );
    }
}
