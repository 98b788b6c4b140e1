//! Divides the timeout of a shutdown, so that as much work as possible finishes, and no step is in
//! flight at the end.
//!
//! ```text
//! shutdown                  halfway                                 deadline
//! ----+------------------------+---------------------------+------------+--->
//!     |   work is left alone   | a step must end in time   |   margin   |
//! ```
//!
//! Stated times are worst cases, so refusing steps from the start would interrupt work that needs
//! only a moment. A step that begins before the halfway point ends in time unless it really takes
//! more than half of the timeout.

use std::ops::Range;
use std::time::Duration;

use crate::id::Instant;

/// The part of the timeout that a leader's clean-up must leave for the release.
const RELEASE_TIME: Duration = Duration::from_secs(1);

/// The time that a shutdown gives to running work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Drain {
    halfway: Instant,
    pub(crate) deadline: Instant,
}

impl Drain {
    pub(crate) fn new(now: Instant, timeout: Duration) -> Self {
        Self { halfway: now.saturating_add(timeout / 2), deadline: now.saturating_add(timeout) }
    }

    /// Of two shutdowns, the one that returns first stops the renewals. Neither gives back time that
    /// the other has taken.
    pub(crate) fn and(self, other: Option<Self>) -> Self {
        let other = other.unwrap_or(self);
        Self { halfway: self.halfway.min(other.halfway), deadline: self.deadline.min(other.deadline) }
    }

    /// The time from which it is too late to begin something that takes this long.
    pub(super) fn too_late_for(self, time: Duration) -> Instant {
        self.deadline.saturating_sub(time).max(self.halfway)
    }

    /// The end of a leader's clean-up.
    pub(super) fn clean_up_end(self) -> Instant {
        self.too_late_for(RELEASE_TIME)
    }
}

/// The effect of a shutdown on the work of one hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Draining {
    drain: Option<Drain>,
    /// Set if only a running step was allowed to take this lock, to the time from then until its
    /// first step.
    unused: Option<Range<Instant>>,
}

impl Draining {
    pub(super) const NOT_YET: Self = Self { drain: None, unused: None };

    pub(super) fn begin(&mut self, drain: Drain) {
        self.drain = Some(drain.and(self.drain));
    }

    pub(super) fn record_outer_step(&mut self, now: Instant) {
        self.unused = Some(now..Instant::NEVER);
    }

    pub(super) fn record_own_step(&mut self, now: Instant) {
        if let Some(unused) = &mut self.unused {
            unused.end = unused.end.min(now);
        }
    }

    pub(crate) fn drain(&self) -> Option<Drain> {
        self.drain
    }

    pub(crate) fn is_for_outer_step(&self) -> bool {
        self.unused.is_some()
    }

    /// If the lock was taken during the shutdown, the time from then until its first step.
    pub(crate) fn unused(&self) -> Option<Range<Instant>> {
        self.unused.clone()
    }

    /// The time from which a step is refused. One that is part of a running step only has to begin
    /// before the deadline, because a refusal would leave that step half done.
    pub(crate) fn refuses_from(&self, longest: Duration, is_nested: bool) -> Instant {
        let Some(drain) = self.drain else { return Instant::NEVER };

        if is_nested { drain.deadline } else { drain.too_late_for(longest) }
    }

    pub(super) fn too_late_for(&self, time: Duration) -> Instant {
        self.drain.map_or(Instant::NEVER, |drain| drain.too_late_for(time))
    }
}
