//! Applies the rule for signals to a running command.

use rustix::process::{Signal, kill_process, kill_process_group};

use super::super::lease::Lease;
use super::super::messages::ToKeeper;
use super::super::process::Process;
use super::super::recipients::{Recipients, Search};
use super::super::rule::Meaning;
use super::super::stop::{Cause, Stage};
use super::super::{descendants, foreground};
use super::Supervisor;
use crate::exit;

impl<L: Lease> Supervisor<'_, L> {
    /// Handles a signal that the front has received.
    pub(super) fn forward(&mut self, received: ToKeeper) {
        let signal = received.signal;
        // A signal of the keeper may arrive after the group's next one, and undo that. So it then repeats all later ones too.
        let is_job_control = matches!(signal, Signal::TSTP | Signal::CONT);
        self.repeats_job_control |= is_job_control && !received.has_reached_command;
        self.group_signals.take(signal);
        if received.has_reached_command && !(is_job_control && self.repeats_job_control) {
            self.group_signals = self.group_signals.with(signal);
        }
        let has_died_of_it =
            received.has_reached_command && self.exit_code == Some(exit::signal_code(signal.as_raw()));
        if has_died_of_it {
            self.stop.backdate_request();
        }
        let front = self.keeper.front_group();
        // The terminal would have sent Ctrl-C to the command's whole group.
        let is_typed = matches!(signal, Signal::INT | Signal::QUIT) && foreground::is(front);
        let meaning = self.keeper.meaning(received, self.exit_code.is_none().then_some(self.group));
        match meaning {
            Meaning::Stop => {
                self.was_told_to_end = true;
                self.begin_stop(Cause::Signal, signal);
            }
            Meaning::Fatal => self.fatal_signals = self.fatal_signals.with(signal),
            Meaning::Suspend => self.is_suspending = true,
            Meaning::Resume => {
                self.is_suspending = false;
                foreground::pass_outside_pipeline(front, Some(self.group));
            }
            Meaning::Reload | Meaning::Ignored | Meaning::Notice => {}
        }
        match meaning {
            _ if is_typed => self.signal_job(signal),
            Meaning::Notice | Meaning::Suspend | Meaning::Resume => self.signal_job(signal),
            Meaning::Stop | Meaning::Reload => self.signal_service(signal, meaning),
            Meaning::Fatal | Meaning::Ignored if self.exit_code.is_none() => self.signal_command(signal),
            Meaning::Fatal | Meaning::Ignored => self.signal_service(signal, Meaning::Reload),
        }
        if meaning == Meaning::Stop {
            self.resume_stopped();
        }
        // The calling script is suspended already, whatever the command does.
        if meaning == Meaning::Suspend && received.has_reached_command {
            self.keeper.report_stop(signal.as_raw());
        }
        if has_died_of_it {
            self.command_died_of(signal);
        }
        // The keeper's own SIGCONT must reach every process.
        self.group_signals.take(Signal::CONT);
    }

    /// Whether a process has got the signal with the caller's group. A second one often aborts a clean-up.
    pub(super) fn has_got(&self, process: &Process, signal: Signal) -> bool {
        self.shared_group == Some(process.group) && self.group_signals.contains(signal)
    }

    /// Sends a signal unless the process has got it. Returns whether it has it now.
    fn deliver(&self, process: &Process, signal: Signal) -> bool {
        self.has_got(process, signal) || process.send(signal).is_ok()
    }

    /// Stops the processes of a command that died of a forwarded signal. It was probably their wrapper.
    pub(super) fn command_died_of(&mut self, signal: Signal) {
        let is_fatal = self.stop.stage() == Stage::Running && self.fatal_signals.contains(signal);
        // A shell with an exit trap catches the signal, and then dies of it.
        let was_wrapper =
            self.stop.is_up_to_service() && self.stop_signal == Some(signal) && self.service.is_empty();
        if is_fatal || was_wrapper {
            let signal = if is_fatal { Signal::TERM } else { signal };
            self.was_told_to_end |= is_fatal;
            self.begin_stop(Cause::Signal, signal);
            self.signal_service(signal, Meaning::Stop);
        }
    }

    /// Sends a stop or reload signal to the command, or to the service behind it.
    fn signal_service(&mut self, signal: Signal, meaning: Meaning) {
        let tree = descendants::all();
        let Recipients { mut wrappers, service } = self.recipients(&tree, signal, meaning);
        if service.is_empty() {
            self.terminated.extend(self.command_in(&tree).filter(|_| signal == Signal::TERM).cloned());
            return self.signal_command(signal);
        }
        if meaning == Meaning::Reload {
            wrappers.clear();
        }
        for process in wrappers.into_iter().chain(service) {
            if self.deliver(process, signal) && signal == Signal::TERM {
                self.terminated.push(process.clone());
            }
        }
    }

    pub(super) fn recipients<'a>(
        &self,
        tree: &'a [Process],
        signal: Signal,
        meaning: Meaning,
    ) -> Recipients<'a> {
        let search = Search { tree, signal, meaning, is_shell: Process::is_shell };
        match self.exit_code {
            _ if self.leaves_services && meaning == Meaning::Stop => Recipients::default(),
            None => search.under(self.command_in(tree)),
            Some(_) => search.under(tops(tree)),
        }
    }

    /// The running command. It may survive a signal without a handler, if it uses `sigwait` or `signalfd`.
    pub(super) fn command_in<'a>(&self, tree: &'a [Process]) -> Option<&'a Process> {
        tops(tree).find(|process| self.exit_code.is_none() && process.local_pid() == Some(self.group))
    }

    pub(super) fn signal_command(&self, signal: Signal) {
        let has_got = self.group_signals.contains(signal)
            && descendants::find(self.group).is_some_and(|command| self.has_got(&command, signal));
        // Once the command was waited for, its process id may be used again.
        if self.exit_code.is_none() && !has_got {
            let _ = kill_process(self.group, signal);
        }
    }

    pub(super) fn signal_group(&self, signal: Signal) {
        // The same holds for the group. But where descendants cannot be found, it is the only way to reach them.
        if self.exit_code.is_none() || !cfg!(target_os = "linux") {
            let _ = kill_process_group(self.group, signal);
        }
        // The shared group also has the caller's processes.
        if let Some(group) = self.shared_group.filter(|_| self.exit_code.is_none()) {
            for process in descendants::all().iter().filter(|process| process.group == group) {
                self.deliver(process, signal);
            }
        }
    }

    /// Signals the command's process group, or the processes that the command has left.
    pub(super) fn signal_job(&self, signal: Signal) {
        self.signal_group(signal);
        if self.exit_code.is_some() {
            for process in descendants::all() {
                self.deliver(&process, signal);
            }
        }
    }
}

fn tops(tree: &[Process]) -> impl Iterator<Item = &Process> {
    tree.iter().filter(|process| !tree.iter().any(|parent| parent.pid == process.parent))
}
