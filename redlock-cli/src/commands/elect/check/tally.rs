//! Counts the failed checks in a row. No I/O.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tally {
    /// No check has succeeded, and none has counted.
    Starting,
    /// The number of failures since the start period or the last success.
    Started(u32),
}

impl Tally {
    /// Counts a check. `is_early` says whether it began within the start period.
    pub(super) fn after(self, has_passed: bool, is_early: bool) -> Self {
        if has_passed {
            return Self::Started(0);
        }
        if self == Self::Starting && is_early {
            // The command may still be starting.
            return Self::Starting;
        }

        Self::Started(self.failures().saturating_add(1))
    }

    pub(super) fn failures(self) -> u32 {
        match self {
            Self::Starting => 0,
            Self::Started(failures) => failures,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The failures after these checks, of which the first three are early.
    fn failures(checks: &str) -> u32 {
        let count = |tally: Tally, (index, check)| tally.after(check == '+', index < 3);
        checks.chars().enumerate().fold(Tally::Starting, count).failures()
    }

    #[test]
    fn only_failures_in_a_row_count() {
        assert_eq!(["+++--", "+++--+", "+++--+-"].map(failures), [2, 0, 1]);
    }

    #[test]
    fn the_start_period_ends_with_its_time_or_a_success() {
        assert_eq!(["---", "----", "+--"].map(failures), [0, 1, 2]);
    }
}
