//! A command in its caller's process group (`--foreground`). The kernel does the job control there.

use std::time::Duration;

use redlock::Instant;
use rustix::process::Signal;

use crate::signal_mask::without_signals;
use crate::supervise::ipc::messages::{Received, Target, ToFront};
use crate::supervise::keeper::{front_link::FrontLink, stop::Stage, supervisor::Supervisor, tree::Tree};
use crate::supervise::signal_rule::Workload;
use crate::supervise::system::{descendants, process::Process, tty};

/// The longest wait for the front's remaining reports. Only a stopped front takes so long.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct CallerGroup {
    /// Until when the front may report a signal that has ended the command.
    pub(super) reports_due: Option<Instant>,
}

impl CallerGroup {
    pub(super) fn start(workload: Workload, tree: &Tree) -> Self {
        // The kernel takes a parent in the session for a shell, which could continue a suspended
        // job. A service needs that parent for its next term.
        if workload == Workload::Job {
            leave_session(tree);
        }
        Self { reports_due: None }
    }

    pub(super) fn request_reports(&mut self, front: &mut FrontLink) {
        self.reports_due = Some(Instant::now().saturating_add(REPORT_TIMEOUT));
        front.send(&ToFront::Flush);
    }

    pub(super) fn awaits_reports(&self, supervisor: &Supervisor<'_>) -> bool {
        let may_matter = supervisor.front.is_alive && supervisor.lifecycle.stop.stage() != Stage::Killed;
        may_matter && self.reports_due.is_some_and(|due| Instant::now() < due)
    }
}

fn leave_session(tree: &Tree) -> bool {
    without_signals(|| tty::leave_session(tree.group.unwrap_or(tree.command)))
}

/// Makes up for a keeper of `elect`, which stays in the session for later terms. The kernel takes
/// it for a shell, and so never treats the caller's group as orphaned.
pub(super) fn advance_orphaned_group(supervisor: &mut Supervisor<'_>) {
    let is_in_session = supervisor.front.rule.workload == Workload::Service;
    if !is_in_session || !supervisor.front.had_terminal || supervisor.lifecycle.stop.stage() == Stage::Killed
    {
        return;
    }
    if supervisor.front.is_alive {
        return hang_up_if_abandoned(supervisor);
    }

    // No term follows. A clean-up must not wait for a terminal that nobody can give it.
    if leave_session(&supervisor.tree) {
        supervisor.tree.resume_stopped();
    }
}

/// Sends SIGHUP and SIGCONT to a suspended service whose shell has gone. The caller's processes get
/// these signals from the kernel once the command has ended.
fn hang_up_if_abandoned(supervisor: &mut Supervisor<'_>) {
    let tree = &supervisor.tree;
    if tty::is_foreground(tree.group) {
        return;
    }

    let Some(front) = Process::own().and_then(|keeper| Process::with_id(keeper.parent)) else { return };
    if !tree.is_member(&front) || !front.may_be_stopped || !descendants::is_in_orphaned_group(&front) {
        return;
    }

    let received = Received { signal: Signal::HUP, target: Target::CallerGroup, has_hung_up: true };
    let meaning = supervisor.front.meaning(received, tree.running_command());
    supervisor.forward(received, meaning, false);
    let _ = front.send(Signal::CONT);
}
