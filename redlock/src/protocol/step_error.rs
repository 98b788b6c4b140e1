//! The reasons for which a step is refused, as its caller learns them.

use std::time::Duration;

use super::LostReason;
use crate::id::debug_as_message;

/// Why a [step](crate::Held::step) must not start.
///
/// Only [`Expiring`](StepError::Expiring) can clear, and [`long_step`](crate::Held::long_step)
/// waits for that by itself. A loop that retries [`step`](crate::Held::step) after a pause ends too,
/// because the lock is either renewed or lost. The exception is a step of nearly half the TTL with a
/// [drift factor](crate::LocksBuilder::drift_factor) near its maximum, which no validity covers.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// The step is longer than half of the TTL, so even a healthy lock could not always cover it.
    #[error(
        "a step of {longest:?} needs a TTL of at least twice that, but the TTL is {ttl:?}; use `long_step`"
    )]
    TooLong {
        /// The time that was stated for the step.
        longest: Duration,
        /// The TTL of the lock.
        ttl: Duration,
    },
    /// A store cannot keep the lock for the whole time of a [long step](crate::Held::long_step).
    #[error(
        "the nodes cannot keep a lock for a step of {longest:?}, but for at most {limit:?}; divide the work, \
         or on ZooKeeper raise sessionTimeout and the servers' maxSessionTimeout"
    )]
    Unsupported {
        /// The time that was stated for the step.
        longest: Duration,
        /// The longest step that is possible, given the TTL and any takeover delay.
        limit: Duration,
    },
    /// The lock or leadership is lost.
    #[error("the lock is lost: {0}")]
    Lost(LostReason),
    /// The guard is gone, the leader must step down, or a [shutdown](crate::Locks::shutdown) leaves
    /// too little time.
    #[error("the work was asked to stop")]
    StopRequested,
    /// The lock is held, but has not been renewed in time. It may expire during the step, or only
    /// its [stop margin](crate::Lock::stop_margin) is left.
    #[error("the lock has not been renewed in time, and may expire during the step")]
    Expiring,
}

debug_as_message!(StepError);
