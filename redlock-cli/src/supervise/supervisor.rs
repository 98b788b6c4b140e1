//! Watches a command from its start to its end: signals, job control, loss of the lock, and processes that it leaves running.
//!
//! A lost lock is reported even if the command exits with 0. Many commands do so on SIGTERM, and their last
//! step may have overlapped with the next holder.

use std::io;
use std::time::Duration;

use redlock::{Instant, LostReason};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, kill_process_group, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::job::Job;
use super::keeper::Keeper;
use super::lease::Lease;
use super::margins::Margins;
use super::messages::{ToFront, ToKeeper};
use super::{Delivery, descendants, foreground, signals};
use crate::exit;

/// How a command has ended. Nothing that it has started runs any more.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The command's own exit code; 128 + N if signal N has ended it.
    pub(crate) exit_code: u8,
    pub(crate) reason: EndReason,
    /// Whether a signal was forwarded that ends processes.
    pub(crate) was_told_to_end: bool,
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
        keeper: &mut Keeper,
    ) -> io::Result<Outcome> {
        let mut children = signal(SignalKind::child())?;
        let group = self.start(lease.token(), keeper.front_group())?;
        let mut supervisor = Supervisor {
            lease,
            margins,
            keeper,
            group,
            leaves_services: self.leaves_services,
            exit_code: None,
            reason: EndReason::Normal,
            phase: Phase::Running,
            unkillable: Vec::new(),
            is_given_up: false,
            was_told_to_end: false,
        };
        let (mut is_lost, mut is_late) = (false, false);
        while supervisor.reap() && !supervisor.is_given_up {
            supervisor.advance();
            let pause = supervisor.pause();
            tokio::select! {
                biased;
                reason = lease.lost(), if !is_lost => {
                    is_lost = true;
                    if reason == Some(LostReason::Revoked) {
                        is_late = true;
                        supervisor.end_revoked();
                    } else {
                        supervisor.kill_all(EndReason::LockLost(reason));
                    }
                }
                () = lease.at_risk(margins.kill), if !is_late => {
                    is_late = true;
                    supervisor.kill_all(EndReason::LockLost(None));
                }
                () = lease.at_risk(margins.terminate()), if supervisor.may_be_terminated() => {
                    supervisor.terminate_command();
                }
                message = supervisor.keeper.next(), if supervisor.reason != EndReason::FrontDied => {
                    supervisor.handle(message);
                }
                _ = children.recv() => {}
                () = sleep(pause) => {}
            }
        }
        Ok(supervisor.finish())
    }
}

/// How far the command is on its way to its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The command has ended by itself. Processes that it left have until then to do the same.
    Leftovers {
        until: Instant,
    },
    /// The command got SIGTERM. The processes that it has started get it when the command has ended, or at `terminate_at`.
    CommandTerminated {
        terminate_at: Instant,
        kill_at: Instant,
    },
    /// Everything got SIGTERM.
    AllTerminated {
        kill_at: Instant,
    },
    Killed,
}

struct Supervisor<'a, L> {
    lease: &'a L,
    margins: Margins,
    keeper: &'a mut Keeper,
    /// The command's process group, which is also the id of the command itself.
    group: Pid,
    leaves_services: bool,
    /// Known once the command itself has ended.
    exit_code: Option<u8>,
    reason: EndReason,
    phase: Phase,
    /// Processes of other users, which cannot be killed.
    unkillable: Vec<String>,
    /// Only such processes are left, and the lock is lost anyway.
    is_given_up: bool,
    was_told_to_end: bool,
}

