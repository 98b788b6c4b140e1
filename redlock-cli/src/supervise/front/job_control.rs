//! Shows the caller what a terminal has done to the command: the front relays its keys, is
//! suspended with it, and dies of its Ctrl-C.

use std::io;

use rustix::process::{Signal, getpid, kill_current_process_group, kill_process};

use super::Front;
use crate::exit;
use crate::signal_mask::without_signals;
use crate::supervise::ipc::messages::{Received, Target, ToKeeper};
use crate::supervise::options::grouping::Grouping;
use crate::supervise::signal_rule::{self, Workload};
use crate::supervise::system::signals::{ignoring, with_default_action};
use crate::supervise::system::{self, descendants, tty};
use crate::supervise::terminal::listener;

/// A shell ends a loop only if its child has died of Ctrl-C. Returns only in the first process of a
/// PID namespace, or if the signal could cause a core dump.
pub(super) fn die_of(signal: Signal) {
    // A core dump would hold passwords.
    let dumps_core = matches!(signal, Signal::QUIT | Signal::ABORT);
    if dumps_core && forbid_core_dump().is_err() {
        return;
    }

    with_default_action(signal, || signal_self(signal));
}

fn forbid_core_dump() -> io::Result<()> {
    let no_core = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
    rustix::process::setrlimit(rustix::process::Resource::Core, no_core)?;
    system::forbid_piped_core_dump()
}

fn signal_self(signal: Signal) {
    let _ = kill_process(getpid(), signal);
}

/// Signals the caller's process group, which includes this process.
fn signal_own_group(signal: Signal) {
    let _ = kill_current_process_group(signal);
}

impl Front {
    /// Handles a signal that this process has received. A session can gain or lose its terminal at
    /// any time.
    pub(super) fn handle_signal(&mut self, signal: Signal) {
        if signal_rule::wants_terminal(signal) && tty::has_terminal() {
            self.serve_caller(signal);
        } else {
            self.forward(signal);
        }
    }

    /// Passes a signal to the keeper.
    fn forward(&mut self, signal: Signal) {
        let target = self.claim(signal);
        self.send(signal, target);
        // The group may have been suspended again, and the keeper must get that last.
        if signal == Signal::CONT && self.witness.update().is_suspended {
            self.send(Signal::TSTP, target);
        }
    }

    /// Finds out who else has got a signal. Call it once for each.
    fn claim(&mut self, signal: Signal) -> Target {
        if !self.witness.claim(signal) {
            return Target::Front;
        }

        let is_early = self.early_signals.take(signal);
        if self.grouping == Grouping::Caller && self.command.is_some() && !is_early {
            return Target::CommandGroup;
        }
        Target::CallerGroup
    }

    /// Whether the group has got a signal that could end a command, and this process has yet to
    /// pass it on.
    fn has_pending_fatal_signal(&mut self) -> bool {
        let pending = self.witness.update().pending;
        signal_rule::HANDLED
            .iter()
            .any(|&(_, signal)| signal_rule::is_fatal(signal) && pending.contains(signal))
    }

    /// Replies to the keeper once every such signal was passed on.
    pub(super) fn confirm_flush(&mut self) {
        if !self.is_flushing || self.has_pending_fatal_signal() {
            return;
        }

        self.is_flushing = false;
        self.channel.send(&ToKeeper::Flushed);
    }

    pub(super) fn report_closed_terminal(&mut self) {
        if self.has_reported_close || !self.has_hung_up() {
            return;
        }

        // The keeper must get an earlier key first. Otherwise it assumes that the job is meant to
        // outlive the terminal.
        if self.has_pending_fatal_signal() {
            return;
        }

        self.has_reported_close = true;
        self.channel.send(&ToKeeper::TerminalClosed);
    }

    fn has_hung_up(&self) -> bool {
        self.had_terminal && !tty::has_terminal()
    }

    fn send(&mut self, signal: Signal, target: Target) {
        if signal == Signal::CONT {
            self.resumes += 1;
        }

        let has_hung_up = self.has_hung_up();
        self.channel.send(&ToKeeper::Signal(Received { signal, target, has_hung_up }));
    }

    /// Repeats a signal of the terminal for the caller's group. The command has got it already.
    pub(super) fn relay(&mut self, signal: Signal) {
        listener::announce_relay();
        ignoring(signal, || signal_own_group(signal));

        // The witness has got it too. That must not make a later signal count as one to the group.
        self.witness.claim(signal);
    }

