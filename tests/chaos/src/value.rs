//! Parses the values of options as people type them. Paths, commands and lock names are never changed.

use std::ffi::OsStr;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, Command};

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

/// `5M` means five minutes, although humantime alone would read months.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(&normalise(text)).map_err(|error| error.to_string())?;
    (duration <= MAX_DURATION).then_some(duration).ok_or_else(|| "expected at most 365 days".to_owned())
}

/// The items of a list with commas, without white space and empty items.
pub(crate) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}
