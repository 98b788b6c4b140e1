//! The parent of one copy of a program. The keeper adopts orphans, so the whole tree stays below
//! it.
//!
//! The keeper's stdin is a pipe from the tool. It kills the tree when that closes, even if the tool
//! was killed. The keeper of a container removes that instead.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, getpid, wait};

use super::container::{Container, DockerRun};
use super::tree;

/// The exit code of a shell for a command that it cannot find.
const NOT_STARTED: u8 = 127;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time that `docker run` gets to finish creating a container that must be removed.
const CREATE_TIMEOUT: Duration = Duration::from_secs(15);

/// Runs the command until all of its processes have exited. Returns the exit code of the first.
pub(crate) fn run(command: &[OsString]) -> io::Result<u8> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(getpid()))?;
    let Some(first) = spawn(command).as_ref().map(Pid::from_child) else { return Ok(NOT_STARTED) };

    thread::Builder::new().spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        loop {
            tree::kill(getpid());
            thread::sleep(POLL_INTERVAL);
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

/// Runs `docker run` until it exits, and removes its container. Returns the exit code.
pub(crate) fn run_container(command: &[OsString], name: String) -> io::Result<u8> {
    let run = DockerRun::parse(command).map_err(io::Error::other)?.ok_or(io::ErrorKind::InvalidInput)?;
    let container = Container::new(&run, name);

    let (open, stdin) = mpsc::channel::<()>();
    thread::Builder::new().spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        drop(open);
    })?;

    let Some(mut docker) = spawn(command) else { return Ok(NOT_STARTED) };
    let mut closed_at = None;
    let status = loop {
        if let Some(status) = docker.try_wait()? {
            break status;
        }

        if stdin.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
            // The container may not exist yet. Killing `docker run` would not stop the engine from
            // creating it.
            let _ = container.remove();
            if closed_at.get_or_insert_with(Instant::now).elapsed() > CREATE_TIMEOUT {
                docker.kill()?;
            }
            thread::sleep(POLL_INTERVAL);
        }
    };

    if let Err(error) = container.remove() {
        // The tool, which reads stderr, may be gone.
        let _ = writeln!(io::stderr(), "{error}");
    }
    Ok(exit_code(status))
}

/// Starts a command, or prints why it cannot.
fn spawn(command: &[OsString]) -> Option<Child> {
    let (program, arguments) = command.split_first()?;
    let child = Command::new(program).args(arguments).stdin(Stdio::null()).process_group(0).spawn();
    child.inspect_err(|error| eprintln!("cannot start {}: {error}", program.display())).ok()
}

/// The exit code as a shell reports it.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
