//! The parent of one copy of a program. The keeper adopts orphans, so the whole tree stays below it.
//!
//! The keeper's stdin is a pipe from the tool. It kills the tree when that closes, even if the tool was killed.

use std::ffi::OsString;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;
use std::{io, thread};

use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, getpid, wait};

use super::tree;

/// The exit code of a shell for a command that it cannot find.
const NOT_STARTED: u8 = 127;

/// Runs the command until all of its processes have exited. Returns the exit code of the first.
pub(crate) fn run(command: &[OsString]) -> io::Result<u8> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(getpid()))?;
    let (program, arguments) = command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let first = match Command::new(program).args(arguments).stdin(Stdio::null()).process_group(0).spawn() {
        Ok(child) => Pid::from_child(&child),
        Err(error) => {
            eprintln!("cannot start {}: {error}", program.display());
            return Ok(NOT_STARTED);
        }
    };
    thread::Builder::new().spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        loop {
            tree::kill(getpid());
            thread::sleep(Duration::from_millis(20));
        }
    })?;
    let mut code = NOT_STARTED;
    loop {
        match wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == first => {
                code = exit_code(ExitStatus::from_raw(status.as_raw()))
            }
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::CHILD) => return Ok(code),
            Err(error) => return Err(error.into()),
        }
    }
}

/// The exit code as a shell reports it.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
