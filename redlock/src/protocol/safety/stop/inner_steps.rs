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

    /// The time until which they defer a cancellation. The keys of the outer hold do not cover a
    /// step that outlasts its validity, so such a step gets no more time than a clean-up.
    pub(super) fn defer_until(&self, validity: Validity) -> Instant {
        let limit = validity.until.saturating_sub(validity.stop_margin / 4);
        let within_validity = |end: Instant| if end < validity.until { end } else { limit };

        self.ends.iter().copied().map(within_validity).fold(within_validity(self.last_ended), Instant::max)
    }
}
