//! Watches a command from its start to its end: signals, job control, loss of the lock, and processes that it leaves running.
//!
//! A lost lock is reported even if the command exits with 0. Many commands do so on SIGTERM, and their last
//! step may have overlapped with the next holder.

mod caller_group;
mod forwarding;
mod job_control;
mod stopping;

use std::io;
use std::time::Duration;

use redlock::{Instant, LostReason};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::front_link::FrontLink;
use super::job::{Job, Started};
use super::lease::Lease;
use super::stop::{Cause, Stage, Stop};
use crate::exit;
use crate::supervise::ipc::messages::ToFront;
use crate::supervise::options::margins::Margins;
use crate::supervise::system::process::{Process, group_of};
use crate::supervise::system::signals::SignalSet;
use crate::supervise::system::{self, descendants};
use crate::supervise::terminal::listener::Listener;
use crate::supervise::terminal::loan::Loan;

/// How a command has ended. All its processes have exited, except those that cannot be killed.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The command's own exit code; 128 + N if signal N has ended it, and 124 if it has run for too long. It is
    /// never 0 if a process had to be killed.
    pub(crate) exit_code: u8,
    pub(crate) reason: EndReason,
    /// Whether a signal has asked redlock to stop.
    pub(crate) was_stop_requested: bool,
    /// Whether processes run on, because they could not be killed.
    pub(crate) has_survivors: bool,
    /// Whether a renewal had failed when the command was stopped for its lock.
    pub(crate) was_cut_off: bool,
}

/// Why a command has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndReason {
    /// By itself, or by a signal.
    Normal,
    /// The lock was lost, for this reason. Without a reason, the command was ended shortly before the loss.
    LockLost(Option<LostReason>),
    /// The front died.
    FrontDied,
}

/// How often to check on processes that are about to end.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Job {
    /// Runs the command under a lease, until it and everything that it has started have ended.
    ///
    /// Not cancel safe: if the future is dropped, the command runs on until this process ends.
    pub(crate) async fn run<L: Lease>(
        &self,
        lease: &L,
        margins: Margins,
        front: &mut FrontLink,
    ) -> io::Result<Outcome> {
        self.run_watched(lease, margins, front, std::future::pending()).await
    }

    /// As [`run`](Self::run), but stops the command when `watch` completes with a reason. `watch` is dropped as soon as the command
    /// ends or gets a request to stop.
    pub(crate) async fn run_watched<L: Lease>(
        &self,
        lease: &L,
        margins: Margins,
        front: &mut FrontLink,
        watch: impl Future<Output = String>,
    ) -> io::Result<Outcome> {
        let mut watch = Some(Box::pin(watch));
        let mut children = signal(SignalKind::child())?;
        let mut supervisor = Supervisor::start(self, lease, margins, front)?;

        // Both events stay ready once they have happened, so each is handled only once.
        let mut awaits_loss = true;
        let mut awaits_kill_margin = true;

        loop {
            let has_processes = supervisor.reap();
            let has_ended = !has_processes && supervisor.listener.is_none() && !supervisor.awaits_reports();
            if has_ended || supervisor.is_given_up {
                return Ok(supervisor.finish());
            }

            supervisor.advance(has_processes);
            if watch.is_some() && supervisor.stop.stage() != Stage::Running {
                watch = None;
                supervisor.front.send(&ToFront::Stopping);
            }

            let pause = if has_processes { supervisor.pause() } else { POLL_INTERVAL };
            let may_warn = supervisor.reason == EndReason::Normal && supervisor.stop.stage() != Stage::Killed;

            // The events of the lease come first, so that no flood of signals can delay them.
            tokio::select! {
                biased;
                reason = lease.lost(), if awaits_loss => {
                    awaits_loss = false;
                    if reason == Some(LostReason::Revoked) {
                        // Others stay out until the validity ends. The time limit of the stop kills before that.
                        awaits_kill_margin = false;
                        supervisor.stop_before_expiry(reason, "the lock was revoked; stopping the command");
                    } else {
                        supervisor.kill_all(EndReason::LockLost(reason));
                    }
                }
                () = lease.at_risk(margins.kill), if has_processes && awaits_kill_margin => {
                    awaits_kill_margin = false;
                    supervisor.kill_before_expiry();
                }
                () = lease.at_risk(margins.terminate()), if has_processes && may_warn => {
                    let warning = "the lock could not be renewed; stopping the command before the lock expires";
                    supervisor.stop_before_expiry(None, warning);
                    supervisor.report_renewal_error();
                }

                received = or_pending(supervisor.listener.as_mut().map(Listener::next)) => match received {
                    Some(signal) => supervisor.handle_terminal_signal(signal),
                    None => supervisor.listener = None,
                },
                message = supervisor.front.next(), if supervisor.has_front => match message {
                    Some(message) => supervisor.handle_message(message),
                    None => supervisor.front_died(),
                },
                _ = children.recv() => {}
                why = or_pending(watch.as_mut()) => {
                    supervisor.stop_with(Cause::Failure, format!("{why}; stopping the command"));
                }
                () = sleep(pause) => {}
            }
        }
    }
}

