//! Reads the values of options and variables as people type them.

use std::ffi::{OsStr, OsString};

use clap::Parser as _;
use clap::builder::{PossibleValue, TypedValueParser};
use clap::error::ErrorKind;

use crate::Cli;
use crate::exit::{self, CliError};

/// The switches that have a value in the configuration file.
const SETTINGS: [&str; 3] = ["--trust-aof", "--cluster", "--allow-eviction"];

/// Removes spaces, line breaks and a byte order mark around a value. Never use it on a secret or a name.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_ascii_whitespace() || c == '\u{feff}')
}

fn normalized(value: &OsStr) -> String {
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
        // The error must repeat the value as it was typed, so that a password in it is found and hidden.
        let parse = |value: &OsStr| self.0.parse_ref(command, arg, value);
        parse(normalized(value).as_ref()).or_else(|_| parse(value))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// Refuses `--trust-aof true NAME CMD`, which would lock "true" and run NAME. Words such as `1` only get a warning,
/// because they are plausible names of locks.
pub(crate) fn refuse_switch_values(words: &[OsString]) -> Result<(), CliError> {
    // The keeper gets a command line that was checked already.
    if words.get(1).is_some_and(|word| word.to_string_lossy().ends_with("-keeper")) {
        return Ok(());
    }
    for (index, pair) in words.windows(2).enumerate() {
        let (switch, value) = (pair[0].to_string_lossy(), normalized(&pair[1]));
        if boolean(&pair[1]).is_none() || !is_switch(&words[..index], &switch) {
            continue;
        }
        let no_name_follows =
            words.get(index + 2).is_none_or(|next| next == "--" || next == "-c" || next == "--command");
        if no_name_follows && Cli::try_parse_from(words).is_ok() {
            continue;
        }
        let message = format!(
            "{switch} takes no value: give it alone, or leave it out. If \"{value}\" is the lock or the command, write -- before it"
        );
        if value == "true" || value == "false" {
            return Err(CliError::Usage(message));
        } else if SETTINGS.contains(&&*switch) {
            exit::warn(message);
        }
    }
    Ok(())
}

/// Whether the word is an option of ours without a value. It could also belong to the command that is run.
fn is_switch(before: &[OsString], word: &str) -> bool {
    let with_value = before.iter().cloned().chain([OsString::from(format!("{word}=true"))]);
    word.starts_with("--")
        && Cli::try_parse_from(with_value).is_err_and(|error| error.kind() == ErrorKind::TooManyValues)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn every_option_accepts_capitals_and_white_space() {
        let (mut commands, mut checked) = (vec![Cli::command()], 0);
        while let Some(command) = commands.pop() {
            commands.extend(command.get_subcommands().filter(|inner| !inner.is_hide_set()).cloned());
            for arg in
                command.get_arguments().filter(|arg| arg.get_action().takes_values() && !arg.is_hide_set())
            {
                let alone = clap::Command::new("x")
                    .arg(clap::Arg::new("value").value_parser(arg.get_value_parser().clone()));
                let accepts = |value: &str| alone.clone().try_get_matches_from(["x", value]).is_ok();
                let plain: Vec<_> = ["2", "30s", "json", "error", "bash", "hup"]
                    .into_iter()
                    .filter(|value| accepts(value))
                    .collect();
                assert!(!plain.is_empty(), "no sample for {}", arg.get_id());
                for value in plain {
                    assert!(accepts(&format!(" {} \r\n", value.to_uppercase())), "{}: {value}", arg.get_id());
                }
                checked += 1;
            }
        }
        assert!(checked > 50, "{checked}");
    }
}
