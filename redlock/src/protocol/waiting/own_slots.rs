//! Remembers the slots of a contended semaphore that a client has had.
//!
//! A wrong guess costs an inspection of all slots, and a queue forms meanwhile. Clients that return to their own slots
//! seldom meet. But a queue refuses every ticket, so its waiters would keep it alive. A [spare](super::spare) slot
//! therefore stays spare for a moment, in which the queue can drain.

use std::time::Duration;

use crate::id::Instant;

/// Handoffs keep a permit from other processes just as long.
pub(crate) const SPARE_TIME: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OwnSlot {
    pub(crate) slot: usize,
    /// Until then the client may ask for the slot without a ticket.
    pub(crate) spare_until: Option<Instant>,
}

/// The slots in the order of their latest grants.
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
