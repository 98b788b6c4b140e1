//! Reads durations from the command line, and converts them for output.

use std::time::Duration;

use redlock::config::parse_duration;

use crate::parse;

/// Parses numbers with units, as the configuration file has them. A bare number is seconds.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    let text = parse::trim(text);
    let unit = if text.chars().all(|c| c.is_ascii_digit() || c == '.') { "s" } else { "" };
    parse_duration(&format!("{text}{unit}")).map_err(|error| format!("{error}, or a number of seconds"))
}

/// Rounded up, so that a wait of this many seconds is long enough.
pub(crate) fn whole_seconds(duration: Duration) -> u64 {
    duration.as_secs() + u64::from(duration.subsec_nanos() > 0)
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Such as `4.2 s` or `3 min 5 s`.
pub(crate) fn readable(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..60 => format!("{:.1} s", time.as_millis() as f64 / 1_000.0),
        60..3_600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3_600..86_400 => format!("{} h {} min", seconds / 3_600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3_600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_number_is_seconds() {
        for (text, millis) in [
            ("30", 30_000),
            ("0", 0),
            ("0.25", 250),
            (".5", 500),
            ("99999999999", 99_999_999_999_000),
            ("1m30s", 90_000),
            ("500ms", 500),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn seconds_are_rounded_up() {
        assert_eq!(
            [0, 1, 1_000, 11_200].map(|left| whole_seconds(Duration::from_millis(left))),
            [0, 1, 1, 12]
        );
    }

    #[test]
    fn malformed_durations_are_refused() {
        for text in ["", ".", "1.2.3", "-1", "1x", "1 0", "nan", "30s1", "99999999999999999999d"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
