//! Finds and signals the processes of the command, and remembers which of them were asked to stop.

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::log_readers;
use super::recipients::{Reach, Recipients, Search, steps};
use crate::supervise::ipc::messages::Target;
use crate::supervise::signal_rule::Meaning;
use crate::supervise::system::descendants::{Delivery, Killer};
use crate::supervise::system::process::{Process, group_of};
use crate::supervise::system::{self, signals::SignalSet};

#[derive(Clone, Default)]
struct Asked {
    /// The processes behind the command that got a request to stop.
    service: Vec<Process>,
    /// The processes that have got SIGTERM.
    terminated: Vec<Process>,
}

pub(super) struct Tree {
    pub(super) command: Pid,
    pub(super) has_exited: bool,
    /// The process group in which the command has started. It may be the caller's, so never signal
    /// it as a whole.
    pub(super) group: Option<Pid>,
    /// The session in which the command has started. The keeper may leave it.
    session: Option<i32>,
    /// A child of the keeper that is no part of the command.
    pub(super) listener: Option<Pid>,
    /// The signals that last went to the command's whole group.
    pub(super) group_signals: SignalSet,
    /// The steps that scripts were running at the first request to stop.
    steps: Vec<Process>,
    /// The processes that were seen to read a log. Their writers may have exited since.
    log_readers: Vec<Process>,
    asked: Asked,
    asked_before_group_signal: Asked,
    killer: Killer,
}

impl Tree {
    pub(super) fn new(command: Pid, group: Option<Pid>) -> Self {
        Self {
            command,
            has_exited: false,
            group,
            session: Process::own().map(|keeper| keeper.session),
            listener: None,
            group_signals: SignalSet::default(),
            steps: Vec::new(),
            log_readers: Vec::new(),
            asked: Asked::default(),
            asked_before_group_signal: Asked::default(),
            killer: Killer::default(),
        }
    }

    /// Sends SIGKILL to every process.
    pub(super) fn kill(&mut self) -> Delivery {
        // The search for orphans comes before the signal to their group, so that it finds their
        // names.
        if !self.has_exited && system::adopts_orphans() {
            self.signal_led_group(Signal::KILL);
        }
        let delivery = self.killer.kill_all();
        self.signal_led_group(Signal::KILL);
        delivery
    }

    /// Once the command was waited for, its process id may be used again.
    pub(super) fn running_command(&self) -> Option<Pid> {
        (!self.has_exited).then_some(self.command)
    }

    /// The running processes of the command.
    pub(super) fn processes(&self) -> Vec<Process> {
        let mut processes = system::find_descendants();
        processes.retain(|process| !self.is_listener(process));
        processes
    }

    /// Whether a process is in the group in which the command has started.
    pub(super) fn is_member(&self, process: &Process) -> bool {
        process.local_pid().is_some_and(|pid| group_of(pid) == self.group)
    }

    /// Whether a process does work of the command, unlike a daemon that has detached itself.
    pub(super) fn is_work(&self, process: &Process) -> bool {
        // A helper that was killed leaves its pause behind. A script that still waits for the pause
        // counts by itself.
        if process.program == "sleep" {
            return false;
        }

        // timeout(1) and the jobs of `set -m` leave the group, but not the session. Only the group
        // of a hidden process is known.
        self.is_member(process) || (!process.is_hidden && !self.is_daemon(process))
    }

    fn is_daemon(&self, process: &Process) -> bool {
        self.session.is_some_and(|session| process.session != session)
    }

    pub(super) fn is_listener(&self, process: &Process) -> bool {
        self.listener.is_some_and(|listener| process.local_pid() == Some(listener))
    }

    /// The processes that a stop waits for, beside the command.
    pub(super) fn service(&self) -> &[Process] {
        &self.asked.service
    }

    /// Records who has a signal already. An earlier one with the same number does not count.
    pub(super) fn record_signal(&mut self, signal: Signal, target: Target, is_for_group: bool) {
        self.group_signals.take(signal);
        if is_for_group {
            self.group_signals = self.group_signals.with(signal);
        }

        // A signal by name can first look like one to the group. The stop must not wait for members
        // that never got it.
        match target {
            Target::CommandGroup => self.asked_before_group_signal = self.asked.clone(),
            Target::ByName => self.asked = self.asked_before_group_signal.clone(),
            Target::Front | Target::CallerGroup => {}
        }
    }

