//! Carries out the decisions of the [`Lifecycle`], and passes signals on to the command.

use redlock::{Held, Instant, LockState};
use rustix::process::Signal;

use super::front_link::FrontLink;
use super::history::{History, Suspension};
use super::lifecycle::{Action, EndReason, Event, KillNotice, Lifecycle, Validity};
use super::stop::{Alive, Limit, Scope, Stage};
use super::tree::Tree;
use crate::exit;
use crate::supervise::ipc::messages::{Received, Target, ToFront};
use crate::supervise::signal_rule::{self, Meaning, Workload};
use crate::supervise::system::descendants::{self, Delivery};
use crate::supervise::system::{self, process::Process};

/// How a command has ended. All its processes have exited, except those that cannot be killed.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The command's own exit code; 128 + N if signal N has ended it, and 124 if it has run for too
    /// long. It is never 0 if a process had to be killed, or if work that the command has left behind
    /// had to be stopped.
    pub(crate) exit_code: u8,
    pub(crate) reason: EndReason,
    /// Whether a signal has asked redlock to stop.
    pub(crate) was_stop_requested: bool,
    pub(crate) ending: Ending,
}

/// How the lock must end after the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The command has finished, or a leader was asked to stop.
    Release,
    /// A job was stopped before it had succeeded, so a takeover delay applies.
    Stopped,
    /// The command was interrupted against its will, so a takeover delay applies.
    CutShort,
    /// Processes run on, because they could not be killed. The keys must stay until they expire.
    Expire,
}

impl Outcome {
    /// Whether the command itself was killed or has failed its check, and nobody wants this process
    /// to exit quickly.
    pub(crate) fn is_broken(&self) -> bool {
        self.ending == Ending::CutShort && self.reason == EndReason::Normal && !self.was_stop_requested
    }
}

pub(super) struct Supervisor<'a> {
    pub(super) held: &'a Held,
    pub(super) front: &'a mut FrontLink,
    pub(super) lifecycle: Lifecycle,
    pub(super) history: History,
    pub(super) tree: Tree,
}