/// Awaits the future. Never completes if there is none.
async fn or_pending<T>(future: Option<impl Future<Output = T>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

/// The state of one run of the command.
struct Supervisor<'a, L> {
    lease: &'a L,
    margins: Margins,
    front: &'a mut FrontLink,
    command: Pid,
    /// The process group in which the command has started. It may be the caller's, so never signal it as a whole.
    group: Option<Pid>,
    terminal: Loan,
    /// Runs on a terminal, until the command itself has ended.
    listener: Option<Listener>,
    /// The signals that last went to the command's whole group.
    group_signals: SignalSet,
    /// Until when the front may report a signal that has ended a command in the caller's group.
    reports_due: Option<Instant>,
    /// Whether the front is alive.
    has_front: bool,
    /// Whether the terminal or the front is gone, so that nobody would notice a stop that never ends.
    is_unattended: bool,
    /// The time of the latest request to stop, if that was a key.
    interrupted_at: Option<Instant>,
    /// When to say which processes keep the lock after a key.
    explain_at: Option<Instant>,
    /// Whether processes may outlive the command (`--close`). A forced stop ends that.
    leaves_services: bool,
    /// Known once the command itself has ended.
    exit_code: Option<u8>,
    reason: EndReason,
    stop: Stop,
    killer: descendants::Killer,
    /// Processes that cannot be killed, such as those of other users.
    unkillable: Vec<String>,
    /// Only such processes are left, and the lock is lost anyway.
    is_given_up: bool,
    was_cut_off: bool,
    was_stop_requested: bool,
    /// The forwarded signals that count as a request to stop if the command dies of them.
    fatal_signals: SignalSet,
    /// The processes behind the command that got a request to stop.
    service: Vec<Process>,
    /// The steps that scripts were running at the first request to stop.
    steps: Vec<Process>,
    /// The processes that have got SIGTERM.
    terminated: Vec<Process>,
    /// The lengths of `service` and `terminated` before the latest signal to the command's group.
    lengths_before_report: (usize, usize),
    /// The signal of the latest request to stop.
    stop_signal: Option<Signal>,
    /// Whether the job has got SIGTSTP, and no SIGCONT since.
    is_suspending: bool,
    /// Whether that SIGTSTP came from this process, and so may have overtaken a SIGCONT to the group.
    has_sent_suspension: bool,
    /// The deadline and the length of `--max-time`.
    max_time: Option<(Instant, Duration)>,
    has_timed_out: bool,
}

impl<'a, L: Lease> Supervisor<'a, L> {
    /// Starts the command, and reports its process id to the front.
    fn start(job: &Job, lease: &'a L, margins: Margins, front: &'a mut FrontLink) -> io::Result<Self> {
        let Started { command, group, terminal, listener } = job.start(lease.token(), front)?;
        system::track_group(Some(command));
        front.send(&ToFront::Started(command.as_raw_pid()));

        Ok(Self {
            lease,
            margins,
            stop: Stop::new(margins.grace, front.stop_timeout()),
            front,
            command,
            group,
            terminal,
            listener,
            group_signals: SignalSet::default(),
            reports_due: None,
            has_front: true,
            is_unattended: false,
            interrupted_at: None,
            explain_at: None,
            leaves_services: job.leaves_services,
            exit_code: None,
            reason: EndReason::Normal,
            killer: descendants::Killer::default(),
            unkillable: Vec::new(),
            is_given_up: false,
            was_cut_off: false,
            was_stop_requested: false,
            fatal_signals: SignalSet::default(),
            service: Vec::new(),
            steps: Vec::new(),
            terminated: Vec::new(),
            lengths_before_report: (0, 0),
            stop_signal: None,
            is_suspending: false,
            has_sent_suspension: false,
            max_time: job.max_time.map(|length| (Instant::now().saturating_add(length), length)),
            has_timed_out: false,
        })
    }

