//! Shows from the reports of a hold that its work was running.
//!
//! Waits for a CPU are measured for all processes of a client, so they may not have hindered the
//! work at all.

use std::time::Duration;

use crate::history::nanos;

/// Closer reports are not stored, which bounds the memory.
const RESOLUTION: Duration = Duration::from_millis(100);
/// Fewer reports show nothing, however far apart they are: the machine may have stood still between
/// them.
const MIN_REPORTS: u64 = 6;

/// The times of the lines `valid` and `alive` of one hold.
#[derive(Debug, Clone)]
pub(super) struct Heartbeats(Vec<u64>);

impl Heartbeats {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(super) fn record(&mut self, at: u64) {
        if self.0.last().is_none_or(|&last| at.saturating_sub(last) >= nanos(RESOLUTION)) {
            self.0.push(at);
        }
    }

    /// The last report after which the work went on reporting for `duration`.
    pub(super) fn last_followed_by(&self, duration: Duration) -> Option<u64> {
        let max_gap = nanos(duration).div_ceil(MIN_REPORTS);
        let mut reported = 0;

        for pair in self.0.windows(2).rev() {
            reported += (pair[1] - pair[0]).min(max_gap);
            if reported >= nanos(duration) {
                return Some(pair[0]);
            }
        }

        None
    }
}
