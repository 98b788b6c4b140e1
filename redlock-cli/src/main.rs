//! The `redlock` command.
//!
//! [`commands`] has the subcommands. The other modules are their helpers, which import no
//! subcommand and form no circle.

mod atomic_file;
mod commands;
#[cfg(test)]
mod documented;
mod duration;
mod environment;
mod executable;
mod exit;
mod file_thread;
mod health;
mod hints;
mod listing;
mod lock_json;
mod log;
mod mounts;
mod names;
mod output;
mod parse;
mod periods;
mod permanent_key;
mod permits;
mod prompt;
mod readiness;
mod self_deadlock;
mod shutdown;
mod signal_mask;
mod source;
mod start;
mod supervise;
mod table;
mod telemetry;
mod terminal;

use std::process::ExitCode;

use clap::Parser as _;

use commands::Cli;

fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().collect();
    if let Err(error) = commands::refuse_switch_values(&words) {
        return exit::finish(error.report());
    }

    let cli = match Cli::try_parse_from(words) {
        Ok(cli) => cli,
        Err(error) => return exit::finish(exit::print_clap(&error)),
    };

    let code = exit::finish(commands::run(cli));
    log::flush();
    code
}
