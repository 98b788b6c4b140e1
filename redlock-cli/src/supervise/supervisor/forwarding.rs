//! Applies the rule for signals to a running command, and enforces the limits of `--stop-timeout` and `--max-time`.

use std::time::Duration;

use redlock::Instant;
use rustix::process::{Signal, kill_process, kill_process_group};

use super::super::lease::Lease;
use super::super::process::Process;
use super::super::recipients::{Recipients, Search};
use super::super::rule::Meaning;
use super::super::{descendants, foreground};
use super::{EndReason, Phase, Supervisor};

/// A time limit that has begun.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) end: Instant,
    length: Duration,
    option: &'static str,
}

impl Limit {
    pub(super) fn start(option: &'static str, length: Duration) -> Self {
        Self { end: Instant::now().saturating_add(length), length, option }
    }

    fn is_over(&mut self) -> bool {
        Instant::now() >= self.end
    }
}

impl<L: Lease> Supervisor<'_, L> {
    /// Handles a signal that the front has received.
    pub(super) fn forward(&mut self, signal: Signal) {
        let front = self.keeper.front_group();
        // The terminal would have sent Ctrl-C to the command's whole group.
        let is_typed = matches!(signal, Signal::INT | Signal::QUIT) && foreground::is(front);
        let meaning = self.keeper.meaning(signal, self.exit_code.is_none().then_some(self.group));
        match meaning {
            Meaning::Stop => {
                self.was_told_to_end = true;
                self.begin_stop(signal, self.stop_timeout());
            }
            Meaning::Fatal => self.fatal_signals = self.fatal_signals.with(signal),
            Meaning::Resume => foreground::pass_if_stdin_is_terminal(front, Some(self.group)),
            Meaning::Reload | Meaning::Ignored | Meaning::Notice | Meaning::Suspend => {}
        }
        match meaning {
            _ if is_typed => self.signal_job(signal),
            Meaning::Notice | Meaning::Suspend | Meaning::Resume => self.signal_job(signal),
            Meaning::Stop | Meaning::Reload => self.signal_service(signal, meaning),
            Meaning::Fatal | Meaning::Ignored if self.exit_code.is_none() => self.signal_command(signal),
            Meaning::Fatal | Meaning::Ignored => self.signal_service(signal, Meaning::Reload),
        }
    }

    /// Stops the processes of a command that died of a forwarded signal. It was probably their wrapper.
    pub(super) fn command_died_of(&mut self, signal: Signal) {
        match self.phase {
            Phase::Running if self.fatal_signals.contains(signal) => {
                self.was_told_to_end = true;
                self.begin_stop(Signal::TERM, self.stop_timeout());
                self.signal_service(Signal::TERM, Meaning::Stop);
            }
            // A shell with an exit trap catches the signal, and then dies of it.
            Phase::Stopping { signal: sent } if sent == signal && self.service.is_empty() => {
                self.begin_stop(signal, None);
                self.signal_service(signal, Meaning::Stop);
            }
            _ => {}
        }
    }

    /// Acts on the limits that are over.
    pub(super) fn enforce_limits(&mut self) {
        let is_at_work = matches!(self.phase, Phase::Running | Phase::Stopping { .. });
        if let Some(Limit { length, .. }) = self.max_time.take_if(Limit::is_over).filter(|_| is_at_work) {
            (self.has_timed_out, self.leaves_services) = (true, false);
            self.stop_with(format!("the command has run for {length:?} (--max-time); stopping it"));
        }
        if let Some(Limit { length, option, .. }) = self.stop_limit.take_if(Limit::is_over) {
            self.leaves_services = false;
            self.keeper.warn(format!(
                "the command has not ended {length:?} after the request to stop ({option}); killing it"
            ));
            self.kill_all(EndReason::Normal);
        }
    }

    /// Stops the command although no signal has asked for that. It is killed after `--stop-timeout`, or else after `--grace`.
    pub(super) fn stop_with(&mut self, warning: String) {
        self.keeper.warn(warning);
        let limit = self.stop_timeout().unwrap_or_else(|| Limit::start("--grace", self.margins.grace));
        self.begin_stop(Signal::TERM, Some(limit));
        self.signal_service(Signal::TERM, Meaning::Stop);
        // A suspended process cannot react to SIGTERM.
        self.signal_job(Signal::CONT);
    }

    fn stop_timeout(&self) -> Option<Limit> {
        self.keeper.stop_timeout().map(|length| Limit::start("--stop-timeout", length))
    }

    /// Records a request to stop, and the processes to wait for. A later request never extends the limit.
    fn begin_stop(&mut self, signal: Signal, limit: Option<Limit>) {
        self.stop_limit = self.stop_limit.into_iter().chain(limit).min_by_key(|limit| limit.end);
        if matches!(self.phase, Phase::Running | Phase::Stopping { .. }) {
            let tree = descendants::all();
            let service = self.recipients(&tree, signal, Meaning::Stop).service;
            self.service.extend(
                service.into_iter().filter(|process| process.local_pid() != Some(self.group)).cloned(),
            );
            self.phase = Phase::Stopping { signal };
        }
    }

    /// Sends a stop or reload signal to the command, or to the service behind it.
    fn signal_service(&self, signal: Signal, meaning: Meaning) {
        let tree = descendants::all();
        let Recipients { mut wrappers, service } = self.recipients(&tree, signal, meaning);
        if service.is_empty() {
            return self.signal_command(signal);
        }
        if meaning == Meaning::Reload {
            wrappers.clear();
        }
        for process in wrappers.iter().chain(&service) {
            let _ = process.send(signal);
        }
    }

    fn recipients<'a>(&self, tree: &'a [Process], signal: Signal, meaning: Meaning) -> Recipients<'a> {
        let search = Search { tree, signal, meaning, is_shell: Process::is_shell };
        let mut tops = tree.iter().filter(|process| !tree.iter().any(|parent| parent.pid == process.parent));
        match self.exit_code {
            _ if self.leaves_services && meaning == Meaning::Stop => Recipients::default(),
            None => search.under(tops.find(|process| process.local_pid() == Some(self.group))),
            Some(_) => search.under(tops),
        }
    }

    pub(super) fn signal_command(&self, signal: Signal) {
        // Once the command was waited for, its process id may be used again.
        if self.exit_code.is_none() {
            let _ = kill_process(self.group, signal);
        }
    }

    pub(super) fn signal_group(&self, signal: Signal) {
        // The same holds for the group. But where descendants cannot be found, it is the only way to reach them.
        if self.exit_code.is_none() || !cfg!(target_os = "linux") {
            let _ = kill_process_group(self.group, signal);
        }
    }

    /// Signals the command's process group, or the processes that the command has left.
    pub(super) fn signal_job(&self, signal: Signal) {
        self.signal_group(signal);
        if self.exit_code.is_some() {
            descendants::signal_all(signal, None);
        }
    }
}
