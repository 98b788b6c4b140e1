//! Supervises a command in its caller's process group (`--foreground`). The kernel does the job control there.

use std::time::Duration;

use redlock::Instant;
use rustix::process::Signal;

use super::Supervisor;
use crate::signal_mask::without_signals;
use crate::supervise::ipc::messages::{Received, Target, ToFront};
use crate::supervise::keeper::lease::Lease;
use crate::supervise::keeper::stop::Stage;
use crate::supervise::options::grouping::Grouping;
use crate::supervise::signal_rule::Workload;
use crate::supervise::system::process::Process;
use crate::supervise::system::{descendants, tty};

/// The longest wait for the front's remaining reports. Only a stopped front takes so long.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

impl<L: Lease> Supervisor<'_, L> {
    pub(super) fn shares_group(&self) -> bool {
        self.front.grouping() == Grouping::Caller
    }

    /// Signals the command's processes in the shared group, and none of the caller's.
    pub(super) fn signal_own_members(&self, signal: Signal) {
        // Children come first. The witness of a nested run must have the signal before its front asks.
        for process in self.processes().iter().rev().filter(|process| self.is_member(process)) {
            let _ = process.send(signal);
        }
    }

    /// Asks the front for the signals that it has yet to report. One of them may have ended the command.
    pub(super) fn request_reports(&mut self) {
        if self.shares_group() {
            self.reports_due = Some(Instant::now().saturating_add(REPORT_TIMEOUT));
            self.front.send(&ToFront::Flush);
        }
    }

    pub(super) fn awaits_reports(&self) -> bool {
        if !self.has_front || self.stop.stage() == Stage::Killed {
            return false;
        }

        self.reports_due.is_some_and(|due| Instant::now() < due)
    }

    /// Makes up for a keeper of `elect`, which stays in the session for later terms. The kernel takes it for a shell, and
    /// so never treats the caller's group as orphaned.
    pub(super) fn advance_orphaned_group(&mut self) {
        let is_in_session = self.shares_group() && self.front.workload() == Workload::Service;
        if !is_in_session || !self.front.had_terminal() || self.stop.stage() == Stage::Killed {
            return;
        }
        if self.has_front {
            return self.hang_up_if_abandoned();
        }

        // No term follows. A clean-up must not wait for a terminal that nobody can give it.
        if without_signals(|| self.terminal.detach()) {
            self.resume_stopped();
        }
    }

    /// Sends SIGHUP and SIGCONT to a suspended service whose shell has gone. The caller's processes get these signals from the
    /// kernel once the command has ended.
    fn hang_up_if_abandoned(&mut self) {
        if tty::is_foreground(self.group) {
            return;
        }

        let Some(front) = Process::own().and_then(|keeper| Process::with_id(keeper.parent)) else { return };
        if !self.is_member(&front) || !front.may_be_stopped || !descendants::is_in_orphaned_group(&front) {
            return;
        }

        self.forward(Received { signal: Signal::HUP, target: Target::CallerGroup, has_hung_up: true });
        let _ = front.send(Signal::CONT);
    }
}
