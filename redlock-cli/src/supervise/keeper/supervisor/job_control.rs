//! Makes the command's process group act as a part of the caller's job: keys, suspension, and requests for the terminal.

use std::time::Duration;

use redlock::Instant;
use rustix::process::{Pid, Signal, kill_process};

use super::{EndReason, Supervisor};
use crate::log;
use crate::supervise::ipc::messages::{Received, Target, ToFront, ToKeeper};
use crate::supervise::keeper::lease::Lease;
use crate::supervise::keeper::stop::Cause;
use crate::supervise::signal_rule;
use crate::supervise::system::{process, tty};
use crate::supervise::terminal::callers;
use crate::supervise::terminal::listener::Listener;
use crate::supervise::terminal::loan::Reply;

/// A front that dies so soon after a key was killed by its caller. Python's `subprocess.run` does that after 0.25 s.
const CALLER_REACTION_TIME: Duration = Duration::from_secs(2);

impl<L: Lease> Supervisor<'_, L> {
    pub(super) fn handle_message(&mut self, message: ToKeeper) {
        match message {
            ToKeeper::Signal(received) => self.forward(received),
            ToKeeper::ShareTerminal => self.terminal.set_shared(),
            ToKeeper::Detach => self.detach(),
            ToKeeper::CallerSuspended => self.explain_suspension(),
            // Without a key, the job may be meant to outlive the terminal, as under `nohup`.
            ToKeeper::TerminalClosed => self.is_unattended |= self.interrupted_at.is_some(),
            ToKeeper::Flushed => self.reports_due = None,
        }
    }

    /// Prints the line itself, because the front is suspended. A job in the background would be suspended under flock(1) too.
    fn explain_suspension(&mut self) {
        if self.terminal.end_loan() {
            log::warn(
                "the caller needs the terminal, which the command had; continue with fg, \
                 and use --foreground or REDLOCK_FOREGROUND=true next time",
            );
        }
    }

    /// Lets the caller have the terminal before it gets this key, if it may need it.
    fn prepare_caller(&mut self, key: Signal) {
        // Such a command, like an interactive shell, would fail to read instead of asking for the terminal.
        if self.processes().iter().any(|process| process.ignored.contains(Signal::TTIN)) {
            return;
        }

        // watch(1) restores the terminal's modes in its handler.
        if callers::handle(key) {
            self.terminal.begin_caller_turn();
        }
    }

    /// Handles a signal that the terminal has sent to the command's group.
    pub(super) fn handle_terminal_signal(&mut self, signal: Signal) {
        if signal_rule::wants_terminal(signal) {
            return self.terminal.request(signal);
        }

        // A paused reader could not react to the signal.
        if signal != Signal::WINCH {
            self.terminal.resume_readers();
        }
        if matches!(signal, Signal::INT | Signal::QUIT) {
            self.prepare_caller(signal);
        }
        // The front passes Ctrl-Z on when it suspends itself.
        if signal != Signal::TSTP {
            self.front.send(&ToFront::Relay(signal.as_raw()));
        }

        self.forward(Received { signal, target: Target::CommandGroup, has_hung_up: signal == Signal::HUP });
    }

    /// Handles the stop of a child: the command, the listener, or an orphan.
    pub(super) fn child_stopped(&mut self, child: Pid, signal: Signal) {
        let is_listener = Some(child) == self.listener_pid();
        if is_listener {
            let _ = kill_process(child, Signal::CONT);
        } else if child != self.command && self.exit_code.is_none() {
            // An orphan counts only as a service that has outlived its wrapper.
            return;
        }

        if signal_rule::wants_terminal(signal) && self.shares_group() {
            // The kernel has suspended the front too.
            return;
        }

        if signal_rule::wants_terminal(signal) && tty::has_terminal() {
            if process::group_of(child) == self.group {
                self.ensure_listener();
                self.terminal.request(signal);
            }
        } else if !self.may_be_suspended() {
            // A stopped process cannot react to SIGTERM.
            self.signal_group(Signal::CONT);
        } else if self.is_suspending {
            self.suspend_front(Signal::TSTP);
        } else if self.has_suspended_itself(signal, is_listener) {
            self.suspend_front(signal);
        }
    }

    /// Starts the listener if the running command has none. The caller would miss the keys once the command has the terminal.
    fn ensure_listener(&mut self) {
        if self.listener.is_none() && self.exit_code.is_none() {
            self.listener = Listener::start(self.command).ok();
        }
    }

    /// Whether the job may stay suspended. It needs a front that resumes it, and must not be due to end by force.
    fn may_be_suspended(&self) -> bool {
        self.has_front && self.stop.is_up_to_service() && self.reason == EndReason::Normal
    }

    /// Distinguishes an editor that reads Ctrl-Z itself from a pause by a third party. Nobody would continue the caller after a pause.
    fn has_suspended_itself(&self, signal: Signal, is_whole_group: bool) -> bool {
        if self.shares_group() || !tty::is_foreground(self.group) {
            return false;
        }

        // SIGSTOP to one process may be either. A shell would report it for its own child, and a script would not.
        signal == Signal::TSTP || is_whole_group || self.front.is_front_a_job()
    }

    /// Suspends the front, so that its caller notices. The lock is still renewed.
    pub(super) fn suspend_front(&mut self, signal: Signal) {
        self.terminal.resume_readers();

        // A caller of another user runs on. With the terminal, it gets the next Ctrl-Z itself.
        if callers::refuse_signals(self.front.front_group()) {
            self.terminal.give_back();
        }
        self.front.report_stop(signal.as_raw());
    }

    /// Serves the command's request for the terminal. A job in the background is suspended instead.
    pub(super) fn advance_terminal(&mut self) {
        // The listener may report a served request after the group has ended. A refusal would suspend the caller.
        if self.terminal.has_request() && self.has_group_ended() {
            self.terminal.cancel_request();
        }

        // A grant would continue the command of a suspended job.
        if self.is_suspending {
            let had_request = self.terminal.cancel_request();
            if had_request {
                self.suspend_front(Signal::TSTP);
            }
        }

        match self.terminal.poll() {
            None => {}
            Some(Reply::Granted) => self.signal_group(Signal::CONT),
            Some(Reply::Refused(signal)) if self.may_be_suspended() => self.suspend_front(signal),
            Some(Reply::Refused(_)) if !self.has_front => self.detach(),
            // The time limit of the stop ends this wait.
            Some(Reply::Refused(_)) => {}
        }
    }

    fn has_group_ended(&self) -> bool {
        self.exit_code.is_some() && !self.processes().iter().any(|process| self.is_member(process))
    }

    /// Continues a command that would wait for the terminal for ever, because no shell can bring it to the foreground.
    fn detach(&mut self) {
        if self.terminal.detach() {
            self.signal_group(Signal::CONT);
        } else {
            self.stop_with(
                Cause::Failure,
                "the command waits for a terminal that it cannot get; stopping it",
            );
        }
    }

    /// Kills the command, unless it has just begun to clean up after a key. It keeps the lock for that.
    pub(super) fn front_died(&mut self) {
        self.has_front = false;
        self.leave_terminal_to_caller();

        let follows_key =
            self.interrupted_at.is_some_and(|at| Instant::now().saturating_since(at) < CALLER_REACTION_TIME);
        if !follows_key || self.is_suspending {
            self.kill_all(EndReason::FrontDied);
            return;
        }

        self.is_unattended = true;
        self.resume_stopped();
    }

    /// Returns the terminal, and lends it only on request from now on.
    pub(super) fn leave_terminal_to_caller(&mut self) {
        self.terminal.set_shared();
        self.terminal.give_back();
    }

    pub(super) fn listener_pid(&self) -> Option<Pid> {
        self.listener.as_ref().map(Listener::pid)
    }
}
