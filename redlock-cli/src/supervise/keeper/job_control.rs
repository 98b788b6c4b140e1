//! Makes the command act as a part of the caller's job: keys, suspension, and requests for the
//! terminal.

mod caller_group;
mod own_group;

use std::io;
use std::os::unix::net::UnixStream;

use redlock::FencingToken;
use rustix::process::{Pid, Signal, kill_process};

use super::{front_link::FrontLink, job::Job, lifecycle::Reporter, supervisor::Supervisor, tree::Tree};
use crate::supervise::ipc::channel;
use crate::supervise::ipc::messages::{Received, Target, ToKeeper};
use crate::supervise::options::grouping::Grouping;
use crate::supervise::signal_rule::{Meaning, wants_terminal};
use crate::supervise::system::{self, tty};
use caller_group::CallerGroup;
use own_group::OwnGroup;

/// The id that asks for a new process group.
const NEW_GROUP: i32 = 0;

pub(super) enum JobControl {
    /// The command leads a process group, and only signals suspend it.
    NoTerminal,
    /// It also borrows the terminal. Outside Linux it needs the listener of this state even without
    /// one.
    OwnGroup(OwnGroup),
    /// It stays in the caller's group (`--foreground`).
    CallerGroup(CallerGroup),
}

impl JobControl {
    /// Starts the command in its process group.
    pub(super) fn start(
        job: &Job,
        token: Option<FencingToken>,
        front: &FrontLink,
    ) -> io::Result<(Self, Tree)> {
        if front.grouping == Grouping::Own && !tty::has_terminal() && system::KILLS_WITH_PARENT {
            let command = job.spawn(token, Some(NEW_GROUP), None)?;
            return Ok((Self::NoTerminal, Tree::new(command, Some(command))));
        }

        // The new process waits for its stdin, so that the command begins after job control is set
        // up.
        let (ours, theirs) = UnixStream::pair()?;
        let started = if front.grouping == Grouping::Own {
            let command = job.spawn(token, Some(NEW_GROUP), Some(theirs))?;
            let mut tree = Tree::new(command, Some(command));
            (Self::OwnGroup(OwnGroup::start(front.group, &mut tree)), tree)
        } else {
            let command = job.spawn(token, front.group.map(Pid::as_raw_pid), Some(theirs))?;
            let tree = Tree::new(command, front.group);
            (Self::CallerGroup(CallerGroup::start(front.rule.workload, &tree)), tree)
        };

        // After a failure the process exits, and its status says so.
        let _ = channel::send_file(&ours, io::stdin());
        Ok(started)
    }

    /// The leader of a session can open its terminal at any time.
    pub(super) fn detect_new_terminal(&mut self, supervisor: &Supervisor<'_>) {
        if matches!(self, Self::NoTerminal) && tty::has_terminal() {
            *self = Self::OwnGroup(OwnGroup::new(supervisor.front.group, supervisor.tree.command));
        }
    }

    pub(super) fn handle_message(&mut self, message: ToKeeper, supervisor: &mut Supervisor<'_>) {
        match (message, self) {
            (ToKeeper::Signal(received), control) => control.forward(received, supervisor),
            // Without a key, the job may be meant to outlive the terminal, as under `nohup`.
            (ToKeeper::TerminalClosed, _) => {
                supervisor.history.is_unattended |= supervisor.history.interrupted_at.is_some();
            }
            (ToKeeper::ShareTerminal, Self::OwnGroup(own)) => own.loan.is_shared = true,
            (ToKeeper::CallerSuspended, Self::OwnGroup(own)) => own.explain_suspension(),
            (ToKeeper::Detach, Self::OwnGroup(_)) => own_group::detach(supervisor),
            (ToKeeper::Flushed, Self::CallerGroup(shared)) => shared.reports_due = None,
            _ => {}
        }
    }

    /// The listener's next report, if it runs: a signal of the terminal, or `None` at its exit.
    pub(super) fn next_report(&mut self) -> Option<impl Future<Output = Option<Signal>>> {
        let Self::OwnGroup(own) = self else { return None };
        Some(own.listener.as_mut()?.next())
    }

    pub(super) fn handle_report(&mut self, report: Option<Signal>, supervisor: &mut Supervisor<'_>) {
        let Self::OwnGroup(own) = self else { return };
        let Some(signal) = report else { return own.set_listener(None, &mut supervisor.tree) };
        if wants_terminal(signal) {
            return own.loan.request(signal);
        }

        own.relay(signal, supervisor);
        let has_hung_up = signal == Signal::HUP;
        self.forward(Received { signal, target: Target::CommandGroup, has_hung_up }, supervisor);
    }

