//! Stands in for `redlock demo` where it is not built in.

use std::ffi::OsString;
use std::process::ExitCode;

use crate::exit::CliError;

/// See the lock in action (not built in; run `cargo demo` in the source)
#[derive(Debug, clap::Args)]
#[command(after_help = "Exit codes: 64 usage, 69 it is not built in")]
pub(crate) struct Args {
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    _words: Vec<OsString>,
}

/// Explains how to build it.
pub(crate) fn run(_: Args) -> ExitCode {
    let advice = "this redlock was built without the demo: install it with `cargo install --path redlock-cli --locked`";
    CliError::Unavailable(advice.to_owned()).report()
}