    /// Collects every process that has ended. Returns whether one is left that must be waited for.
    fn reap(&mut self) -> bool {
        system::forget_empty_groups();

        loop {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some((pid, status))) => self.child_changed(pid, status),
                Err(Errno::INTR) => {}
                // Children still run. With `--close`, only the command itself is waited for.
                Ok(None) => return self.exit_code.is_none() || !self.leaves_services,
                // No child is left.
                Err(_) => return !self.leaves_services && system::has_orphans(),
            }
        }
    }

    /// Handles the suspension of any child, and the end of the command itself.
    fn child_changed(&mut self, child: Pid, status: WaitStatus) {
        if let Some(signal) = status.stopping_signal().and_then(Signal::from_named_raw) {
            return self.child_stopped(child, signal);
        }
        if child != self.command {
            return;
        }

        // The listener must not count as a process that the command has left. Later keys arrive through the front.
        self.leave_terminal_to_caller();
        if let Some(listener) = &mut self.listener {
            listener.dismiss();
        }
        self.request_reports();

        if let Some(code) = status.exit_status() {
            self.exit_code = Some(u8::try_from(code).unwrap_or(u8::MAX));
        } else if let Some(number) = status.terminating_signal() {
            self.exit_code = Some(exit::signal_code(number));
            if let Some(signal) = Signal::from_named_raw(number) {
                self.command_died_of(signal);
            }
        }
    }

    /// The running processes of the command.
    fn processes(&self) -> Vec<Process> {
        let mut processes = descendants::all();
        processes.retain(|process| !self.is_listener(process));
        processes
    }

    /// Whether a process is in the group in which the command has started.
    fn is_member(&self, process: &Process) -> bool {
        process.local_pid().is_some_and(|pid| group_of(pid) == self.group)
    }

    fn is_listener(&self, process: &Process) -> bool {
        self.listener_pid().is_some_and(|listener| process.local_pid() == Some(listener))
    }

    /// Does what is due by now.
    fn advance(&mut self, has_processes: bool) {
        // The front kills everything at this deadline, in case this process hangs.
        if self.lease.is_valid() && self.unkillable.is_empty() {
            let deadline = self.lease.valid_until().saturating_sub(self.margins.front_kill());
            self.front.set_until(deadline);
        }

        // A command that has ended in time must reach no limit while its last reports arrive.
        if has_processes {
            self.enforce_max_time();
            self.advance_stop();
        }

        self.explain_wait();
        self.advance_terminal();
        self.advance_orphaned_group();
    }

    /// Stops a command that has reached `--max-time`.
    fn enforce_max_time(&mut self) {
        let Some((deadline, length)) = self.max_time else { return };
        if Instant::now() < deadline {
            return;
        }
        self.max_time = None;

        // In both cases only left-over processes run, or all have got SIGTERM. They have a limit of their own.
        let has_exited_by_itself = self.exit_code.is_some() && self.stop_signal.is_none();
        if has_exited_by_itself || !self.stop.is_up_to_service() {
            return;
        }

        self.has_timed_out = true;
        self.stop_with(
            Cause::Failure,
            format!("the command has run for {length:?} (--max-time); stopping it"),
        );
    }

    /// The longest time until [`advance`](Self::advance) must run again.
    fn pause(&self) -> Duration {
        // No event reports the end of a grandchild, or that the terminal can move. Both need polling.
        let is_ending =
            !self.stop.is_up_to_service() || self.exit_code.is_some() || self.reason != EndReason::Normal;
        let needs_polling = is_ending || self.terminal.is_pending();
        let mut pause = if needs_polling { POLL_INTERVAL } else { self.margins.check_interval() };

        if let Some(deadline) = self.stop.deadline() {
            pause = pause.min(deadline.saturating_since(Instant::now()));
        }
        if let Some((deadline, _)) = self.max_time {
            pause = pause.min(deadline.saturating_since(Instant::now()));
        }
        pause
    }

    fn report_renewal_error(&mut self) {
        if let Some(error) = self.lease.renewal_error() {
            self.was_cut_off = true;
            self.front.warn(error.to_string());
        }
    }

    /// Keeps the first reason, but a loss without a cause may still get one.
    fn set_reason(&mut self, reason: EndReason) {
        let is_open = matches!(self.reason, EndReason::Normal | EndReason::LockLost(None));
        if is_open && reason != EndReason::Normal {
            self.reason = reason;
        }
    }

    /// Returns the terminal to the caller, and notifies the front that the command has ended.
    fn finish(mut self) -> Outcome {
        self.terminal.give_back();

        // The lock may have been lost just as the command ended.
        if let Some(reason) = self.lease.loss()
            && self.reason == EndReason::Normal
        {
            self.reason = EndReason::LockLost(Some(reason));
        }

        if self.is_given_up {
            self.front.warn(descendants::cannot_kill(&self.unkillable));
        }
        self.front.set_free();

        Outcome {
            exit_code: self.final_exit_code(),
            reason: self.reason,
            was_stop_requested: self.was_stop_requested,
            has_survivors: self.is_given_up,
            was_cut_off: self.was_cut_off,
        }
    }

    fn final_exit_code(&self) -> u8 {
        if self.has_timed_out {
            return exit::TIMED_OUT;
        }

        let killed = exit::signal_code(Signal::KILL.as_raw());
        match self.exit_code {
            // A killed process has not finished its work, so this is no success.
            Some(0) if self.stop.stage() == Stage::Killed => killed,
            Some(code) => code,
            None => killed,
        }
    }
}
