//! Applies the rule for signals to a running command.

use std::time::Duration;

use redlock::Instant;
use rustix::process::{Signal, kill_process, kill_process_group};

use super::Supervisor;
use crate::exit;
use crate::supervise::ipc::messages::{Received, Target, ToFront};
use crate::supervise::keeper::lease::Lease;
use crate::supervise::keeper::recipients::{Recipients, Search};
use crate::supervise::keeper::stop::{Cause, Stage};
use crate::supervise::signal_rule::{Meaning, Workload};
use crate::supervise::system::process::{self, Process};
use crate::supervise::system::{self, descendants};

/// How long processes may keep the lock after a key, until a line names them.
const SILENT_WAIT: Duration = Duration::from_secs(3);

impl<L: Lease> Supervisor<'_, L> {
    /// Handles a signal that the front or the listener has received.
    pub(super) fn forward(&mut self, received: Received) {
        let Received { signal, target, .. } = received;
        let running_command = self.exit_code.is_none().then_some(self.command);
        let meaning = self.front.meaning(received, running_command);
        let is_for_group = self.is_for_group(received);

        // The steps below must know who has this signal already. An earlier one with the same number does not count.
        self.group_signals.take(signal);
        if is_for_group {
            self.group_signals = self.group_signals.with(signal);
        }

        match target {
            Target::CommandGroup => self.lengths_before_report = (self.service.len(), self.terminated.len()),
            Target::ByName => self.undo_mistaken_report(),
            Target::Front | Target::CallerGroup => {}
        }
        self.record(received, meaning);

        if is_for_group && signal == Signal::INT && self.was_in_time(target) {
            self.front.send(&ToFront::Interrupted);
        }

        let undoes_own_signal = meaning == Meaning::Resume && self.has_sent_suspension;
        if is_for_group && (target == Target::CallerGroup || undoes_own_signal) {
            self.signal_group(signal);
        }
        if undoes_own_signal {
            self.has_sent_suspension = false;
        }
        self.signal_recipients(received, meaning);

        if meaning == Meaning::Stop {
            self.resume_stopped();
        }
        // Ctrl-Z suspends the caller, whatever the command does.
        if meaning == Meaning::Suspend && is_for_group {
            self.suspend_front(signal);
        }
        // The command's death may be noticed before its cause.
        if target == Target::CommandGroup && self.exit_code == Some(exit::signal_code(signal.as_raw())) {
            self.command_died_of(signal);
        }
    }

    /// A signal by name can first look like one to the group. The stop must not wait for members that never got it.
    fn undo_mistaken_report(&mut self) {
        let (service, terminated) = self.lengths_before_report;
        self.service.truncate(service);
        self.terminated.truncate(terminated);
    }

    /// Whether the command still ran when a signal to this group came.
    fn was_in_time(&self, target: Target) -> bool {
        if target != Target::CommandGroup {
            // In a pipeline, the command may have reached the end of its input before Ctrl-C is repeated for it.
            return descendants::find(self.command).is_some();
        }

        // The listener ends with the command, but the front goes on reporting.
        !self.shares_group() || self.exit_code.is_none() || self.reports_due.is_some()
    }

    /// Whether every process in the command's group is to have the signal.
    fn is_for_group(&self, received: Received) -> bool {
        match received.target {
            Target::Front | Target::ByName => false,
            // A service stops its workers in its own order, also after `kill %1`.
            Target::CallerGroup => self.front.workload() == Workload::Job || is_key(received),
            Target::CommandGroup => true,
        }
    }

    /// Updates the state before the signal is passed on.
    fn record(&mut self, received: Received, meaning: Meaning) {
        match meaning {
            Meaning::Stop => {
                self.was_stop_requested = true;
                self.interrupted_at = is_key(received).then(Instant::now);
                if self.explain_at.is_none_or(|at| at <= Instant::now()) {
                    self.explain_at = self.interrupted_at.map(|at| at.saturating_add(SILENT_WAIT));
                }
                if received.signal == Signal::HUP && received.has_hung_up {
                    self.is_unattended = true;
                }
                self.begin_stop(Cause::Signal, received.signal);
            }
            Meaning::Fatal => self.fatal_signals = self.fatal_signals.with(received.signal),
            Meaning::Suspend => {
                self.is_suspending = true;
                self.has_sent_suspension |= received.target != Target::CommandGroup;
            }
            Meaning::Resume => {
                self.is_suspending = false;
                self.terminal.lend_unless_shared();
            }
            Meaning::Reload | Meaning::Ignored | Meaning::Notice => {}
        }
    }

    /// Sends the signal to those that the rule names, unless they have got it with the group.
    fn signal_recipients(&mut self, received: Received, meaning: Meaning) {
        let signal = received.signal;
        let is_command_running = self.exit_code.is_none();

        // A key is only for the group, and not for the background jobs of an interactive shell.
        if is_key(received) && is_command_running {
            self.signal_command(signal);
            return;
        }

        match meaning {
            Meaning::Notice | Meaning::Suspend | Meaning::Resume => self.signal_job(signal),
            Meaning::Stop | Meaning::Reload => self.signal_service(signal, meaning),
            Meaning::Fatal | Meaning::Ignored if is_command_running => self.signal_command(signal),
            // A service that has outlived the command gets it as it would get a reload.
            Meaning::Fatal | Meaning::Ignored => self.signal_service(signal, Meaning::Reload),
        }
    }

    /// Whether a process has got the signal with the command's group. A second one often aborts a clean-up.
    pub(super) fn has_received(&self, process: &Process, signal: Signal) -> bool {
        self.group_signals.contains(signal) && self.is_member(process)
    }

    /// Sends a signal unless the process has got it. Returns whether it has it now.
    fn deliver(&self, process: &Process, signal: Signal) -> bool {
        self.has_received(process, signal) || process.send(signal).is_ok()
    }

    /// Stops the processes of a command that died of a forwarded signal. It was probably their wrapper.
    pub(super) fn command_died_of(&mut self, signal: Signal) {
        // A signal such as SIGUSR1 becomes a request to stop only now. The other processes get the usual one.
        if self.stop.stage() == Stage::Running && self.fatal_signals.contains(signal) {
            self.was_stop_requested = true;
            self.begin_stop(Cause::Signal, Signal::TERM);
            self.signal_service(Signal::TERM, Meaning::Stop);
            return;
        }

        // A shell with an exit trap catches the signal, and then dies of it. It was mistaken for the service.
        let was_only_recipient = self.stop_signal == Some(signal) && self.service.is_empty();
        if was_only_recipient && self.stop.is_up_to_service() {
            self.begin_stop(Cause::Signal, signal);
            self.signal_service(signal, Meaning::Stop);
        }
    }

    /// Sends a stop or reload signal to the command, or to the service behind it.
    fn signal_service(&mut self, signal: Signal, meaning: Meaning) {
        let tree = self.processes();
        let Recipients { mut wrappers, service } = self.recipients(&tree, signal, meaning);

        if service.is_empty() {
            if let Some(command) = self.command_in(&tree)
                && signal == Signal::TERM
            {
                self.terminated.push(command.clone());
            }
            self.signal_command(signal);
            return;
        }

        // A wrapper without a handler could die of a reload signal.
        if meaning == Meaning::Reload {
            wrappers.clear();
        }

        for process in wrappers.into_iter().chain(service) {
            let is_delivered = self.deliver(process, signal);
            if is_delivered && signal == Signal::TERM {
                self.terminated.push(process.clone());
            }
        }
    }

    /// Finds the service and its wrappers: from the command down, or after its exit among the processes that it has left.
    pub(super) fn recipients<'a>(
        &self,
        tree: &'a [Process],
        signal: Signal,
        meaning: Meaning,
    ) -> Recipients<'a> {
        if self.leaves_services && meaning == Meaning::Stop {
            // With `--close`, the processes behind the command are meant to go on.
            return Recipients::default();
        }

        let search = Search { tree, signal, meaning, is_shell: Process::is_shell };
        match self.exit_code {
            None => search.under(self.command_in(tree)),
            Some(_) => search.under(roots(tree)),
        }
    }

    /// The running command. It may survive a signal without a handler, if it uses `sigwait` or `signalfd`.
    pub(super) fn command_in<'a>(&self, tree: &'a [Process]) -> Option<&'a Process> {
        if self.exit_code.is_some() {
            return None;
        }

        roots(tree).find(|process| process.local_pid() == Some(self.command))
    }

    /// Signals the command itself, unless it has got the signal with its group.
    pub(super) fn signal_command(&self, signal: Signal) {
        // The command may have moved to another group.
        if self.group_signals.contains(signal) && process::group_of(self.command) == self.group {
            return;
        }

        // Once the command was waited for, its process id may be used again.
        if self.exit_code.is_none() {
            let _ = kill_process(self.command, signal);
        }
    }

    /// Signals the command's process group, but no process of the caller.
    pub(super) fn signal_group(&self, signal: Signal) {
        if self.shares_group() {
            self.signal_own_members(signal);
        }
        self.signal_led_group(signal);
    }

    /// Signals the group that the command leads, if there is one.
    pub(super) fn signal_led_group(&self, signal: Signal) {
        // After the command's exit, the group's id may be used again.
        if self.exit_code.is_none() {
            let _ = kill_process_group(self.command, signal);
        } else {
            system::signal_group(self.command, signal);
        }
    }

    /// Signals the command's process group, and the processes that the command has left.
    fn signal_job(&self, signal: Signal) {
        if !self.group_signals.contains(signal) {
            self.signal_group(signal);
        }

        if self.exit_code.is_some() {
            for process in self.processes().iter().filter(|process| !self.is_member(process)) {
                let _ = process.send(signal);
            }
        }
    }
}

/// Whether the signal is that of Ctrl-C or Ctrl-\, to a whole group on a terminal.
fn is_key(received: Received) -> bool {
    let is_to_group = matches!(received.target, Target::CallerGroup | Target::CommandGroup);
    is_to_group && matches!(received.signal, Signal::INT | Signal::QUIT)
}

/// The processes whose parent is not in the tree: the command, and orphans.
fn roots(tree: &[Process]) -> impl Iterator<Item = &Process> {
    tree.iter().filter(|process| !tree.iter().any(|parent| parent.pid == process.parent))
}
