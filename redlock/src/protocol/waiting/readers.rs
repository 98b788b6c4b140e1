//! Decides how many readers of one process ask the nodes for a name at a time.

use std::time::Duration;

use super::backoff::{doubled, full_jitter, pause_for_load};
use crate::id::Instant;

/// The longest pause of a process that finds the name full, unless the poll interval is longer.
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// The latest evidence about the room for readers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Room {
    /// All readers that fit may ask at once.
    Open,
    /// A writer or an outage keeps readers out. One waits on the nodes.
    Closed,
    /// Other processes have the remaining entries.
    Full {
        /// The number of entries that this process expects to get. One reader asks for more after a pause.
        share: usize,
        probe_at: Instant,
        /// The probes in a row that were refused.
        refusals: u32,
    },
}

/// The readers of one name in this process.
#[derive(Debug)]
pub(crate) struct ReaderWindow {
    /// The most readers of a name.
    capacity: usize,
    held: usize,
    room: Room,
}

impl ReaderWindow {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, held: 0, room: Room::Open }
    }

    /// The number of waiting readers that may ask.
    pub(crate) fn width(&self) -> usize {
        let wanted = match self.room {
            Room::Open => self.capacity,
            Room::Closed => 1,
            Room::Full { share, .. } => share.saturating_sub(self.held).max(1),
        };
        wanted.min(self.capacity.saturating_sub(self.held))
    }

    /// The time before which no reader asks, unless one of this process leaves.
    pub(crate) fn paused_until(&self) -> Option<Instant> {
        match self.room {
            Room::Full { share, probe_at, .. } if self.held >= share => Some(probe_at),
            _ => None,
        }
    }

    pub(crate) fn on_grant(&mut self) {
        self.held += 1;
        self.room = match self.room {
            // A probe has found room. The number of readers that ask doubles with each round trip.
            Room::Full { share, refusals, .. } if self.held > share || refusals == 0 => {
                match self.held.max(share + 1) + 1 {
                    share if share >= self.capacity => Room::Open,
                    share => Room::Full { share, probe_at: Instant::default(), refusals: 0 },
                }
            }
            full @ Room::Full { .. } => full,
            Room::Open | Room::Closed => Room::Open,
        };
    }

    /// A reader was released or lost.
    pub(crate) fn on_end(&mut self) {
        self.held = self.held.saturating_sub(1);
    }

    /// A round has failed for another cause than a full name.
    pub(crate) fn on_failure(&mut self) {
        self.room = Room::Closed;
    }

    /// A round that took `round` has found the name full.
    pub(crate) fn on_full(&mut self, interval: Duration, round: Duration, now: Instant, random: u64) {
        let (probe_at, refusals) = match self.room {
            Room::Full { probe_at, refusals, .. } => (probe_at, refusals),
            Room::Open | Room::Closed => (now, 0),
        };
        // Rounds that were sent together count once.
        self.room = if now < probe_at {
            Room::Full { share: self.held, probe_at, refusals }
        } else {
            let refusals = refusals.saturating_add(1);
            let half = doubled(interval, refusals).min(interval.max(MAX_PAUSE)) / 2;
            let pause = half.saturating_add(full_jitter(half, random)).max(pause_for_load(round, random));
            Room::Full { share: self.held, probe_at: now.saturating_add(pause), refusals }
        };
    }
}
