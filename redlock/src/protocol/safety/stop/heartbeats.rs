//! Decides whether a leader's work has stalled.

use std::time::Duration;

use crate::id::Instant;

/// The progress of work that sends heartbeats. A stall is final.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Heartbeats {
    /// The work has no heartbeat timeout, or has ended without a stall.
    NotExpected,
    /// The next heartbeat must come before `by`.
    Due { by: Instant, timeout: Duration },
    /// No heartbeat came by this time.
    Stalled(Instant),
    /// A heartbeat arrived after the stall at this time. The work is running again, but the term
    /// still counts as stalled.
    Resumed(Instant),
}

impl Heartbeats {
    /// The state at time `now`. An overdue heartbeat turns into a stall.
    pub(super) fn at(self, now: Instant) -> Self {
        match self {
            Self::Due { by, .. } if now >= by => Self::Stalled(by),
            other => other,
        }
    }

    /// Starts to expect heartbeats. This counts as the first one.
    pub(super) fn expect(self, timeout: Duration, now: Instant) -> Self {
        match self.at(now) {
            Self::NotExpected | Self::Due { .. } => Self::Due { by: now.saturating_add(timeout), timeout },
            stalled => stalled,
        }
    }

    pub(super) fn beat(self, now: Instant) -> Self {
        match self.at(now) {
            Self::Due { timeout, .. } => self.expect(timeout, now),
            Self::Stalled(since) => Self::Resumed(since),
            other => other,
        }
    }

    pub(super) fn end(self, now: Instant) -> Self {
        match self.at(now) {
            Self::Due { .. } => Self::NotExpected,
            other => other,
        }
    }

    /// The time by which the next heartbeat must come.
    pub(crate) fn due(self) -> Option<Instant> {
        let Self::Due { by, .. } = self else { return None };
        Some(by)
    }

    /// The time at which the work stalled, if it has.
    pub(crate) fn stalled_at(self) -> Option<Instant> {
        match self {
            Self::Stalled(since) | Self::Resumed(since) => Some(since),
            Self::NotExpected | Self::Due { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Heartbeats::{Due, NotExpected, Resumed, Stalled};
    use super::*;

    const TIMEOUT: Duration = Duration::from_nanos(10);

    fn due_at_10() -> Heartbeats {
        Due { by: at(10), timeout: TIMEOUT }
    }

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn a_heartbeat_in_time_moves_the_deadline() {
        assert_eq!(NotExpected.expect(TIMEOUT, at(0)), due_at_10());
        assert_eq!(due_at_10().beat(at(9)).due(), Some(at(19)));
        assert_eq!(due_at_10().expect(Duration::MAX, at(9)).due(), Some(at(u64::MAX)));
    }

    #[test]
    fn a_stall_is_final() {
        assert_eq!([at(9), at(10)].map(|now| due_at_10().at(now).stalled_at()), [None, Some(at(10))]);
        assert_eq!(due_at_10().end(at(10)), Stalled(at(10)));
        assert_eq!(due_at_10().expect(TIMEOUT, at(10)), Stalled(at(10)));
        assert_eq!(due_at_10().beat(at(10)).beat(at(11)), Resumed(at(10)));
    }

    #[test]
    fn ended_work_never_stalls() {
        assert_eq!(due_at_10().end(at(9)).beat(at(11)).at(at(99)), NotExpected);
    }
}
