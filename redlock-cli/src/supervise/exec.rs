//! The last step before the command: this program sets up what survives `exec`, and becomes the
//! command.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use rustix::process::{Pid, Signal, getpid, getppid};

use super::ipc::channel;
use super::system::{self, signals, tty};
use crate::exit::{CANNOT_EXECUTE, NOT_FOUND};
use crate::log;

/// Called by the keeper.
// Outside Linux, a keeper that was waiting during an upgrade starts the new program, so the name of
// this subcommand and its arguments must stay.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    keeper: i32,
    /// Stdin is a socket. The keeper sends the real one when it has set up job control.
    #[arg(long)]
    await_stdin: bool,
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command_line: Vec<OsString>,
}

/// Becomes the command. Returns only if that fails.
pub(crate) fn exec(args: Args) -> ExitCode {
    let Some((program, arguments)) = args.command_line.split_first() else { return ExitCode::FAILURE };
    if let Err(error) = prepare(&args) {
        return fail(
            format!("cannot prepare the process for {}: {error}", program.display()),
            CANNOT_EXECUTE,
        );
    }

    // `exec` keeps ignored signals ignored, and restores SIGPIPE to what it was when this program
    // started.
    let error = Command::new(program).args(arguments).exec();
    let code = if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { CANNOT_EXECUTE };
    fail(format!("{}: {error}", program.display()), code)
}

fn fail(message: String, code: u8) -> ExitCode {
    log::start_writer();
    log::info(message);
    ExitCode::from(code)
}

/// Ties the life of this process to the keeper's, and sets up the signals and the stdin of the
/// command.
fn prepare(args: &Args) -> io::Result<()> {
    system::die_with_parent()?;

    // The keeper may have died before that call, and no signal comes then.
    if getppid() != Pid::from_raw(args.keeper) {
        return Err(io::Error::other("the process that holds the lock has exited"));
    }

    let leads_group = tty::own_group() == Some(getpid());
    if args.await_stdin && leads_group {
        // These signals are the requests for the terminal. A shell has `$(...)` ignore them.
        signals::restore_default(Signal::TTIN)?;
        signals::restore_default(Signal::TTOU)?;
    }
    if args.await_stdin {
        channel::receive_stdin()?;
    }
    system::reopen_null_input();

    Ok(tty::sigttou().thread_unblock()?)
}