impl<L: Lease> Supervisor<'_, L> {
    /// Collects every process that has ended. Returns whether one is left that must be waited for.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some((pid, status))) if pid == self.group => self.command_changed(status),
                // An orphan.
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => {
                    let has_ended = self.exit_code.is_some() && self.reason == EndReason::Normal;
                    return !(self.leaves_services && has_ended);
                }
                Err(_) => return false,
            }
        }
    }

    fn command_changed(&mut self, status: WaitStatus) {
        if let Some(code) = status.exit_status() {
            self.exit_code = Some(u8::try_from(code).unwrap_or(u8::MAX));
        } else if let Some(number) = status.terminating_signal() {
            self.exit_code = Some(exit::signal_code(number));
        } else if let Some(number) = status.stopping_signal() {
            match self.phase {
                // The command wants to use the terminal, which the front's group has.
                Phase::Running if wants_terminal(number) && self.pass_terminal() => {
                    self.signal_group(Signal::CONT);
                }
                // The front stops as well, so that its caller notices. The lock is still renewed.
                Phase::Running => self.keeper.send(&ToFront::Stopped(number)),
                // A stopped process cannot react to SIGTERM.
                _ => self.signal_group(Signal::CONT),
            }
        }
    }

    fn pass_terminal(&self) -> bool {
        foreground::pass(self.keeper.front_group(), self.group)
    }

    /// Does what is due by now.
    fn advance(&mut self) {
        if self.lease.is_valid() && self.unkillable.is_empty() {
            self.keeper.set_until(self.lease.valid_until().saturating_sub(self.margins.front_kill()));
        }
        let now = Instant::now();
        let has_ended = self.exit_code.is_some();
        match self.phase {
            Phase::Running if has_ended && self.was_told_to_end => drop(self.terminate_all()),
            Phase::Running if has_ended => {
                self.phase = Phase::Leftovers { until: now.saturating_add(self.margins.grace) };
            }
            Phase::Leftovers { until } if now >= until => {
                let left = self.terminate_all().signalled;
                // Other systems than Linux do not tell which processes are left, if any.
                if !left.is_empty() || !cfg!(target_os = "linux") {
                    let left = if left.is_empty() { "something".to_owned() } else { left.join(", ") };
                    self.keeper.warn(format!(
                        "the command has ended, and left running: {left}. Stopping these processes, \
                         because they may rely on the lock; `redlock run --close` leaves them running"
                    ));
                }
            }
            Phase::CommandTerminated { terminate_at, .. } if now >= terminate_at || has_ended => {
                drop(self.terminate_all());
            }
            Phase::AllTerminated { kill_at } if now >= kill_at => self.kill_all(EndReason::Normal),
            Phase::Killed => self.kill_all(EndReason::Normal),
            _ => {}
        }
    }

    fn pause(&self) -> Duration {
        match self.phase {
            Phase::Running => self.margins.check_interval(),
            _ => POLL_INTERVAL,
        }
    }

    fn may_be_terminated(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Leftovers { .. })
    }

    /// Ends the command while the lock is still valid, because it cannot be renewed.
    fn terminate_command(&mut self) {
        self.terminate_within(EndReason::LockLost(None), self.margins.grace);
        self.keeper.warn("the lock could not be renewed; stopping the command before the lock expires");
        self.report_renewal_error();
    }

    fn report_renewal_error(&mut self) {
        if let Some(error) = self.lease.renewal_error() {
            self.keeper.warn(error.to_string());
        }
    }

    /// Ends the command because somebody has revoked the lock. Others get it only when its validity has ended.
    fn end_revoked(&mut self) {
        let end = self.lease.valid_until().saturating_sub(self.margins.kill);
        let left = end.saturating_since(Instant::now()).min(self.margins.grace);
        self.terminate_within(EndReason::LockLost(Some(LostReason::Revoked)), left);
        self.keeper.warn("the lock was revoked; stopping the command");
    }

    fn terminate_within(&mut self, reason: EndReason, grace: Duration) {
        self.set_reason(reason);
        let now = Instant::now();
        self.phase = Phase::CommandTerminated {
            terminate_at: now.saturating_add(grace / 2),
            kill_at: now.saturating_add(grace),
        };
        for signal in [Signal::TERM, Signal::CONT] {
            self.signal_command(signal);
        }
    }

    /// Sends SIGTERM to every process that has not got it yet, and continues those that are stopped.
    fn terminate_all(&mut self) -> Delivery {
        let (terminated, kill_at) = match self.phase {
            Phase::CommandTerminated { kill_at, .. } => (Some(self.group), kill_at),
            _ => (None, Instant::now().saturating_add(self.margins.grace)),
        };
        self.phase = Phase::AllTerminated { kill_at };
        if !cfg!(target_os = "linux") {
            self.signal_group(Signal::TERM);
            self.signal_group(Signal::CONT);
        }
        let delivery = descendants::signal_all(Signal::TERM, terminated);
        descendants::signal_all(Signal::CONT, None);
        delivery
    }

    /// Kills everything. Repeated until nothing is left, since processes may start others meanwhile.
    fn kill_all(&mut self, reason: EndReason) {
        let is_new_loss = self.reason == EndReason::Normal && matches!(reason, EndReason::LockLost(_));
        self.set_reason(reason);
        self.signal_group(Signal::KILL);
        let Delivery { signalled, refused } = descendants::signal_all(Signal::KILL, None);
        if self.phase != Phase::Killed {
            self.phase = Phase::Killed;
            if let EndReason::LockLost(Some(reason)) = reason {
                self.keeper.warn(format!("the lock was lost: {reason}; the command was killed"));
            }
        }
        if is_new_loss {
            self.report_renewal_error();
        }
        if !refused.is_empty() && self.unkillable.is_empty() {
            // The front could not kill them either, and would believe that the keeper is dead.
            self.keeper.set_free();
        }
        self.unkillable = refused;
        self.is_given_up = !self.unkillable.is_empty() && signalled.is_empty() && !self.lease.is_valid();
    }

    /// Keeps the first reason, but a loss without a cause may still get one.
    fn set_reason(&mut self, reason: EndReason) {
        let is_open = matches!(self.reason, EndReason::Normal | EndReason::LockLost(None));
        if is_open && reason != EndReason::Normal {
            self.reason = reason;
        }
    }

    fn handle(&mut self, message: Option<ToKeeper>) {
        match message {
            None => self.kill_all(EndReason::FrontDied),
            Some(ToKeeper::Signal(number)) => self.forward(number, Self::signal_command),
            Some(ToKeeper::SignalGroup(number)) => self.forward(number, Self::signal_group),
            Some(ToKeeper::Continue) => {
                foreground::pass_if_stdin_is_terminal(self.keeper.front_group(), self.group);
                self.signal_group(Signal::CONT);
            }
        }
    }

    fn forward(&mut self, number: i32, send: fn(&Self, Signal)) {
        // A command that handles the signal may run on all the same. That cannot be known.
        self.was_told_to_end |= signals::is_fatal(number) && !signals::is_ignored(self.group, number);
        if let Some(signal) = Signal::from_named_raw(number) {
            send(self, signal);
        }
    }

    fn signal_command(&self, signal: Signal) {
        // Once the command was waited for, its process id may be used again.
        if self.exit_code.is_none() {
            let _ = kill_process(self.group, signal);
        }
    }

    fn signal_group(&self, signal: Signal) {
        // The same holds for the group. But where descendants cannot be found, it is the only way to reach them.
        if self.exit_code.is_none() || !cfg!(target_os = "linux") {
            let _ = kill_process_group(self.group, signal);
        }
    }

    fn finish(mut self) -> Outcome {
        foreground::pass(self.group, self.keeper.front_group());
        if let (Some(reason), EndReason::Normal) = (self.lease.loss(), self.reason) {
            self.reason = EndReason::LockLost(Some(reason));
        }
        if self.is_given_up {
            self.keeper.warn(format!(
                "cannot kill a process of another user, which keeps running without the lock: {}. Let that \
                 user take the lock: `sudo redlock run NAME COMMAND` instead of `redlock run NAME sudo \
                 COMMAND`",
                self.unkillable.join(", ")
            ));
        }
        self.keeper.set_free();
        let exit_code = self.exit_code.unwrap_or_else(|| exit::signal_code(Signal::KILL.as_raw()));
        Outcome { exit_code, reason: self.reason, was_told_to_end: self.was_told_to_end }
    }
}

fn wants_terminal(number: i32) -> bool {
    [Signal::TTIN, Signal::TTOU].iter().any(|signal| signal.as_raw() == number)
}