    /// Records the processes to wait for after a request to stop. Call it before the signal is
    /// sent.
    pub(super) fn find_service(&mut self, signal: Signal, is_first: bool, leaves_services: bool) {
        let tree = self.processes();
        if !leaves_services {
            self.record_recipients(&tree, signal, is_first);
        }

        // A signal to the whole group is a request to each process in it.
        for process in tree {
            if !self.has_received(&process, signal) {
                continue;
            }
            if !process.ignored.contains(signal) {
                self.wait_for(&process);
            }
            if signal == Signal::TERM {
                self.asked.terminated.push(process);
            }
        }
    }

    fn record_recipients<'a>(&mut self, tree: &'a [Process], stop: Signal, is_first: bool) -> Recipients<'a> {
        let found = self.recipients(tree, stop, Meaning::Stop);
        for process in &found.service {
            self.wait_for(process);
        }

        self.record_log_readers(tree);

        // Later processes may belong to the clean-up.
        if is_first {
            self.steps = self.find_steps(tree, &found.service, Reach::All).into_iter().cloned().collect();
        }
        found
    }

    fn find_steps<'a>(&self, tree: &'a [Process], service: &[&'a Process], reach: Reach) -> Vec<&'a Process> {
        let mut found = steps(tree, service, reach, Process::is_shell, Process::has_null_input);
        found.retain(|step| !self.is_log_reader(step));
        found
    }

    fn record_log_readers(&mut self, tree: &[Process]) {
        for reader in log_readers::find(tree, |process| self.is_daemon(process)) {
            if !self.is_log_reader(reader) {
                self.log_readers.push(reader.clone());
            }
        }
    }

    /// Counts the readers that only wait for the end of their input among those of a log. Call it
    /// only if the command has succeeded, because its output may otherwise be truncated.
    ///
    /// Returns all readers that do not count as work. Those behind a daemon are stopped with it, because it
    /// may still be writing data.
    pub(super) fn record_readers_with_complete_input(&mut self) -> Vec<Process> {
        let tree = self.processes();
        let readers = log_readers::find_with_complete_input(&tree, |process| process.program != "sleep");
        self.log_readers.extend(readers.into_iter().cloned());

        let idle = log_readers::find_with_complete_input(&tree, |process| self.is_work(process));
        idle.into_iter().cloned().collect()
    }

    fn is_log_reader(&self, process: &Process) -> bool {
        self.log_readers.iter().any(|known| known.is(process))
    }

    /// The running processes, except the readers of a log.
    pub(super) fn all_but_log_readers(&mut self) -> Vec<Process> {
        let mut processes = self.processes();
        self.record_log_readers(&processes);
        processes.retain(|process| !self.is_log_reader(process));
        processes
    }

    /// The readers of a log that still run.
    pub(super) fn log_readers(&self) -> Vec<Process> {
        let mut processes = self.processes();
        processes.retain(|process| self.is_log_reader(process));
        processes
    }

    fn wait_for(&mut self, process: &Process) {
        // The command itself needs no entry, because its exit code shows its end.
        if process.local_pid() != Some(self.command) {
            self.asked.service.push(process.clone());
        }
    }

    /// Sends SIGTERM to the service. As under timeout(1), a script's step is interrupted.
    pub(super) fn terminate_service(&mut self, is_first: bool) {
        let tree = self.processes();
        let Recipients { wrappers, service } = self.record_recipients(&tree, Signal::TERM, is_first);
        if service.is_empty() {
            // The tree may not show the command.
            if let Some(command) = self.command_in(&tree) {
                self.terminate([command]);
            } else {
                self.signal_command(Signal::TERM);
            }
        }

        // A script that has got SIGTERM before may be cleaning up. Steps that it has started since
        // are spared.
        let mut current_steps = self.find_steps(&tree, &service, Reach::Foreground);
        if service.iter().any(|process| self.was_terminated(process)) {
            current_steps.retain(|step| self.steps.iter().any(|known| known.is(step)));
        }
        self.asked.service.extend(current_steps.iter().copied().cloned());

        self.terminate(wrappers.into_iter().chain(service).chain(current_steps));
        self.resume_stopped();
    }

    /// Interrupts the steps of scripts, so that their traps can run. The stop then waits for these
    /// steps too.
    pub(super) fn terminate_steps(&mut self) {
        let steps = std::mem::take(&mut self.steps);
        self.terminate(&steps);
        self.asked.service.extend(steps);
    }

    /// Sends SIGTERM to those that have not got it yet, and returns them. A second SIGTERM often
    /// aborts a clean-up.
    pub(super) fn terminate<'p>(&mut self, processes: impl IntoIterator<Item = &'p Process>) -> &[Process] {
        let earlier = self.asked.terminated.len();
        for process in processes {
            if self.was_terminated(process) {
                continue;
            }

            if process.send(Signal::TERM).is_ok() {
                self.asked.terminated.push(process.clone());
            }
        }
        &self.asked.terminated[earlier..]
    }

    fn was_terminated(&self, process: &Process) -> bool {
        self.asked.terminated.iter().any(|known| known.is(process))
    }

    /// Continues the processes that are suspended, so that they can react to their signal.
    pub(super) fn resume_stopped(&self) {
        for process in self.processes().iter().filter(|process| process.may_be_stopped) {
            let _ = process.send(Signal::CONT);
        }
    }

    /// Sends a stop or reload signal to the command, or to the service behind it.
    pub(super) fn signal_service(&mut self, signal: Signal, meaning: Meaning, leaves_services: bool) {
        let tree = self.processes();
        let Recipients { mut wrappers, service } = self.recipients(&tree, signal, meaning);

        // With `--close`, the processes behind the command are meant to go on.
        if service.is_empty() || (leaves_services && meaning == Meaning::Stop) {
            if let Some(command) = self.command_in(&tree)
                && signal == Signal::TERM
            {
                self.asked.terminated.push(command.clone());
            }
            self.signal_command(signal);
            return;
        }

        // A wrapper without a handler could die of a reload signal.
        if meaning == Meaning::Reload {
            wrappers.clear();
        }

        for process in wrappers.into_iter().chain(service) {
            let is_delivered = self.has_received(process, signal) || process.send(signal).is_ok();
            if is_delivered && signal == Signal::TERM {
                self.asked.terminated.push(process.clone());
            }
        }
    }

    /// Whether a process has got the signal with the command's group. A second one often aborts a
    /// clean-up.
    fn has_received(&self, process: &Process, signal: Signal) -> bool {
        self.group_signals.contains(signal) && self.is_member(process)
    }

    /// Finds the service and its wrappers: from the command down, or after its exit among the
    /// processes that it has left.
    fn recipients<'a>(&self, tree: &'a [Process], signal: Signal, meaning: Meaning) -> Recipients<'a> {
        let search = Search { tree, signal, meaning, is_shell: Process::is_shell };
        if self.has_exited { search.under(roots(tree)) } else { search.under(self.command_in(tree)) }
    }

    /// The running command. It may survive a signal without a handler, if it uses `sigwait` or
    /// `signalfd`.
    fn command_in<'a>(&self, tree: &'a [Process]) -> Option<&'a Process> {
        let command = self.running_command()?;
        roots(tree).find(|process| process.local_pid() == Some(command))
    }

    /// Signals the command itself, unless it has got the signal with its group.
    pub(super) fn signal_command(&self, signal: Signal) {
        // The command may have moved to another group.
        if self.group_signals.contains(signal) && group_of(self.command) == self.group {
            return;
        }

        if let Some(command) = self.running_command() {
            let _ = kill_process(command, signal);
        }
    }

    /// Signals the command's process group, but no process of the caller.
    pub(super) fn signal_group(&self, signal: Signal) {
        if self.group != Some(self.command) {
            // The group is the caller's. Children come first: the witness of a nested run must have
            // the signal before its front asks.
            for process in self.processes().iter().rev().filter(|process| self.is_member(process)) {
                let _ = process.send(signal);
            }
        }
        self.signal_led_group(signal);
    }

    /// Signals the group that the command leads, if there is one.
    fn signal_led_group(&self, signal: Signal) {
        // After the command's exit, the group's id may be used again.
        if !self.has_exited {
            let _ = kill_process_group(self.command, signal);
        } else {
            system::signal_group(self.command, signal);
        }
    }

    /// Signals the command's process group, and the processes that the command has left.
    pub(super) fn signal_job(&self, signal: Signal) {
        if !self.group_signals.contains(signal) {
            self.signal_group(signal);
        }

        if self.has_exited {
            for process in self.processes().iter().filter(|process| !self.is_member(process)) {
                let _ = process.send(signal);
            }
        }
    }
}

/// The processes whose parent is not in the tree: the command, and orphans.
fn roots(tree: &[Process]) -> impl Iterator<Item = &Process> {
    tree.iter().filter(|process| !tree.iter().any(|parent| parent.pid == process.parent))
}