impl Supervisor<'_> {
    /// The present validity. A renewal extends it.
    pub(super) fn validity(&self) -> Validity {
        Validity { is_held: self.held.is_valid(), until: self.held.valid_until() }
    }

    pub(super) fn handle(&mut self, event: Event) {
        for action in self.lifecycle.handle(event, self.validity(), Instant::now()) {
            match action {
                Action::FindService { signal, is_first } => {
                    self.tree.find_service(signal, is_first, self.lifecycle.leaves_services);
                    if self.tree.service().iter().any(|process| self.tree.is_work(process)) {
                        self.handle(Event::WorkStopped);
                    }
                }
                Action::TerminateService { is_first } => self.tree.terminate_service(is_first),
                Action::Inspect => self.handle(Event::Inspected(self.inspect())),
                Action::Terminate(scope) => self.terminate(scope),
                Action::Kill(notice) => self.kill(notice),
                Action::ClearDeadline => self.front.set_free(),
                Action::ReportRenewalError => {
                    let Some(error) = self.held.renewal_error() else { continue };
                    self.front.warn(error.to_string());
                }
                Action::Warn(text) => self.front.warn(text),
            }
        }
    }

    fn kill(&mut self, notice: Option<KillNotice>) {
        let Delivery { mut signalled, refused } = self.tree.kill();
        if let Some(KillNotice::Loss(reason)) = notice {
            let mut warning = format!("the lock was lost: {reason}");
            if refused.is_empty() {
                warning += "; the command was killed";
                warning += descendants::kill_caveat();
            }
            self.front.warn(warning);
        }
        self.handle(Event::Killed { has_hit_any: !signalled.is_empty(), refused });

        if let Some(KillNotice::Limit(Limit { length, option, .. })) = notice {
            signalled.retain(|process| !self.tree.is_listener(process));
            let killed =
                if signalled.is_empty() { String::new() } else { format!(": {}", names(&signalled)) };
            self.front.warn(format!(
                "the command has not ended {length:?} after the request to stop ({option}); killing it{killed}"
            ));
        }
    }

    fn terminate(&mut self, scope: Scope) {
        let mut idle_readers = Vec::new();
        if scope == Scope::Orphans && self.lifecycle.has_succeeded_by_itself() {
            idle_readers = self.tree.record_readers_with_complete_input();
        }

        let processes = match scope {
            Scope::Steps => return self.tree.terminate_steps(),
            Scope::LogReaders => self.tree.log_readers(),
            Scope::All(_) | Scope::Rest | Scope::Orphans => self.tree.all_but_log_readers(),
        };

        // The group of a process is unknown once it has died.
        let is_idle = |process: &Process| idle_readers.iter().any(|reader| reader.is(process));
        if processes.iter().any(|process| self.tree.is_work(process) && !is_idle(process)) {
            self.handle(Event::WorkStopped);
        }

        let names = names(self.tree.terminate(&processes));
        self.tree.resume_stopped();

        // An interrupted service may still exit with 0, so it needs a warning.
        match scope {
            Scope::All(Limit { length, option, .. }) if !names.is_empty() => self.front.warn(format!(
                "the command has used most of the {length:.1?} allowed for stopping ({option}); sending \
                 SIGTERM to {names}"
            )),
            Scope::Orphans if !names.is_empty() => self.front.warn(format!(
                "the command has ended, but left processes running: {names}. Stopping them, because they \
                 may rely on the lock. Let the script wait for its work, as in `./upload & pid=$!` and later \
                 `wait \"$pid\"`, and kill its helpers; `redlock run --close` leaves them running"
            )),
            _ => {}
        }
    }

    fn inspect(&self) -> Alive {
        if !self.tree.has_exited {
            return Alive::Service;
        }
        if !self.tree.service().iter().any(Process::is_alive) {
            return Alive::Others;
        }

        // The background jobs of a script ignore Ctrl-C, and may look like processes that clean up.
        let may_be_deaf = !system::shows_handlers() && self.lifecycle.stop_signal != Some(Signal::TERM);
        // A handler is no promise to exit either: many servers take SIGHUP for a reload.
        if may_be_deaf || self.history.is_unattended { Alive::Straggler } else { Alive::Service }
    }

    /// Notifies the front that the command has ended.
    pub(super) fn finish(self) -> Outcome {
        // A loss counts even if the command has just exited with 0. Its last step may have
        // overlapped with the next holder.
        let reason = match (self.lifecycle.reason, self.held.state()) {
            (EndReason::Normal, LockState::Lost(loss)) => EndReason::LockLost(Some(loss)),
            (reason, _) => reason,
        };

        let ending = if self.lifecycle.is_given_up {
            self.front.warn(descendants::cannot_kill(&self.lifecycle.unkillable));
            Ending::Expire
        } else if self.lifecycle.was_cut_short() {
            Ending::CutShort
        } else if self.lifecycle.was_stopped() {
            Ending::Stopped
        } else {
            Ending::Release
        };
        self.front.set_free();

        Outcome {
            exit_code: self.lifecycle.final_exit_code(),
            reason,
            was_stop_requested: self.history.was_stop_requested,
            ending,
        }
    }

    /// Whether the job may stay suspended. It needs a front that resumes it, and must not be due to
    /// end by force.
    pub(super) fn may_be_suspended(&self) -> bool {
        self.front.is_alive && !self.lifecycle.is_forced()
    }

    /// Kills the command, unless it has just begun to clean up after a key. It keeps the lock for
    /// that.
    pub(super) fn front_died(&mut self) {
        if !self.history.follows_key(Instant::now()) {
            return self.handle(Event::FrontDied);
        }

        self.history.is_unattended = true;
        self.tree.resume_stopped();
    }

    /// Passes on a signal that the front or the listener has received. A late one has followed the
    /// command's end.
    pub(super) fn forward(&mut self, received: Received, meaning: Meaning, is_late: bool) {
        let Received { signal, target, .. } = received;
        let undoes_own_signal =
            meaning == Meaning::Resume && self.history.suspension == Some(Suspension::Forwarded);
        let is_for_group = match target {
            Target::Front | Target::ByName => false,
            // A service stops its workers in its own order, also after `kill %1`.
            Target::CallerGroup => self.front.rule.workload == Workload::Job || received.is_key(),
            Target::CommandGroup => true,
        };

        self.tree.record_signal(signal, target, is_for_group);
        self.history.record(received, meaning, Instant::now());
        if meaning == Meaning::Stop {
            self.handle(Event::StopSignal(signal));
        }

        // In a pipeline, the command may have reached the end of its input before Ctrl-C is
        // repeated for it.
        let is_interrupt = is_for_group && signal == Signal::INT && !is_late;
        if is_interrupt && (target == Target::CommandGroup || descendants::find(self.tree.command).is_some())
        {
            self.front.send(&ToFront::Interrupted);
        }

        if is_for_group && (target == Target::CallerGroup || undoes_own_signal) {
            self.tree.signal_group(signal);
        }
        self.signal_recipients(received, meaning);
        if meaning == Meaning::Stop {
            self.tree.resume_stopped();
        }

        // The command's death may be noticed before its cause.
        let has_died_of_it = self.lifecycle.exit_code == Some(exit::signal_code(signal.as_raw()));
        if target == Target::CommandGroup && has_died_of_it {
            self.command_died_of(signal);
        }
    }

    /// Sends the signal to those that the rule names, unless they have got it with the group.
    fn signal_recipients(&mut self, received: Received, meaning: Meaning) {
        let signal = received.signal;
        let leaves_services = self.lifecycle.leaves_services;
        let tree = &mut self.tree;

        match meaning {
            // A key is only for the group, and not for the background jobs of an interactive shell.
            _ if received.is_key() && !tree.has_exited => tree.signal_command(signal),
            Meaning::Notice | Meaning::Suspend | Meaning::Resume => tree.signal_job(signal),
            Meaning::Stop | Meaning::Reload => tree.signal_service(signal, meaning, leaves_services),
            Meaning::Fatal | Meaning::Ignored if !tree.has_exited => tree.signal_command(signal),
            // A service that has outlived the command gets it as it would get a reload.
            Meaning::Fatal | Meaning::Ignored => {
                tree.signal_service(signal, Meaning::Reload, leaves_services)
            }
        }
    }

    /// Stops the processes of a command that died of a forwarded signal. It was probably their
    /// wrapper.
    pub(super) fn command_died_of(&mut self, signal: Signal) {
        self.explain_fatal_reload(signal);

        // A signal such as SIGUSR1 becomes a request to stop only now. The other processes get the
        // usual one.
        if self.lifecycle.stop.stage() == Stage::Running && self.history.fatal_signals.contains(signal) {
            self.history.was_stop_requested = true;
            return self.stop_service(Signal::TERM);
        }

        // A shell with an exit trap catches the signal, and then dies of it. It was mistaken for
        // the service.
        let was_only_recipient = self.lifecycle.stop_signal == Some(signal) && self.tree.service().is_empty();
        if was_only_recipient && self.lifecycle.stop.is_up_to_service() {
            self.stop_service(signal);
        }
    }

    /// Warns if a reload signal has ended a wrapper, because the service behind it was not found.
    fn explain_fatal_reload(&mut self, signal: Signal) {
        if system::shows_handlers() || !self.history.reload_signals.take(signal) {
            return;
        }

        // A command that leaves nothing behind was the service itself.
        if self.tree.processes().is_empty() {
            return;
        }

        self.front.warn(format!(
            "the command died of SIG{}. This system does not show which processes have handlers, so \
             the signal cannot reach a service behind a script; start the service with `exec`",
            signal_rule::name(signal)
        ));
    }

    fn stop_service(&mut self, signal: Signal) {
        self.handle(Event::StopSignal(signal));
        self.tree.signal_service(signal, Meaning::Stop, self.lifecycle.leaves_services);
    }

    /// Names the processes that keep the lock, although a key has ended the command itself.
    pub(super) fn explain_wait(&mut self) {
        let is_due = self.history.explain_at.is_some_and(|at| Instant::now() >= at);
        if !is_due || !self.tree.has_exited || self.lifecycle.stop.stage() != Stage::Requested {
            return;
        }

        self.history.explain_at = None;
        let mut awaited = self.tree.processes();
        awaited.retain(|process| self.tree.service().iter().any(|known| known.is(process)));
        if awaited.is_empty() {
            return;
        }

        self.front.info(format!(
            "waits: the command has ended, but the lock stays held until these processes exit: {}; \
             end them, or limit the wait with --stop-timeout",
            names(&awaited)
        ));
    }
}

fn names(processes: &[Process]) -> String {
    processes.iter().map(Process::to_string).collect::<Vec<_>>().join(", ")
}
