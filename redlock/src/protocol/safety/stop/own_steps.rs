//! The steps that the work of a hold takes on its own lock.

use crate::id::Instant;
use crate::protections::Protections;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OwnSteps {
    /// The stated ends of the live ones, in ascending order.
    ends: Vec<Instant>,
    /// The stated ends of the long steps among them.
    long_ends: Vec<Instant>,
    /// The stated ends of those that were taken for the work of a later lock, during a shutdown.
    follow_up_ends: Vec<Instant>,
    /// The time at which the latest one ended, or became overdue.
    last_ended: Instant,
}

impl OwnSteps {
    pub(super) const NONE: Self = Self {
        ends: Vec::new(),
        long_ends: Vec::new(),
        follow_up_ends: Vec::new(),
        last_ended: Instant::from_nanos(0),
    };

    pub(crate) fn begin(&mut self, stated_end: Instant) {
        let index = self.ends.partition_point(|&end| end <= stated_end);
        self.ends.insert(index, stated_end);
    }

    /// Records that an admitted step is a long one.
    pub(crate) fn mark_long(&mut self, stated_end: Instant) {
        self.long_ends.push(stated_end);
    }

    /// Records that an admitted step is a follow-up of a later lock.
    pub(crate) fn mark_follow_up(&mut self, stated_end: Instant) {
        self.follow_up_ends.push(stated_end);
    }

    pub(super) fn end(&mut self, stated_end: Instant, ended: Instant) {
        for marked in [&mut self.long_ends, &mut self.follow_up_ends] {
            if let Some(index) = marked.iter().position(|&end| end == stated_end) {
                marked.swap_remove(index);
            }
        }
        let Ok(index) = self.ends.binary_search(&stated_end) else { return };
        self.ends.remove(index);

        self.last_ended = self.last_ended.max(ended.min(stated_end));
    }

    /// The latest stated end of the live steps.
    pub(super) fn latest_end(&self) -> Option<Instant> {
        self.ends.last().copied()
    }

    pub(super) fn latest_end_without_follow_ups(&self) -> Option<Instant> {
        self.ends.iter().copied().rfind(|end| !self.follow_up_ends.contains(end))
    }

    /// The latest stated end of the live long steps.
    pub(crate) fn latest_long_end(&self) -> Option<Instant> {
        self.long_ends.iter().copied().max()
    }

    /// The time at which the last admitted step has ended, or becomes overdue.
    pub(super) fn defer_until(&self, protections: &Protections) -> Instant {
        if !protections.step_finishes() {
            return Instant::from_nanos(0);
        }

        self.latest_end().unwrap_or_default().max(self.last_ended)
    }

    /// Whether a live step that is not a long one outlasts the validity. That happens only if the
    /// validity was shortened after the step had begun.
    pub(super) fn has_ordinary_beyond(&self, valid_until: Instant) -> bool {
        let count_beyond = |ends: &[Instant]| ends.iter().filter(|&&end| end > valid_until).count();

        count_beyond(&self.ends) > count_beyond(&self.long_ends)
    }
}
