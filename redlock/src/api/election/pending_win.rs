//! Gives up a win that its campaign does not return.

use crate::Held;

/// The lock of a winner whose work cannot have begun yet. Unless the win is confirmed, dropping
/// this releases the lock even after a loss or in an outage, because there is no work for a
/// takeover delay to protect. Drop it before the guard.
pub(super) struct PendingWin(Option<Held>);

impl PendingWin {
    pub(super) fn new(held: Held) -> Self {
        Self(Some(held))
    }

    /// From here on, the lock ends as any other hold does.
    pub(super) fn confirm(mut self) {
        self.0 = None;
    }
}

impl Drop for PendingWin {
    fn drop(&mut self) {
        let Some(held) = &self.0 else { return };

        for hold in &held.holds {
            hold.abandon();
        }
    }
}