    fn forward(&mut self, received: Received, supervisor: &mut Supervisor<'_>) {
        let meaning = supervisor.front.meaning(received, supervisor.tree.running_command());
        if let Self::OwnGroup(own) = self
            && meaning == Meaning::Resume
        {
            own.loan.lend_unless_shared();
        }

        // The listener ends with the command, but the front goes on reporting.
        let is_flushed = matches!(self, Self::CallerGroup(CallerGroup { reports_due: None }));
        supervisor.forward(received, meaning, supervisor.tree.has_exited && is_flushed);

        // Ctrl-Z suspends the caller, whatever the command does.
        if meaning == Meaning::Suspend && supervisor.tree.group_signals.contains(received.signal) {
            self.suspend_front(received.signal, supervisor.front);
        }
    }

    /// Handles the stop of a child: the command, the listener, or an orphan.
    pub(super) fn child_stopped(&mut self, child: Pid, signal: Signal, supervisor: &mut Supervisor<'_>) {
        let is_listener = Some(child) == supervisor.tree.listener;
        if is_listener {
            let _ = kill_process(child, Signal::CONT);
        } else if child != supervisor.tree.command && !supervisor.tree.has_exited {
            // An orphan counts only as a service that has outlived its wrapper.
            return;
        }

        let was_forwarded = supervisor.history.reload_signals.contains(signal);
        match self {
            // The command has no handler for it, and no shell would continue it.
            _ if wants_terminal(signal) && was_forwarded && !tty::has_terminal() => {
                supervisor.tree.signal_group(Signal::CONT);
            }
            // The kernel has suspended the front too.
            Self::CallerGroup(_) if wants_terminal(signal) => {}
            Self::OwnGroup(own) if wants_terminal(signal) && tty::has_terminal() => {
                own.request_terminal(child, signal, &mut supervisor.tree);
            }
            // A stopped process cannot react to SIGTERM.
            _ if !supervisor.may_be_suspended() => supervisor.tree.signal_group(Signal::CONT),
            _ if supervisor.history.suspension.is_some() => {
                self.suspend_front(Signal::TSTP, supervisor.front)
            }
            Self::OwnGroup(own) if own_group::has_suspended_itself(signal, is_listener, supervisor) => {
                own.suspend_front(signal, supervisor.front);
            }
            _ => {}
        }
    }

    /// Suspends the front, so that its caller notices. The lock is still renewed.
    fn suspend_front(&mut self, signal: Signal, front: &mut FrontLink) {
        match self {
            Self::OwnGroup(own) => own.suspend_front(signal, front),
            Self::NoTerminal | Self::CallerGroup(_) => front.report_stop(signal),
        }
    }

    /// Asks for the signals that are yet to be reported. One of them may have ended the command.
    pub(super) fn command_exited(&mut self, front: &mut FrontLink) {
        self.leave_terminal_to_caller();
        match self {
            // The listener must not count as a process that the command has left. Later keys arrive
            // through the front.
            Self::OwnGroup(OwnGroup { listener: Some(listener), .. }) => listener.dismiss(),
            Self::CallerGroup(shared) => shared.request_reports(front),
            _ => {}
        }
    }

    /// The process that has yet to reply to that request.
    pub(super) fn reporter(&self, supervisor: &Supervisor<'_>) -> Option<Reporter> {
        match self {
            Self::OwnGroup(own) if own.listener.is_some() && supervisor.tree.has_exited => {
                Some(Reporter::Listener)
            }
            Self::CallerGroup(shared) if shared.awaits_reports(supervisor) => Some(Reporter::Front),
            _ => None,
        }
    }

    /// Does what is due by now.
    pub(super) fn advance(&mut self, supervisor: &mut Supervisor<'_>) {
        match self {
            Self::NoTerminal => {}
            Self::OwnGroup(own) => own.advance(supervisor),
            Self::CallerGroup(_) => caller_group::advance_orphaned_group(supervisor),
        }
    }

    /// No event reports that the terminal can move.
    pub(super) fn needs_polling(&self) -> bool {
        matches!(self, Self::OwnGroup(own) if own.loan.is_pending())
    }

    /// Returns the terminal, and lends it only on request from now on.
    pub(super) fn leave_terminal_to_caller(&mut self) {
        if let Self::OwnGroup(own) = self {
            own.loan.is_shared = true;
            own.loan.give_back();
        }
    }
}
