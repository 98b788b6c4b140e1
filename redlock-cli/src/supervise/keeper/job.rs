//! The command that runs under a lock, and how it is started.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use redlock::{FencingToken, LockName};
use rustix::process::Pid;

use crate::environment::{FENCING_TOKEN, LOCK_NAME, PASSWORD};
use crate::supervise::system::this_program;

/// The variable with the slot of a semaphore's permit.
const SLOT: &str = "REDLOCK_SLOT";

/// The name of a command's program. Others may see it, but not the arguments, which may be secrets.
pub(crate) fn program_name(command_line: &[OsString]) -> String {
    let Some(program) = command_line.first() else { return String::new() };

    let name = Path::new(program).file_name().unwrap_or(program);
    name.to_string_lossy().into_owned()
}

/// Sets a variable of the command. Without a number it is removed, because it may be that of an
/// outer lock.
fn set_or_remove(program: &mut Command, variable: &str, number: Option<u64>) {
    match number {
        Some(number) => program.env(variable, number.to_string()),
        None => program.env_remove(variable),
    };
}

/// A command with its lock's name.
#[derive(Debug, Clone)]
pub(crate) struct Job {
    command_line: Vec<OsString>,
    lock_name: OsString,
    /// If the lock is a permit of a semaphore.
    slot: Option<u32>,
    /// Whether processes that the command leaves behind run on without the lock, which is released
    /// at once.
    pub(crate) leaves_services: bool,
    /// Whether the command has an end to reach. A leader's has none, so a stop does not cut it short.
    pub(crate) must_finish: bool,
    /// The time after which the command is stopped.
    pub(crate) max_time: Option<Duration>,
    /// The value of `renewLimit`. It is only used in a message.
    pub(crate) renew_limit: Option<Duration>,
}

impl Job {
    /// The command line is the program and its arguments.
    pub(crate) fn new(lock: &LockName, command_line: Vec<OsString>) -> Self {
        // The holder of a permit gets the name of the semaphore, and its slot separately.
        let (semaphore, slot) = lock.permit().unzip();
        let name = semaphore.as_ref().unwrap_or(lock);

        let lock_name = OsStr::from_bytes(name.as_bytes()).to_owned();
        Self {
            command_line,
            lock_name,
            slot,
            leaves_services: false,
            must_finish: false,
            max_time: None,
            renew_limit: None,
        }
    }

    /// Starts the process that becomes the command, in this group or else in the keeper's. With a
    /// socket, it waits there for its stdin.
    pub(super) fn spawn(
        &self,
        token: Option<FencingToken>,
        group: Option<i32>,
        socket: Option<UnixStream>,
    ) -> io::Result<Pid> {
        let mut program = this_program()?;
        program.arg("exec-command");
        if let Some(socket) = socket {
            program.arg("--await-stdin").stdin(OwnedFd::from(socket));
        }

        program
            .arg(std::process::id().to_string())
            .arg("--")
            .args(&self.command_line)
            .env(LOCK_NAME, &self.lock_name)
            .env_remove(PASSWORD);
        if let Some(group) = group {
            program.process_group(group);
        }
        set_or_remove(&mut program, FENCING_TOKEN, token.map(FencingToken::get));
        set_or_remove(&mut program, SLOT, self.slot.map(u64::from));

        Ok(Pid::from_child(&program.spawn()?))
    }
}
