//! Carries out the decisions of [`Stop`](super::Stop): signals and messages.

use redlock::{Instant, LostReason};
use rustix::process::Signal;

use super::{EndReason, Supervisor};
use crate::supervise::keeper::lease::Lease;
use crate::supervise::keeper::recipients::{Reach, Recipients, steps};
use crate::supervise::keeper::stop::{Action, Alive, Cause, Limit, Stage};
use crate::supervise::signal_rule::Meaning;
use crate::supervise::system;
use crate::supervise::system::descendants::Delivery;
use crate::supervise::system::process::Process;

impl<L: Lease> Supervisor<'_, L> {
    /// Takes the step that is due.
    pub(super) fn advance_stop(&mut self) {
        if self.stop.stage() == Stage::Killed {
            // A process may have started another one just before its death.
            self.kill_all(EndReason::Normal);
            return;
        }

        // The listener may yet report a key that has ended the command. The other processes are no orphans then.
        if self.exit_code.is_some() && self.listener.is_some() {
            return;
        }
        // So may the front, but it must not delay a stop that has begun.
        if self.stop.stage() == Stage::Running && self.awaits_reports() {
            return;
        }

        let is_serving = self.exit_code.is_none() || self.service.iter().any(Process::is_alive);
        if is_serving && self.exit_code.is_some() && self.needs_time_limit() {
            self.stop.limit_wait(Instant::now());
        }

        let alive = if is_serving { Alive::Service } else { Alive::Others };
        let Some(action) = self.stop.step(alive, Instant::now()) else { return };
        match action {
            Action::TerminateSteps => self.terminate_steps(),
            Action::TerminateAll if is_serving => self.interrupt_clean_up(),
            Action::TerminateAll => {
                self.terminate_all();
            }
            Action::TerminateOrphans => self.terminate_orphans(),
            Action::Kill(limit) => self.kill_at_limit(limit),
        }
    }

    /// Names the processes that keep the lock, although a key has ended the command itself.
    pub(super) fn explain_wait(&mut self) {
        let is_due = self.explain_at.is_some_and(|at| Instant::now() >= at);
        if !is_due || self.exit_code.is_none() || self.stop.stage() != Stage::Requested {
            return;
        }

        self.explain_at = None;
        let mut awaited = self.processes();
        awaited.retain(|process| self.service.iter().any(|known| known.is(process)));
        if awaited.is_empty() {
            return;
        }

        let names: Vec<String> = awaited.iter().map(Process::to_string).collect();
        self.front.info(format!(
            "waits: the command has ended, but the lock is kept for {}; end these processes, or limit the wait with --stop-timeout",
            names.join(", ")
        ));
    }

    /// Whether the wait for the processes that an exited command has left must not be endless.
    fn needs_time_limit(&self) -> bool {
        // A handler is no promise to exit: many servers take SIGHUP for a reload.
        if self.is_unattended {
            return true;
        }

        // The background jobs of a script ignore Ctrl-C, and may look like processes that clean up.
        !system::SHOWS_HANDLERS && self.stop_signal != Some(Signal::TERM)
    }

    /// Records a request to stop, and the processes to wait for. Call it before the signal is sent. Returns all processes,
    /// because a second search would use up time of the clean-up.
    pub(super) fn begin_stop(&mut self, cause: Cause, signal: Signal) -> Vec<Process> {
        let is_first = self.stop.stage() == Stage::Running;
        self.stop.request(cause, Instant::now());
        self.stop_signal = Some(signal);

        let tree = self.processes();
        let mut service = self.recipients(&tree, signal, Meaning::Stop).service;

        // Later processes may belong to the clean-up.
        if is_first {
            self.steps = steps(&tree, &service, Reach::All, Process::is_shell).into_iter().cloned().collect();
        }

        // A signal to the whole group is a request to each process in it.
        if cause == Cause::Signal {
            for process in &tree {
                if !self.has_received(process, signal) {
                    continue;
                }
                if signal == Signal::TERM {
                    self.terminated.push(process.clone());
                }
                if !process.ignored.contains(signal) {
                    service.push(process);
                }
            }
        }

        // The command itself needs no entry, because its exit code shows its end.
        service.retain(|process| process.local_pid() != Some(self.command));
        self.service.extend(service.into_iter().cloned());
        tree
    }

    /// Stops the command although no signal has asked for that. As under timeout(1), a script's step is interrupted.
    pub(super) fn stop_with(&mut self, cause: Cause, warning: impl Into<String>) {
        self.front.warn(warning);
        self.leaves_services = false;

        let tree = self.begin_stop(cause, Signal::TERM);
        let Recipients { wrappers, service } = self.recipients(&tree, Signal::TERM, Meaning::Stop);
        if service.is_empty() {
            self.terminate_command(&tree);
        }

        // A script that has got SIGTERM before may be cleaning up. Steps that it has started since are spared.
        let mut current_steps = steps(&tree, &service, Reach::Foreground, Process::is_shell);
        if service.iter().any(|process| self.was_terminated(process)) {
            current_steps.retain(|step| self.steps.iter().any(|known| known.is(step)));
        }
        self.service.extend(current_steps.iter().copied().cloned());

        self.terminate(wrappers.into_iter().chain(service).chain(current_steps));
        self.resume_stopped();
    }

    /// Sends SIGTERM to the command itself, even if the tree does not show it.
    fn terminate_command(&mut self, tree: &[Process]) {
        if let Some(command) = self.command_in(tree) {
            self.terminate([command]);
        } else {
            self.signal_command(Signal::TERM);
        }
    }

    /// Stops the command within the lock's validity. Others get the lock only after that.
    pub(super) fn stop_before_expiry(&mut self, reason: Option<LostReason>, warning: &str) {
        self.set_reason(EndReason::LockLost(reason));

        let deadline = self.lease.valid_until().saturating_sub(self.margins.kill);
        self.stop_with(Cause::LockEnds(deadline), warning);
    }

    /// Interrupts the steps of scripts, so that their traps can run. The stop then waits for these steps too.
    fn terminate_steps(&mut self) {
        let steps = std::mem::take(&mut self.steps);
        self.terminate(&steps);
        self.service.extend(steps);
    }

    /// Terminates the processes of a service that has not ended. It may still exit with 0, so this needs a warning.
    fn interrupt_clean_up(&mut self) {
        let interrupted = self.terminate_all().join(", ");
        let Some(Limit { length, option, .. }) = self.stop.limit() else { return };
        if interrupted.is_empty() {
            return;
        }

        self.front.warn(format!(
            "the command has used most of its {length:.1?} to stop ({option}); sending SIGTERM to {interrupted}"
        ));
    }

    fn terminate_orphans(&mut self) {
        let left = self.terminate_all().join(", ");
        if left.is_empty() {
            return;
        }

        self.front.warn(format!(
            "the command has ended, and left running: {left}. Stopping these processes, \
             because they may rely on the lock; `redlock run --close` leaves them running"
        ));
    }

    /// Kills the command because only the kill margin is left of the lock's validity.
    pub(super) fn kill_before_expiry(&mut self) {
        let was_killed = self.stop.stage() == Stage::Killed;
        self.kill_all(EndReason::LockLost(None));

        if !was_killed {
            self.front
                .warn("the command has not ended, and its lock is about to expire (--grace); killing it");
        }
    }

    fn kill_at_limit(&mut self, limit: Limit) {
        let killed = self.kill_all(EndReason::Normal).join(", ");

        let Limit { length, option, .. } = limit;
        let colon = if killed.is_empty() { "" } else { ": " };
        self.front.warn(format!(
            "the command has not ended {length:?} after the request to stop ({option}); killing it{colon}{killed}"
        ));
    }

    fn was_terminated(&self, process: &Process) -> bool {
        self.terminated.iter().any(|known| known.is(process))
    }

    /// Sends SIGTERM to those that have not got it yet, and returns their names. A second SIGTERM often aborts a clean-up.
    fn terminate<'p>(&mut self, processes: impl IntoIterator<Item = &'p Process>) -> Vec<String> {
        let mut names = Vec::new();
        for process in processes {
            if self.was_terminated(process) {
                continue;
            }

            if process.send(Signal::TERM).is_ok() {
                self.terminated.push(process.clone());
                names.push(process.to_string());
            }
        }
        names
    }

    /// Sends SIGTERM to every process that has not got it yet, and returns their names.
    fn terminate_all(&mut self) -> Vec<String> {
        self.leaves_services = false;

        let names = self.terminate(&self.processes());
        self.resume_stopped();
        names
    }

    /// Continues the processes that are suspended, so that they can react to their signal.
    pub(super) fn resume_stopped(&self) {
        for process in self.processes().iter().filter(|process| process.may_be_stopped) {
            let _ = process.send(Signal::CONT);
        }
    }

    /// Kills everything, and returns the names. Repeated until nothing is left, since processes may start others meanwhile.
    pub(super) fn kill_all(&mut self, reason: EndReason) -> Vec<String> {
        let is_new_loss = self.reason == EndReason::Normal && matches!(reason, EndReason::LockLost(_));
        self.set_reason(reason);
        self.leaves_services = false;

        // The search for orphans comes before the signal to their group, so that it finds their names.
        if self.exit_code.is_none() && system::ADOPTS_ORPHANS {
            self.signal_led_group(Signal::KILL);
        }
        let Delivery { signalled, refused } = self.killer.kill_all();
        self.signal_led_group(Signal::KILL);

        if let EndReason::LockLost(Some(reason)) = reason
            && self.stop.stage() != Stage::Killed
        {
            let killed = if refused.is_empty() { "; the command was killed" } else { "" };
            self.front.warn(format!("the lock was lost: {reason}{killed}"));
        }
        self.stop.kill();
        if is_new_loss {
            self.report_renewal_error();
        }

        // Waiting for processes that cannot be killed helps only while the lock keeps others out.
        self.record_unkillable(refused);
        let has_only_unkillable = !self.unkillable.is_empty() && signalled.is_empty();
        self.is_given_up = has_only_unkillable && !self.lease.is_valid();

        signalled.iter().filter(|process| !self.is_listener(process)).map(Process::to_string).collect()
    }

    /// Records the processes that have refused SIGKILL, and reports the first refusal.
    fn record_unkillable(&mut self, refused: Vec<String>) {
        if !refused.is_empty() && self.unkillable.is_empty() {
            // The front could not kill them either, and would believe that the keeper is dead.
            self.front.set_free();
            if self.reason == EndReason::Normal {
                self.front.warn(format!("cannot kill {}; keeping the lock meanwhile", refused.join(", ")));
            }
        }

        self.unkillable = refused;
    }
}
