//! Reads the values of options and variables as people type them.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, TypedValueParser};

/// Removes spaces, line breaks and a byte order mark around a value. Never use it on a secret or a
/// name.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_ascii_whitespace() || c == '\u{feff}')
}

pub(crate) fn normalized(value: &OsStr) -> String {
    trim(&value.to_string_lossy()).to_ascii_lowercase()
}

pub(crate) fn boolean(value: &OsStr) -> Option<bool> {
    match normalized(value).as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Lets the parser of a number or keyword accept capitals, and white space around the value.
#[derive(Clone)]
pub(crate) struct Lenient<P>(pub(crate) P);

impl<P: TypedValueParser> TypedValueParser for Lenient<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<P::Value, clap::Error> {
        if let Ok(parsed) = self.0.parse_ref(command, arg, normalized(value).as_ref()) {
            return Ok(parsed);
        }

        // The error must repeat the value as it was typed, so that a password in it is found and
        // hidden.
        self.0.parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}
