//! Parses durations, for the configuration and the command line.

use std::time::Duration;

use crate::backend::common::spelling;

/// The accepted format, for error messages.
pub(super) const EXPECTED: &str = "a duration such as \"3s\" or \"500ms\" (units ns, us, ms, s, m, h, d)";

/// The units, with their length in nanoseconds. If one name is the start of another, the longer one comes
/// first.
const UNITS: [(&str, u128); 9] = [
    ("ns", 1),
    ("us", 1_000),
    ("\u{b5}s", 1_000),  // micro sign
    ("\u{3bc}s", 1_000), // Greek small letter mu
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
    ("d", 86_400_000_000_000),
];

/// A day has fewer nanoseconds than this many digits, so further decimals have no effect. They would only
/// cause an overflow.
const MOST_DECIMALS: usize = 14;

/// A text is not a duration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}expected {EXPECTED}", .look_alike.as_ref().map(|cause| format!("{cause}; ")).unwrap_or_default())]
pub struct InvalidDuration {
    look_alike: Option<String>,
}

/// Parses a duration in the format of the configuration: one or more decimal numbers, each with a unit, such
/// as `3s`, `1.5h` or `1m30s`. Fractions of a nanosecond are cut off, as in Go.
///
/// # Errors
/// [`InvalidDuration`] for any other text, including signs, spaces and numbers without a unit.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    parse(text).ok_or_else(|| InvalidDuration { look_alike: spelling::look_alike(text) })
}

fn parse(text: &str) -> Option<Duration> {
    const SECOND: u128 = 1_000_000_000;
    let mut nanos: u128 = 0;
    let mut rest = text;
    loop {
        let (whole, after) = split_digits(rest);
        let (decimals, after) = after.strip_prefix('.').map_or(("", after), split_digits);
        let (unit, after) = UNITS.iter().find_map(|&(name, unit)| Some((unit, after.strip_prefix(name)?)))?;
        nanos = nanos.checked_add(times(whole, decimals, unit)?)?;
        if after.is_empty() {
            return Some(Duration::new((nanos / SECOND).try_into().ok()?, (nanos % SECOND).try_into().ok()?));
        }
        rest = after;
    }
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

/// Multiplies `whole.decimals` by `unit`. One of the two parts may be empty. The result is exact, unlike with
/// floating point: 0.1s is 100000000 ns.
fn times(whole: &str, decimals: &str, unit: u128) -> Option<u128> {
    let decimals = &decimals[..decimals.len().min(MOST_DECIMALS)];
    if whole.is_empty() && decimals.is_empty() {
        return None;
    }
    let value = |digits: &str| if digits.is_empty() { Some(0) } else { digits.parse::<u128>().ok() };
    let scale = 10_u128.pow(u32::try_from(decimals.len()).ok()?);
    value(whole)?.checked_mul(unit)?.checked_add(value(decimals)?.checked_mul(unit)? / scale)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn every_unit_of_due_is_understood() {
        for (text, nanos) in [
            ("7ns", 7),
            ("7us", 7_000),
            ("7µs", 7_000),
            ("7μs", 7_000),
            ("20ms", 20_000_000),
            ("3s", 3_000_000_000),
            ("2m", 120_000_000_000),
            ("1h", 3_600_000_000_000),
            ("1d", 86_400_000_000_000),
            ("0s", 0),
        ] {
            assert_eq!(parse(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
    }

    #[test]
    fn decimals_and_several_units_add_up_exactly() {
        for (text, nanos) in [
            ("1.5s", 1_500_000_000),
            (".5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("0.1s", 100_000_000),
            ("1m30s", 90_000_000_000),
            ("1d2h3m4s5ms6us7ns", 93_784_005_006_007),
            ("0.9ns", 0),
            ("0.0000000019999999999999999999999999999999999999999999999s", 1),
        ] {
            assert_eq!(parse(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
    }

    #[test]
    fn malformed_duration_is_refused() {
        for text in [
            "",
            " ",
            "3",
            "0",
            "3 s",
            " 3s",
            "3s ",
            "-3s",
            "+3s",
            "3 parsecs",
            "3S",
            "s",
            ".",
            ".s",
            "1.2.3s",
            "1e3s",
            "3s4",
            "٣s",
            "inf",
            "3sec",
            "3w",
            "1,5s",
            "1000000000000000000000000000000000000000000000s",
        ] {
            assert_eq!(parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn the_longest_duration_is_the_largest_number_of_nanoseconds_that_fits() {
        assert_eq!(parse("18446744073709551615.999999999s"), Some(Duration::MAX));
        assert_eq!(parse("18446744073709551615.999999999s1ns"), None);
    }

    proptest! {
        #[test]
        fn no_text_makes_it_panic(text in "\\PC*", near in "[0-9.]{0,40}(ns|us|µs|ms|s|m|h|d|x)?[0-9.]{0,5}[smhd]?") {
            parse(&text);
            parse(&near);
        }

        #[test]
        fn mixed_units_survive_a_round_trip(nanos: u64, parts in prop::collection::vec(0..UNITS.len(), 0..4)) {
            let (mut text, mut left) = (String::new(), u128::from(nanos));
            for part in parts {
                let (name, unit) = UNITS[part];
                text.push_str(&format!("{}{name}", left / unit));
                left %= unit;
            }
            text.push_str(&format!("{left}ns"));
            prop_assert_eq!(parse(&text), Some(Duration::from_nanos(nanos)));
        }

        #[test]
        fn decimals_survive_a_round_trip(nanos: u64) {
            let text = format!("{}.{:09}s", nanos / 1_000_000_000, nanos % 1_000_000_000);
            prop_assert_eq!(parse(&text), Some(Duration::from_nanos(nanos)));
        }
    }
}
