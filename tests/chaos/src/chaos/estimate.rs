//! The expected length of a complete run, which is corrected as the program's pace becomes known.

use std::cell::Cell;
use std::time::Duration;

/// The length that the user was last told.
pub(super) struct Estimate(Cell<Duration>);

impl Estimate {
    pub(super) const fn new(length: Duration) -> Self {
        Self(Cell::new(length))
    }

    pub(super) fn is_exceeded(&self, elapsed: Duration) -> bool {
        elapsed > self.0.get() * 11 / 10
    }

    /// Returns the length to announce, unless the last one is within a fifth of it.
    pub(super) fn correct(&self, length: Duration) -> Option<Duration> {
        let rounded = Duration::from_secs(length.as_secs().next_multiple_of(10));
        if rounded.abs_diff(self.0.get()) <= self.0.get() / 5 {
            return None;
        }

        self.0.set(rounded);
        Some(rounded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_corrections_are_announced() {
        let estimate = Estimate::new(Duration::from_secs(160));
        let announced = [175, 493, 520, 300].map(|seconds| estimate.correct(Duration::from_secs(seconds)));

        assert_eq!(announced, [None, Some(Duration::from_secs(500)), None, Some(Duration::from_secs(300))]);
    }
}
