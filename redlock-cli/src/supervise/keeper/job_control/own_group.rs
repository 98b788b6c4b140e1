//! A command that leads its own process group. It borrows the terminal, and its keys are repeated
//! for the caller.

use std::io;

use nix::unistd::{getpid, getsid};
use rustix::process::{Pid, Signal};
use rustix::termios::isatty;

use crate::log;
use crate::supervise::ipc::messages::ToFront;
use crate::supervise::keeper::{front_link::FrontLink, lifecycle::Event, supervisor::Supervisor, tree::Tree};
use crate::supervise::system::{self, process, tty};
use crate::supervise::terminal::loan::{Loan, Reply};
use crate::supervise::terminal::{callers, listener::Listener, pipeline};

pub(crate) struct OwnGroup {
    pub(super) loan: Loan,
    /// Runs until the command itself has ended.
    pub(super) listener: Option<Listener>,
}

impl OwnGroup {
    pub(super) fn new(caller: Option<Pid>, command: Pid) -> Self {
        Self { loan: Loan::new(caller, command), listener: None }
    }

    /// Gives a new command its listener, and the terminal unless others may need that.
    pub(super) fn start(caller: Option<Pid>, tree: &mut Tree) -> Self {
        let mut own = Self::new(caller, tree.command);

        // A command without a stream on the terminal seldom uses it. Its listener starts with its
        // first request.
        let has_stream = isatty(io::stdin()) || isatty(io::stdout()) || isatty(io::stderr());
        if has_stream || !system::KILLS_WITH_PARENT {
            own.set_listener(Listener::start(tree.command).ok(), tree);
        }

        // The caller would miss the keys without a listener, or if it cannot be signalled.
        own.loan.is_shared =
            own.listener.is_none() || pipeline::may_need_terminal() || callers::refuse_signals(caller);
        own.loan.lend_unless_shared();
        own
    }

    pub(super) fn set_listener(&mut self, listener: Option<Listener>, tree: &mut Tree) {
        tree.listener = listener.as_ref().map(|listener| listener.pid);
        self.listener = listener;
    }

    /// Handles a child that was suspended for using the terminal.
    pub(super) fn request_terminal(&mut self, child: Pid, signal: Signal, tree: &mut Tree) {
        if process::group_of(child) != tree.group {
            return;
        }

        // The caller would miss the keys once the command has the terminal.
        if self.listener.is_none() && !tree.has_exited {
            self.set_listener(Listener::start(tree.command).ok(), tree);
        }
        self.loan.request(signal);
    }

    /// Repeats a signal of the terminal for the caller's group.
    pub(super) fn relay(&mut self, signal: Signal, supervisor: &mut Supervisor<'_>) {
        // A paused reader could not react to the signal.
        if signal != Signal::WINCH {
            self.loan.resume_readers();
        }
        if matches!(signal, Signal::INT | Signal::QUIT) {
            self.prepare_caller(signal, &supervisor.tree);
        }
        // The front passes Ctrl-Z on when it suspends itself.
        if signal != Signal::TSTP {
            supervisor.front.send(&ToFront::Relay(signal));
        }
    }

    /// Lets the caller have the terminal before it gets this key, if it may need it.
    fn prepare_caller(&mut self, key: Signal, tree: &Tree) {
        // Such a command, like an interactive shell, would fail to read instead of asking for the
        // terminal.
        if tree.processes().iter().any(|process| process.ignored.contains(Signal::TTIN)) {
            return;
        }

        // watch(1) restores the terminal's modes in its handler.
        if callers::handle(key) {
            self.loan.begin_caller_turn();
        }
    }

    /// Prints the line itself, because the front is suspended. A job in the background would be
    /// suspended under flock(1) too.
    pub(super) fn explain_suspension(&mut self) {
        if self.loan.end_loan() {
            log::warn(
                "the caller was suspended because it needs the terminal, which the command was using; \
                 continue with fg, and use --foreground or REDLOCK_FOREGROUND=true next time",
            );
        }
    }

    pub(super) fn suspend_front(&mut self, signal: Signal, front: &mut FrontLink) {
        self.loan.resume_readers();

        // A caller of another user runs on. With the terminal, it gets the next Ctrl-Z itself.
        if callers::refuse_signals(front.group) {
            self.loan.give_back();
        }
        front.report_stop(signal);
    }

    /// Serves the command's request for the terminal. A job in the background is suspended instead.
    pub(super) fn advance(&mut self, supervisor: &mut Supervisor<'_>) {
        // The listener may report a served request after the group has ended. A refusal would
        // suspend the caller.
        if self.loan.has_request() && has_group_ended(&supervisor.tree) {
            self.loan.cancel_request();
        }

        // A grant would continue the command of a suspended job.
        if supervisor.history.suspension.is_some() {
            let had_request = self.loan.cancel_request();
            if had_request {
                self.suspend_front(Signal::TSTP, supervisor.front);
            }
        }

        match self.loan.poll(self.listener.as_ref()) {
            None => {}
            Some(Reply::Granted) => supervisor.tree.signal_group(Signal::CONT),
            Some(Reply::Refused(signal)) if supervisor.may_be_suspended() => {
                self.suspend_front(signal, supervisor.front)
            }
            Some(Reply::Refused(_)) if !supervisor.front.is_alive => detach(supervisor),
            // The time limit of the stop ends this wait.
            Some(Reply::Refused(_)) => {}
        }
    }
}

fn has_group_ended(tree: &Tree) -> bool {
    tree.has_exited && !tree.processes().iter().any(|process| tree.is_member(process))
}

/// Distinguishes an editor that reads Ctrl-Z itself from a pause by a third party. Nobody would
/// continue the caller after a pause.
pub(super) fn has_suspended_itself(signal: Signal, is_group: bool, supervisor: &Supervisor<'_>) -> bool {
    // SIGSTOP to one process may be either. A shell would report it for its own child, and a script
    // would not.
    let is_reported = signal == Signal::TSTP || is_group || supervisor.front.is_a_job();
    is_reported && tty::is_foreground(supervisor.tree.group)
}

/// Continues a command that would wait for the terminal for ever, because no shell can bring it to
/// the foreground.
pub(super) fn detach(supervisor: &mut Supervisor<'_>) {
    // The listener may report a request again that has already detached the keeper.
    let is_detached = getsid(None) == Ok(getpid());
    if is_detached || tty::leave_session(supervisor.tree.command) {
        supervisor.tree.signal_group(Signal::CONT);
    } else {
        let warning = "the command is waiting for a terminal that it cannot get; stopping it";
        supervisor.handle(Event::Failure(warning.to_owned()));
    }
}
