//! Parses durations, for the configuration and the command line.
//!
//! `humantime` has another grammar: it refuses `.5s`, `30S` and `0.333d`, and reads `3 0s` as 30 s.

use std::time::Duration;

use crate::backend::settings::typos;
use crate::id::debug_as_message;

/// The accepted format, for error messages.
pub(super) const EXPECTED: &str = "a duration such as \"3s\" or \"500ms\" (units ns, us, ms, s, m, h, d)";

/// The names of each unit, and its length in nanoseconds.
const UNITS: [(&[&str], u128); 7] = [
    (&["ns"], 1),
    (&["us", "\u{b5}s", "\u{3bc}s"], 1_000), // The micro sign, and the Greek letter mu.
    (&["ms", "msec", "millisecond", "milliseconds"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], 1_000_000_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000_000_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000_000_000),
    (&["d", "day", "days"], 86_400_000_000_000),
];

/// A month to systemd, and a minute to others. A wrong guess could run a monthly job every minute.
const AMBIGUOUS_UNIT: &str = "M";

/// A day has fewer nanoseconds than this many digits, so further decimals have no effect. They
/// would only cause an overflow.
const MAX_DECIMALS: usize = 14;

/// The text is not a valid duration.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}expected {EXPECTED}", .cause.as_ref().map(|cause| format!("{cause}; ")).unwrap_or_default())]
pub struct InvalidDuration {
    cause: Option<String>,
}

debug_as_message!(InvalidDuration);

/// Parses a duration in the format of the configuration: one or more decimal numbers, each with a
/// unit, such as `3s`, `1.5h` or `1m30s`. Fractions of a nanosecond are truncated, as in Go.
///
/// Spaces, capitals and long units are accepted too, as in `30S` or `1 hour 30 min`.
///
/// # Errors
/// [`InvalidDuration`] for any other text, including signs, numbers without a unit, and the
/// ambiguous unit `M`.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    parse(text).ok_or_else(|| InvalidDuration { cause: mistake(typos::trim(text)) })
}

fn mistake(text: &str) -> Option<String> {
    if text.split(|c: char| !c.is_alphabetic()).any(|word| word == AMBIGUOUS_UNIT) {
        return Some("M can mean minutes or months, so write m or d".to_owned());
    }
    typos::quotation_marks(text).or_else(|| typos::look_alike(text))
}

fn parse(text: &str) -> Option<Duration> {
    const SECOND: u128 = 1_000_000_000;

    let mut nanos: u128 = 0;
    let mut rest = typos::trim(text);
    loop {
        let (whole, after) = split_digits(rest);
        let (decimals, after) = after.strip_prefix('.').map_or(("", after), split_digits);
        let (unit, after) = split_unit(typos::trim(after))?;
        nanos = nanos.checked_add(to_nanos(whole, decimals, unit)?)?;

        if after.is_empty() {
            break;
        }
        rest = after;
    }

    let seconds = u64::try_from(nanos / SECOND).ok()?;
    let fraction = u32::try_from(nanos % SECOND).ok()?;
    Some(Duration::new(seconds, fraction))
}

/// Returns the nanoseconds of the unit at the start of a text, and the rest.
fn split_unit(text: &str) -> Option<(u128, &str)> {
    let (word, rest) = text.split_at(text.find(|c: char| !c.is_alphabetic()).unwrap_or(text.len()));
    if word == AMBIGUOUS_UNIT {
        return None;
    }

    let (_, unit) =
        UNITS.iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(word)))?;
    Some((*unit, typos::trim(rest)))
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
}

/// Multiplies `whole.decimals` by `unit`. One of the two parts may be empty. The result is exact,
/// unlike with floating point: 0.1s is 100000000 ns.
fn to_nanos(whole: &str, decimals: &str, unit: u128) -> Option<u128> {
    let decimals = &decimals[..decimals.len().min(MAX_DECIMALS)];
    if whole.is_empty() && decimals.is_empty() {
        return None;
    }

    let scale = 10_u128.pow(u32::try_from(decimals.len()).ok()?);
    let whole_nanos = parse_digits(whole)?.checked_mul(unit)?;
    let decimal_nanos = parse_digits(decimals)?.checked_mul(unit)? / scale;
    whole_nanos.checked_add(decimal_nanos)
}

/// An omitted part of a number, as in `.5s`, counts as zero.
fn parse_digits(digits: &str) -> Option<u128> {
    if digits.is_empty() { Some(0) } else { digits.parse().ok() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn units_of_due_and_decimals_add_up_exactly() {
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
            ("1.5s", 1_500_000_000),
            (".5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("0.1s", 100_000_000),
            ("1m30s", 90_000_000_000),
            ("1d2h3m4s5ms6us7ns", 93_784_005_006_007),
            ("0.333d", 28_771_200_000_000),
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
            "3 0s",
            "3m s",
            "-3s",
            "+3s",
            "3 parsecs",
            "3M",
            "s",
            ".",
            ".s",
            "1.2.3s",
            "1e3s",
            "3s4",
            "٣s",
            "inf",
            "3 months",
            "3w",
            "1,5s",
            "1000000000000000000000000000000000000000000000s",
        ] {
            assert_eq!(parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn overflow_is_refused() {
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
                let (names, unit) = UNITS[part];
                text.push_str(&format!("{}{}", left / unit, names[0]));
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
