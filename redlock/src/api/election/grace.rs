//! The time that a leader's work gets after a request to step down.

use std::time::Duration;

/// When either kind of grace has passed, the work's future is cancelled and no new work token is issued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grace {
    /// The user's own limit, which also ends the renewal for existing tokens.
    Chosen(Duration),
    /// The default of `keep_running`. Existing tokens keep the leadership beyond it.
    Default,
}

impl Grace {
    pub(super) fn length(self) -> Duration {
        match self {
            Self::Chosen(length) => length,
            // This allows a last write, and is well within the usual timeout of a shutdown.
            Self::Default => Duration::from_secs(1),
        }
    }
}
