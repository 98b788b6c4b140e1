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
use rustix::termios::isatty;

use super::front_link::FrontLink;
use crate::environment::{FENCING_TOKEN, LOCK_NAME, PASSWORD};
use crate::signal_mask::without_signals;
use crate::supervise::ipc::channel;
use crate::supervise::options::grouping::Grouping;
use crate::supervise::signal_rule::Workload;
use crate::supervise::system::{self, this_program, tty};
use crate::supervise::terminal::listener::Listener;
use crate::supervise::terminal::loan::Loan;
use crate::supervise::terminal::{callers, pipeline};

/// The variable with the slot of a semaphore's permit.
const SLOT: &str = "REDLOCK_SLOT";

/// The id that asks for a new process group.
const NEW_GROUP: i32 = 0;

/// The name of a command's program. Others may see it, but not the arguments, which may be secrets.
pub(crate) fn program_name(command_line: &[OsString]) -> String {
    let Some(program) = command_line.first() else { return String::new() };

    let name = Path::new(program).file_name().unwrap_or(program);
    name.to_string_lossy().into_owned()
}

/// Sets a variable of the command. Without a number it is removed, because it may be that of an outer lock.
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
    pub(super) leaves_services: bool,
    pub(super) max_time: Option<Duration>,
}

/// A command that has just started.
pub(super) struct Started {
    pub(super) command: Pid,
    /// The process group in which it has started. `None` if that lies outside of the PID namespace.
    pub(super) group: Option<Pid>,
    pub(super) terminal: Loan,
    pub(super) listener: Option<Listener>,
}

impl Job {
    /// The command line is the program and its arguments.
    pub(crate) fn new(lock: &LockName, command_line: Vec<OsString>) -> Self {
        // The holder of a permit gets the name of the semaphore, and its slot separately.
        let (name, slot) = match lock.permit() {
            Some((semaphore, slot)) => (semaphore, Some(slot)),
            None => (lock.clone(), None),
        };

        let lock_name = OsStr::from_bytes(name.as_bytes()).to_owned();
        Self { command_line, lock_name, slot, leaves_services: false, max_time: None }
    }

    /// Whether processes that the command leaves behind run on without the lock, which is released at once.
    pub(crate) fn leaving_services(self, leaves_services: bool) -> Self {
        Self { leaves_services, ..self }
    }

    /// Stops the command after this time. Zero is no limit, as for timeout(1).
    pub(crate) fn max_time(self, limit: Option<Duration>) -> Self {
        Self { max_time: limit.filter(|limit| !limit.is_zero()), ..self }
    }

    pub(super) fn start(&self, token: Option<FencingToken>, front: &FrontLink) -> io::Result<Started> {
        match front.grouping() {
            Grouping::Own => self.start_in_own_group(token, front.front_group()),
            Grouping::Caller => self.start_in_caller_group(token, front),
        }
    }

    fn start_in_caller_group(&self, token: Option<FencingToken>, front: &FrontLink) -> io::Result<Started> {
        let group = front.front_group();

        // The new process waits for its stdin, because the keeper passes through the caller's group below.
        let (ours, theirs) = UnixStream::pair()?;
        let command = self.spawn(token, group.map(Pid::as_raw_pid), Some(theirs))?;

        // The kernel takes a parent in the session for a shell, which could continue a suspended job. A service
        // needs that parent for its next term.
        let terminal = Loan::new(None, group.unwrap_or(command), true);
        if front.workload() == Workload::Job {
            without_signals(|| terminal.detach());
        }

        // After a failure the process exits, and its status says so.
        let _ = channel::send_file(&ours, io::stdin());
        Ok(Started { command, group, terminal, listener: None })
    }

    fn start_in_own_group(
        &self,
        token: Option<FencingToken>,
        front_group: Option<Pid>,
    ) -> io::Result<Started> {
        if !tty::has_terminal() && system::KILLS_WITH_PARENT {
            let group = self.spawn(token, Some(NEW_GROUP), None)?;
            return Ok(Started {
                command: group,
                group: Some(group),
                terminal: Loan::new(front_group, group, true),
                listener: None,
            });
        }

        // The new process waits for its stdin, so that the command begins with the listener and the terminal.
        let (ours, theirs) = UnixStream::pair()?;
        let group = self.spawn(token, Some(NEW_GROUP), Some(theirs))?;

        // A command without a stream on the terminal seldom uses it. Its listener starts with its first request.
        let has_stream = isatty(io::stdin()) || isatty(io::stdout()) || isatty(io::stderr());
        let needs_listener = has_stream || !system::KILLS_WITH_PARENT;
        let listener = if needs_listener { Listener::start(group).ok() } else { None };

        // The caller would miss the keys without a listener, or if it cannot be signalled.
        let is_shared =
            listener.is_none() || pipeline::may_need_terminal() || callers::refuse_signals(front_group);
        let mut terminal = Loan::new(front_group, group, is_shared);
        terminal.lend_unless_shared();

        // After a failure the process exits, and its status says so.
        let _ = channel::send_file(&ours, io::stdin());
        Ok(Started { command: group, group: Some(group), terminal, listener })
    }

    /// Starts the process that becomes the command, in this group or else in the keeper's. With a socket, it waits there for its stdin.
    fn spawn(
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
