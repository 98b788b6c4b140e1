//! The reasons for which work is asked to stop, as its holder learns them.

use std::fmt;

use super::LostReason;

/// Why the holder of a lock must stop working.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StopReason {
    /// [`Election::set_eligible(false)`](crate::Election::set_eligible) was called.
    Ineligible,
    /// [`Election::retire`](crate::Election::retire) was called.
    Retired,
    /// [`Locks::shutdown`](crate::Locks::shutdown) was called. A leader is asked to stop at once,
    /// and other work when the timeout is about to end.
    ShutDown,
    /// Renewals are failing or have stopped, and only the [stop margin](crate::Lock::stop_margin)
    /// of the validity is left.
    AtRisk,
    /// The lock was lost.
    Lost(LostReason),
    /// The guard is gone, or the leader has resigned. The lock is released, or will be when its
    /// last step or [work token](crate::Working) has ended.
    Resigned,
    /// No heartbeat came within
    /// [`Election::heartbeat_timeout`](crate::Election::heartbeat_timeout). The leadership is not
    /// renewed any more.
    Stalled,
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ineligible => f.write_str("the candidate is not eligible any more"),
            Self::Retired => f.write_str("the candidate has retired"),
            Self::ShutDown => f.write_str("its locks are shut down"),
            Self::AtRisk => f.write_str("renewals are failing"),
            Self::Lost(reason) => write!(f, "the lock is lost: {reason}"),
            Self::Resigned => f.write_str("the holder has given up the lock"),
            Self::Stalled => f.write_str("the work has sent no heartbeat in time"),
        }
    }
}
