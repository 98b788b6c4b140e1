//! Remembers which slots of a contended semaphore this client has held before.
//!
//! Asking for a taken slot costs an inspection of all slots, during which a queue forms. Clients
//! rarely collide if each returns to its previous slot. However, once a queue exists, every new
//! ticket has to join it, so it would never empty. A client may therefore briefly reuse a
//! [spare](super::spare) slot without a ticket, which lets the queue drain.

use std::time::Duration;

use crate::id::Instant;

/// How long a spare slot may be reused without a ticket. It matches the time limit for handoffs.
pub(crate) const SPARE_TIME: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OwnSlot {
    pub(crate) slot: usize,
    /// Until then the client may ask for the slot without a ticket.
    pub(crate) spare_until: Option<Instant>,
}

/// The slots that this client has held, with the most recently granted one last.
#[derive(Debug, Default)]
pub(crate) struct OwnSlots(Vec<OwnSlot>);

impl OwnSlots {
    pub(crate) fn record(&mut self, granted: OwnSlot) {
        self.0.retain(|own| own.slot != granted.slot);
        self.0.push(granted);
    }

    /// Takes out the latest usable slot, so that concurrent callers get different ones.
    pub(crate) fn take(&mut self, usable: &[usize]) -> Option<OwnSlot> {
        let index = self.0.iter().rposition(|own| usable.contains(&own.slot))?;
        Some(self.0.remove(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_usable_slot_is_taken_once() {
        let mut slots = OwnSlots::default();
        for slot in [1, 2, 1, 3] {
            slots.record(OwnSlot { slot, spare_until: None });
        }

        let taken: Vec<_> = std::iter::from_fn(|| slots.take(&[0, 1, 2])).map(|own| own.slot).collect();
        assert_eq!(taken, [1, 2]);
    }
}