    /// Handles SIGTTIN or SIGTTOU: a process of the caller's group needs the terminal, and the
    /// kernel has stopped the others.
    fn serve_caller(&mut self, signal: Signal) {
        self.channel.send(&ToKeeper::ShareTerminal);

        // The shell has seen a calling script stop, and takes the terminal itself. In a plain
        // pipeline it waits for this process.
        let group = tty::own_group();
        let is_in_script = tty::parent_group().is_ok_and(|parent| parent == group);
        if !is_in_script && without_signals(|| tty::pass_within_job(group, group)) {
            signal_own_group(Signal::CONT);
        } else if !tty::is_foreground(group) {
            self.channel.send(&ToKeeper::CallerSuspended);
            self.stop(signal, false);
        }
    }

    /// Stops like the command, so that the caller notices. `resumes` tells whether SIGCONT has
    /// overtaken the report.
    pub(super) fn suspend(&mut self, cause: Signal, resumes: u64) {
        let is_outdated = resumes < self.resumes || self.suspended_at == Some(resumes);
        // A terminal would have stopped the whole group: a pipeline or a script. The check for
        // SIGCONT must follow this one.
        let is_for_group =
            self.grouping == Grouping::Own && tty::has_terminal() && !self.witness.update().is_suspended;
        if is_outdated || self.witness.was_continued() {
            return;
        }

        // SIGSTOP to the group would stop the witness too.
        let signal = if cause == Signal::STOP { Signal::TSTP } else { cause };

        if !self.can_suspend(signal) {
            // The kernel ignores Ctrl-Z for such a process, so the command goes on too.
            if cause == Signal::TSTP {
                self.undo_suspension();
            } else if signal_rule::wants_terminal(signal) {
                self.channel.send(&ToKeeper::Detach);
            }
            return;
        }

        self.suspended_at = Some(resumes);
        self.stop(signal, is_for_group);
    }

    fn undo_suspension(&mut self) {
        // The kernel takes the keeper of such a service for a shell, and so has suspended the
        // caller too.
        let keeper_counts_as_shell = self.grouping == Grouping::Caller && self.workload == Workload::Service;
        if keeper_counts_as_shell && self.witness.update().is_suspended && descendants::is_orphaned_group() {
            signal_own_group(Signal::CONT);
        } else {
            self.send(Signal::CONT, Target::Front);
        }
    }

    /// Whether the signal would stop this process, and a shell could continue it.
    fn can_suspend(&self, signal: Signal) -> bool {
        // The first process of a PID namespace cannot stop itself.
        if std::process::id() == 1 {
            return false;
        }

        !self.ignored.contains(signal) && !descendants::is_orphaned_group()
    }

    /// Suspends this process, or its whole group. Returns when it is continued.
    fn stop(&mut self, signal: Signal, is_for_group: bool) {
        if is_for_group {
            listener::announce_relay();
        }

        with_default_action(signal, || {
            if is_for_group {
                signal_own_group(signal);
                self.witness.claim(signal);
            } else {
                signal_self(signal);
            }

            // The calling script may have been stopped and continued already. A later SIGCONT
            // cancels the stop by itself.
            if self.witness.was_continued() {
                signal_self(Signal::CONT);
            }
        });
    }

    /// Takes the terminal back from the group of a command that has ended.
    pub(super) fn reclaim_terminal(&self) {
        let has_moved = without_signals(|| tty::pass(self.command, tty::own_group()));
        if has_moved && self.grouping == Grouping::Own {
            // The keeper may have paused readers of the command's output.
            signal_own_group(Signal::CONT);
        }
    }

    /// The signal to the caller's whole group that has ended the run with this exit code. The front
    /// dies of it.
    pub(super) fn fatal_group_signal(&mut self, code: u8) -> Option<Signal> {
        if let Some(signal) = Signal::from_named_raw(i32::from(code) - 128)
            && signal_rule::is_fatal(signal)
            && self.witness.update().seen.contains(signal)
        {
            return Some(signal);
        }

        // Ctrl-C during the release must end a loop too, but must not hide a lost lock.
        if code != exit::TRY_LATER && self.witness.update().recent.contains(Signal::INT) {
            return Some(Signal::INT);
        }

        None
    }
}
