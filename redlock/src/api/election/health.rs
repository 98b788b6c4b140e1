//! The health of a candidate, for liveness probes.

use std::time::Duration;

use crate::{Held, Instant, LockState};

/// The health of a candidate, from [`Election::health`](crate::Election::health).
///
/// The value is made for a liveness probe, which restarts the process: [`is_ok`](Health::is_ok) is false only if a
/// restart can help. A standby is healthy. So is a leader that cannot reach its nodes while its validity lasts,
/// because it stops by itself. Do not use it as a readiness probe.
///
/// Let the probe fail several times, about a second apart, before it restarts the process. At the very end of
/// a validity the work may just be ending.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// The candidate does not lead.
    Standby,
    /// The candidate leads.
    Leading {
        /// How much of the validity is left.
        remaining: Duration,
    },
    /// Unhealthy: the leadership was lost, but the work for it has not ended.
    Overdue {
        /// How long ago the validity ended. Zero if the leadership was lost before that.
        since: Duration,
    },
    /// Unhealthy: it leads and little of the validity is left, but no renewal was attempted. Renewal is
    /// stuck.
    RenewalWedged {
        /// How much of the validity is left.
        remaining: Duration,
    },
    /// Unhealthy: the candidate cannot win until somebody changes a password or a setting.
    /// [`Election::why_cannot_win`](crate::Election::why_cannot_win) has the reason.
    CannotWin,
}

impl Health {
    /// Whether the process is healthy, and must not be restarted.
    pub fn is_ok(&self) -> bool {
        matches!(self, Self::Standby | Self::Leading { .. })
    }

    pub(super) fn of(held: &Held, now: Instant) -> Self {
        match held.state() {
            LockState::Released => Self::Standby,
            LockState::Lost(_) => Self::Overdue { since: now.saturating_since(held.valid_until()) },
            LockState::Suspect { until } => Self::Leading { remaining: until.saturating_since(now) },
            LockState::Held => {
                let remaining = held.remaining();
                // Renewal starts when two thirds are left. A failed renewal would have changed the state to
                // suspect.
                let is_wedged = remaining < held.ttl().get() / 4;
                if is_wedged { Self::RenewalWedged { remaining } } else { Self::Leading { remaining } }
            }
        }
    }
}
