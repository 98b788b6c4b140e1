//! Lends the caller's terminal to the command's process group.
//!
//! Only one group can be in the foreground. A command that is the terminal's only user gets it at its start. Otherwise
//! the command gets it on request: the kernel sends SIGTTIN or SIGTTOU when a process needs it.

use std::time::Duration;

use redlock::Instant;
use rustix::process::{Pid, Signal, setpgid, setsid};

use super::foreground;
use super::pipeline::{self, Paused};
use super::process::Process;

/// The longest time that a request waits for busy processes.
const MAX_SETTLE_TIME: Duration = Duration::from_secs(1);

/// The reply to a request for the terminal.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reply {
    /// The command's group is in the foreground now, and must be continued.
    Granted,
    /// The caller's job is in the background. The signal is that of the request.
    Refused(Signal),
}

/// A request for the terminal. At the deadline it is served even if processes are still busy.
#[derive(Debug, Clone, Copy)]
struct Request {
    signal: Signal,
    deadline: Instant,
}

pub(super) struct Terminal {
    caller: Option<Pid>,
    command: Pid,
    /// Whether the caller's group may need the terminal while the command runs.
    is_shared: bool,
    request: Option<Request>,
    readers: Option<Paused>,
}

impl Terminal {
    /// Takes the ids of the two process groups.
    pub(super) fn new(caller: Option<Pid>, command: Pid, is_shared: bool) -> Self {
        Self { caller, command, is_shared, request: None, readers: None }
    }

    /// Lends the terminal only on request from now on.
    pub(super) fn set_shared(&mut self) {
        self.is_shared = true;
    }

    pub(super) fn lend_unless_shared(&self) {
        if !self.is_shared {
            foreground::pass(self.caller, Some(self.command));
        }
    }

    /// Returns the terminal to the caller if the command has it, and continues the paused readers.
    pub(super) fn give_back(&mut self) {
        foreground::pass(Some(self.command), self.caller);
        self.readers = None;
    }

    /// Lets paused readers go on, with the terminal.
    pub(super) fn resume_readers(&mut self) {
        if self.readers.is_some() {
            self.give_back();
        }
    }

    /// Records that the command's group has got SIGTTIN or SIGTTOU.
    pub(super) fn request(&mut self, signal: Signal) {
        let deadline = Instant::now().saturating_add(MAX_SETTLE_TIME);
        self.request.get_or_insert(Request { signal, deadline });
    }

    /// Forgets a request, and returns whether there was one. The command repeats it when it is continued.
    pub(super) fn cancel_request(&mut self) -> bool {
        self.request.take().is_some()
    }

    /// Whether [`poll`](Self::poll) waits for something.
    pub(super) fn is_pending(&self) -> bool {
        self.request.is_some() || self.readers.is_some()
    }

    /// Moves the terminal if that is due, and returns the reply to a request.
    pub(super) fn poll(&mut self) -> Option<Reply> {
        if self.readers.as_ref().is_some_and(Paused::have_input) {
            self.give_back();
        }

        let request = self.request?;
        let all = Process::all();
        if !self.has_settled(&all) && Instant::now() < request.deadline {
            return None;
        }

        self.request = None;
        if !foreground::pass_within_job(self.caller, Some(self.command)) {
            return Some(Reply::Refused(request.signal));
        }

        if self.readers.is_none() {
            self.readers = Paused::new(&all);
        }
        Some(Reply::Granted)
    }

    /// Whether the command's group and the readers of its output are all idle.
    ///
    /// ssh and sudo catch the signal and then stop themselves, so an early SIGCONT would be lost. A reader may still be
    /// printing the prompt.
    fn has_settled(&self, all: &[Process]) -> bool {
        let is_command_busy = all.iter().any(|process| process.is_busy && process.is_in(self.command));
        !is_command_busy && !pipeline::readers(all).iter().any(|reader| reader.is_busy)
    }

    /// Moves this process out of the session, and returns whether that worked. The command's group is orphaned then, so the
    /// kernel fails its use of the terminal instead of suspending it.
    pub(super) fn detach(&self) -> bool {
        // The leader of a group cannot start a session.
        let _ = setpgid(None, Some(self.command));
        if setsid().is_ok() {
            return true;
        }

        let _ = setpgid(None, None);
        false
    }
}
