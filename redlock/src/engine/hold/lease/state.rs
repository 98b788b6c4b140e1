//! The state of a lock, as its holder sees it.

use crate::engine::hold::error::ExtendError;
use crate::id::Instant;
use crate::protocol::LostReason;

/// The state of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockState {
    /// Held, and the last renewal succeeded.
    Held,
    /// Held, but renewals are failing; it is lost at `until` unless one succeeds.
    Suspect {
        /// The end of the validity.
        until: Instant,
    },
    /// Not held any more.
    Lost(LostReason),
    /// Released by its guard, or [left to expire](crate::LockGuard::let_expire).
    Released,
}

impl LockState {
    /// Fails unless the lock is held.
    pub(crate) fn held(self) -> Result<(), ExtendError> {
        match self {
            Self::Lost(reason) => Err(ExtendError::Lost(reason)),
            Self::Released => Err(ExtendError::Released),
            Self::Held | Self::Suspect { .. } => Ok(()),
        }
    }

    /// Combines the states of two leases that must both be held, by returning the worse one.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Lost(reason), _) | (_, Self::Lost(reason)) => Self::Lost(reason),
            (Self::Released, _) | (_, Self::Released) => Self::Released,
            (Self::Suspect { until: one }, Self::Suspect { until: other }) => {
                Self::Suspect { until: one.min(other) }
            }
            (state, Self::Held) | (Self::Held, state) => state,
        }
    }
}
