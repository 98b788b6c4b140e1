//! Rounds durations for people.

use std::time::Duration;

/// Keeps three significant digits, and all whole seconds. It rounds down, so no validity is
/// overstated.
pub(crate) fn rounded(duration: Duration) -> Duration {
    let magnitude = duration.as_nanos().checked_ilog10().unwrap_or(0);
    let step = 10_u32.pow(magnitude.saturating_sub(2).min(9));

    Duration::new(duration.as_secs(), duration.subsec_nanos() / step * step)
}

#[test]
fn three_digits_and_whole_seconds_remain() {
    for (nanos, text) in [
        (0, "0ns"),
        (412_345, "412µs"),
        (1_239_999, "1.23ms"),
        (30_302_000_000, "30.3s"),
        (86_401_900_000_000, "86401s"),
    ] {
        assert_eq!(format!("{:?}", rounded(Duration::from_nanos(nanos))), text);
    }

    assert_eq!(rounded(Duration::MAX), Duration::from_secs(u64::MAX));
}
