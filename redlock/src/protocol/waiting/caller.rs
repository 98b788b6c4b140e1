//! The kinds of callers. The [parent module](super) lists how each one waits.

use std::num::NonZeroU32;

/// The number of attempts that a call may make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attempts {
    Single,
    /// The first attempt, plus up to `retries` more.
    Limited {
        retries: NonZeroU32,
    },
    Unlimited,
}

impl Attempts {
    /// Converts a retry limit. `None` means unlimited.
    pub(crate) fn with_retries(max_retries: Option<u32>) -> Self {
        let Some(retries) = max_retries else { return Self::Unlimited };

        match NonZeroU32::new(retries) {
            Some(retries) => Self::Limited { retries },
            None => Self::Single,
        }
    }

    pub(crate) fn has_limit(self) -> bool {
        self != Self::Unlimited
    }

    /// The number of attempts that may follow the `current` one, which counts from 1. `None`
    /// without a limit.
    pub(crate) fn left_after(self, current: u32) -> Option<u32> {
        let retries_made = current.saturating_sub(1);
        match self {
            Self::Single => Some(0),
            Self::Limited { retries } => Some(retries.get().saturating_sub(retries_made)),
            Self::Unlimited => None,
        }
    }
}

/// The way in which a call waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallerKind {
    /// Waits for a lock or a permit, behind the earlier writers of its client.
    Writer,
    /// Waits for a shared lock, concurrently with the other readers of its client.
    Reader,
    /// Has a priority, so it needs its own entry in the wait queue, even while its client holds the
    /// lock.
    Prioritized,
    /// Has a retry limit. It does not wait in line behind local callers, because it would make no
    /// attempts there, and so might never reach its limit.
    Retrier,
    /// Makes a single attempt.
    Try,
}

impl CallerKind {
    pub(crate) fn of(attempts: Attempts, is_shared: bool, priority: u64) -> Self {
        match attempts {
            Attempts::Single => Self::Try,
            Attempts::Limited { .. } => Self::Retrier,
            Attempts::Unlimited if is_shared => Self::Reader,
            Attempts::Unlimited if priority > 0 => Self::Prioritized,
            Attempts::Unlimited => Self::Writer,
        }
    }
}
