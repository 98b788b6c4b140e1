//! Formats the difference between two clocks.

use std::time::Duration;

/// A difference between clocks in microseconds, formatted for people.
pub(crate) struct Shift(pub(crate) i64);

impl Shift {
    pub(crate) fn relative_to(&self, reference: &str) -> String {
        let of = if self.0 < 0 { "" } else { " of" };
        format!("{self}{of} {reference}")
    }
}

impl std::fmt::Display for Shift {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let duration = Duration::from_micros(self.0.unsigned_abs());
        write!(f, "{duration:.1?} {}", if self.0 < 0 { "behind" } else { "ahead" })
    }
}

#[test]
fn shift_names_its_direction() {
    assert_eq!(Shift(60_000_000).relative_to("the others"), "60.0s ahead of the others");
    assert_eq!(Shift(-1_500_000).relative_to("the others"), "1.5s behind the others");
}
