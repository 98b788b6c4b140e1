//! Detects a value after an option that takes none. clap would read it as the name of the lock.

use std::ffi::OsString;

use clap::Parser as _;
use clap::error::ErrorKind;

use super::Cli;
use crate::exit::CliError;
use crate::log;
use crate::parse::{boolean, normalized};

/// The switches that have a value in the configuration file.
const SETTINGS: [&str; 2] = ["--trust-aof", "--allow-eviction"];

/// Refuses `--trust-aof true NAME CMD`, which would lock "true" and run NAME. Words such as `1`
/// only get a warning, because they are plausible names of locks.
pub(crate) fn refuse_switch_values(words: &[OsString]) -> Result<(), CliError> {
    // The keeper gets a command line that was checked already.
    if words.get(1).is_some_and(|word| word.to_string_lossy().ends_with("-keeper")) {
        return Ok(());
    }

    for (index, pair) in words.windows(2).enumerate() {
        let switch = pair[0].to_string_lossy();
        if boolean(&pair[1]).is_none() || !is_switch(&words[..index], &switch) {
            continue;
        }

        // If no other word can be the name of the lock, this one is meant as that.
        let no_name_follows =
            words.get(index + 2).is_none_or(|next| next == "--" || next == "-c" || next == "--command");
        if no_name_follows && Cli::try_parse_from(words).is_ok() {
            continue;
        }

        let value = normalized(&pair[1]);
        let message = format!(
            "{switch} takes no value: use it on its own, or leave it out. If \"{value}\" is the lock or the \
             command, write -- before it"
        );
        if value == "true" || value == "false" {
            return Err(CliError::Usage(message));
        } else if SETTINGS.contains(&&*switch) {
            log::warn(message);
        }
    }
    Ok(())
}

/// Whether the word is an option of ours without a value. It could also belong to the command that
/// is run.
fn is_switch(before: &[OsString], word: &str) -> bool {
    let with_value = before.iter().cloned().chain([OsString::from(format!("{word}=true"))]);
    word.starts_with("--")
        && Cli::try_parse_from(with_value).is_err_and(|error| error.kind() == ErrorKind::TooManyValues)
}
