//! The steps that the work of a hold takes on other locks.

use super::Validity;
use crate::id::Instant;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InnerSteps {
    /// The stated ends of the live ones.
    ends: Vec<Instant>,
    /// The time at which the latest one ended, or became overdue.
    last_ended: Instant,
}

impl InnerSteps {
    pub(super) const NONE: Self = Self { ends: Vec::new(), last_ended: Instant::from_nanos(0) };

    pub(crate) fn begin(&mut self, stated_end: Instant) {
        self.ends.push(stated_end);
    }

    pub(super) fn end(&mut self, stated_end: Instant, ended: Instant) {
        let Some(index) = self.ends.iter().position(|&end| end == stated_end) else { return };
        self.ends.swap_remove(index);
        self.last_ended = self.last_ended.max(ended.min(stated_end));
    }

    /// The time until which they defer the end of a grace. That never reaches into the stop margin,
    /// because the work keeps sending requests, also outside of these steps.
    pub(super) fn defer_until(&self, validity: Validity) -> Instant {
        let latest_end = self.ends.iter().copied().fold(self.last_ended, Instant::max);
        latest_end.min(validity.margin_begins())
    }
}
