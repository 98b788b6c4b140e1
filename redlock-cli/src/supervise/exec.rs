//! The last step before the command: this program sets up what survives `exec`, and becomes the command.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use rustix::process::{Pid, getppid};

use super::foreground;
use crate::exit;
use crate::telemetry::log;

const CANNOT_EXECUTE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// Called by the keeper.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    keeper: i32,
    front_group: i32,
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command_line: Vec<OsString>,
}

/// Becomes the command. Returns only if that fails.
pub(crate) fn exec(args: Args) -> ExitCode {
    let Some((program, arguments)) = args.command_line.split_first() else { return ExitCode::FAILURE };
    let error = match prepare(&args) {
        // `exec` keeps ignored signals ignored, and restores SIGPIPE to what it was when this program started.
        Ok(()) => Command::new(program).args(arguments).exec(),
        Err(error) => error,
    };
    log::start_writer();
    exit::say(format_args!("{}: {error}", program.display()));
    ExitCode::from(if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_EXECUTE })
}

fn prepare(args: &Args) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    if getppid() != Pid::from_raw(args.keeper) {
        return Err(io::Error::other("the process that holds the lock has exited"));
    }
    foreground::pass_outside_pipeline(Pid::from_raw(args.front_group), foreground::own_group());
    foreground::unblock_sigttou()
}
