//! Lends the caller's terminal to the command's process group.
//!
//! Only one group can be in the foreground. A command that is the terminal's only user gets it at
//! its start. Otherwise the command gets it on request: the kernel sends SIGTTIN or SIGTTOU when a
//! process needs it.

use std::time::Duration;

use redlock::Instant;
use rustix::process::{Pid, Signal};

use super::callers;
use super::listener::Listener;
use super::pipeline::{self, Paused};
use crate::supervise::system::process::Process;
use crate::supervise::system::tty;

/// The longest time that a request waits for busy processes.
const MAX_SETTLE_TIME: Duration = Duration::from_secs(1);

/// The least time that a caller has the terminal after a key, even if the command asks for it.
const MIN_CALLER_TURN: Duration = Duration::from_millis(250);
/// The time after which that turn ends without a request.
const USUAL_CALLER_TURN: Duration = Duration::from_secs(1);
/// The time after which it ends even if the caller is busy.
const MAX_CALLER_TURN: Duration = Duration::from_secs(3);

/// The reply to a request for the terminal.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reply {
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

pub(crate) struct Loan {
    caller: Option<Pid>,
    command: Pid,
    /// Whether the caller's group may need the terminal while the command runs. It is then lent
    /// only on request.
    pub(crate) is_shared: bool,
    /// Whether the command has got the terminal. The shell of a suspended caller may have taken it
    /// since.
    is_lent: bool,
    /// Since when the caller has the terminal to handle a key.
    caller_turn: Option<Instant>,
    request: Option<Request>,
    readers: Option<Paused>,
}

impl Loan {
    /// Takes the ids of the two process groups. Without the caller's, the terminal never moves.
    pub(crate) fn new(caller: Option<Pid>, command: Pid) -> Self {
        let is_shared = true;
        Self { caller, command, is_shared, is_lent: false, caller_turn: None, request: None, readers: None }
    }

    pub(crate) fn lend_unless_shared(&mut self) {
        if !self.is_shared {
            tty::pass(self.caller, Some(self.command));
        }
        self.is_lent = tty::is_foreground(Some(self.command));
    }

    /// Records that the caller was suspended for using the terminal. Returns whether the command
    /// had it.
    pub(crate) fn end_loan(&mut self) -> bool {
        std::mem::take(&mut self.is_lent)
    }

    /// Gives the caller the terminal for a moment, also if a nested run has it.
    pub(crate) fn begin_caller_turn(&mut self) {
        if tty::pass_within_job(Some(self.command), self.caller) {
            self.is_lent = false;
            self.caller_turn = Some(Instant::now());
        }
    }

    fn advance_caller_turn(&mut self) {
        let Some(since) = self.caller_turn else { return };
        let elapsed = Instant::now().saturating_since(since);

        let length = if self.request.is_some() { MIN_CALLER_TURN } else { USUAL_CALLER_TURN };
        if elapsed >= MAX_CALLER_TURN || (elapsed >= length && !callers::are_busy(&Process::all())) {
            self.caller_turn = None;
            self.lend_unless_shared();
        }
    }

    /// Returns the terminal to the caller if the command has it, and continues the paused readers.
    pub(crate) fn give_back(&mut self) {
        tty::pass(Some(self.command), self.caller);
        self.is_lent = false;
        self.readers = None;
    }

    /// Lets paused readers go on, with the terminal.
    pub(crate) fn resume_readers(&mut self) {
        if self.readers.is_some() {
            self.give_back();
        }
    }

    /// Records that the command's group has got SIGTTIN or SIGTTOU.
    pub(crate) fn request(&mut self, signal: Signal) {
        let deadline = Instant::now().saturating_add(MAX_SETTLE_TIME);
        self.request.get_or_insert(Request { signal, deadline });
    }

    pub(crate) fn has_request(&self) -> bool {
        self.request.is_some()
    }

    /// Forgets a request, and returns whether there was one. The command repeats it when it is
    /// continued.
    pub(crate) fn cancel_request(&mut self) -> bool {
        self.request.take().is_some()
    }

    /// Whether [`poll`](Self::poll) waits for something.
    pub(crate) fn is_pending(&self) -> bool {
        self.request.is_some() || self.readers.is_some() || self.caller_turn.is_some()
    }

    /// Moves the terminal if that is due, and returns the reply to a request.
    pub(crate) fn poll(&mut self, listener: Option<&Listener>) -> Option<Reply> {
        if self.readers.as_ref().is_some_and(Paused::have_input) {
            self.give_back();
        }

        self.advance_caller_turn();
        if self.caller_turn.is_some() {
            return None;
        }

        let request = self.request?;
        let all = Process::all();

        // One request can be reported twice: as the stop of the command, and by the listener. A
        // report that is read after the grant would look like a new request, and could take the
        // terminal from a pager. Check this after listing the processes, because an idle listener
        // has written all its reports.
        let has_unread_report = listener.is_some_and(Listener::has_unread_report);
        let is_ready = self.has_settled(&all) && !has_unread_report;
        if !is_ready && Instant::now() < request.deadline {
            return None;
        }

        self.request = None;
        if !tty::pass_within_job(self.caller, Some(self.command)) {
            return Some(Reply::Refused(request.signal));
        }

        self.is_lent = true;
        if self.readers.is_none() {
            self.readers = Paused::new(&all);
        }
        Some(Reply::Granted)
    }

    /// Whether the command's group and the readers of its output are all idle.
    ///
    /// ssh and sudo catch the signal and then stop themselves, so an early SIGCONT would be lost. A
    /// reader may still be printing the prompt.
    fn has_settled(&self, all: &[Process]) -> bool {
        let is_command_busy = all.iter().any(|process| process.is_busy && process.is_in(self.command));
        !is_command_busy && !pipeline::readers(all).iter().any(|reader| reader.is_busy)
    }
}
