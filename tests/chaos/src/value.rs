//! Parses the values of options as people type them. Paths, commands and lock names are never
//! changed.

use std::ffi::OsStr;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, Command};
use redlock::config::parse_duration;

const MAX_DURATION: Duration = Duration::from_secs(365 * 24 * 3600);

/// Makes a parser ignore case, and the white space and commas around a value.
#[derive(Clone)]
pub(crate) struct Lenient<P>(pub(crate) P);

impl<P: TypedValueParser> TypedValueParser for Lenient<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        self.0.parse_ref(command, arg, normalise(&value.to_string_lossy()).as_ref())
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

pub(crate) fn normalise(text: &str) -> String {
    text.trim_matches(|character: char| character.is_whitespace() || character == ',').to_ascii_lowercase()
}

pub(crate) fn one_of(names: impl Into<PossibleValuesParser>) -> Lenient<PossibleValuesParser> {
    Lenient(names.into())
}

/// Reads a duration as `redlock` does: with the parser of the configuration, and a bare number as
/// seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let text = normalise(text);
    let is_bare_number = text.chars().all(|character| character.is_ascii_digit() || character == '.');
    let unit = if is_bare_number { "s" } else { "" };

    let duration = parse_duration(&format!("{text}{unit}"))
        .map_err(|error| format!("{error}, or a number of seconds"))?;
    if duration > MAX_DURATION {
        return Err("expected at most 365 days".to_owned());
    }
    Ok(duration)
}

/// The items of a list with commas, without white space and empty items.
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_by_redlock() {
        for (text, millis) in [("4", 4_000), (" 0.25\r", 250), (".5s", 500), ("7 milliseconds", 7)] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }

        for text in ["", ".", "-1", "30s1", "4x", "2w", "366d"] {
            assert!(duration(text).unwrap_err().starts_with("expected"), "{text}");
        }
    }
}
