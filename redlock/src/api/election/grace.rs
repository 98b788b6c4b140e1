//! The time that a leader's work gets after a request to step down.

use std::time::Duration;

/// The grace period of a leader's work. Once it has passed, the work's future is cancelled and no
/// new work tokens are issued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grace {
    /// A limit that the user has set. It also stops the renewal for existing work tokens.
    Chosen(Duration),
    /// The default of `keep_running`. Existing work tokens keep the leadership even after it has
    /// passed.
    Default,
}

impl Grace {
    pub(super) fn length(self) -> Duration {
        match self {
            Self::Chosen(length) => length,
            // This is enough for one last write, and well within the usual timeout of a shutdown.
            Self::Default => Duration::from_secs(1),
        }
    }
}
