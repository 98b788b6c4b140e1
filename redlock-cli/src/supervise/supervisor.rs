//! Watches a command from its start to its end: signals, job control, loss of the lock, and processes that it leaves running.
//!
//! A lost lock is reported even if the command exits with 0. Many commands do so on SIGTERM, and their last
//! step may have overlapped with the next holder.

mod forwarding;

use std::io;
use std::time::Duration;

use redlock::{Instant, LostReason};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::descendants::{self, Delivery};
use super::foreground;
use super::job::Job;
use super::keeper::Keeper;
use super::lease::Lease;
use super::margins::Margins;
use super::messages::ToFront;
use super::process::Process;
use super::signals::SignalSet;
use crate::exit;
use forwarding::Limit;

/// How a command has ended. Nothing that it has started runs any more, except survivors.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The command's own exit code; 128 + N if signal N has ended it, and 124 if it has run for too long.
    pub(crate) exit_code: u8,
    pub(crate) reason: EndReason,
    /// Whether a signal has asked redlock to stop.
    pub(crate) was_told_to_end: bool,
    /// Whether processes of another user run on, because they could not be killed.
    pub(crate) has_survivors: bool,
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
        self.run_watched(lease, margins, keeper, std::future::pending()).await
    }

    /// As [`run`](Self::run), but stops the command when `watch` completes with a reason. `watch` is dropped as soon as the command
    /// ends or is told to.
    pub(crate) async fn run_watched<L: Lease>(
        &self,
        lease: &L,
        margins: Margins,
        keeper: &mut Keeper,
        watch: impl Future<Output = String>,
    ) -> io::Result<Outcome> {
        let mut watch = Some(Box::pin(watch));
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
            fatal_signals: SignalSet::default(),
            service: Vec::new(),
            stop_limit: None,
            max_time: self.max_time.map(|length| Limit::start("--max-time", length)),
            has_timed_out: false,
        };
        let (mut is_lost, mut is_late) = (false, false);
        while supervisor.reap() && !supervisor.is_given_up {
            supervisor.advance();
            watch = watch.filter(|_| supervisor.phase == Phase::Running);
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
                signal = supervisor.keeper.next(), if supervisor.reason != EndReason::FrontDied => match signal {
                    Some(signal) => supervisor.forward(signal),
                    None => drop(supervisor.kill_all(EndReason::FrontDied)),
                },
                _ = children.recv() => {}
                Some(why) = async { Some(watch.as_mut()?.await) } => {
                    supervisor.stop_with(format!("{why}; stopping the command"));
                }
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
    /// The command was asked to stop. Other processes get SIGTERM when it and the service have ended.
    Stopping {
        signal: Signal,
    },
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
    /// The forwarded signals that count as a request to stop if the command dies of them.
    fatal_signals: SignalSet,
    /// The processes behind the command that got a request to stop.
    service: Vec<Process>,
    /// Everything is killed at its end.
    stop_limit: Option<Limit>,
    max_time: Option<Limit>,
    has_timed_out: bool,
}

impl<L: Lease> Supervisor<'_, L> {
    /// Collects every process that has ended. Returns whether one is left that must be waited for.
    fn reap(&mut self) -> bool {
        loop {
            match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some((pid, status))) if pid == self.group => self.command_changed(status),
                // The service has outlived its wrapper.
                Ok(Some((_, status))) if self.exit_code.is_some() && status.stopped() => {
                    self.command_changed(status);
                }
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
            if let Some(signal) = Signal::from_named_raw(number) {
                self.command_died_of(signal);
            }
        } else if let Some(number) = status.stopping_signal() {
            match self.phase {
                // The command wants to use the terminal, which the front's group has.
                Phase::Running | Phase::Stopping { .. } if wants_terminal(number) && self.pass_terminal() => {
                    self.signal_job(Signal::CONT);
                }
                // The front stops as well, so that its caller notices. The lock is still renewed.
                Phase::Running | Phase::Stopping { .. } => self.keeper.send(&ToFront::Stopped(number)),
                // Leftovers that keep asking for the terminal would be continued in a loop.
                _ if self.exit_code.is_some() => {}
                // A stopped process cannot react to SIGTERM.
                _ => self.signal_group(Signal::CONT),
            }
        }
    }

    fn pass_terminal(&self) -> bool {
        foreground::pass(self.keeper.front_group(), Some(self.group))
    }

    /// Does what is due by now.
    fn advance(&mut self) {
        if self.lease.is_valid() && self.unkillable.is_empty() {
            self.keeper.set_until(self.lease.valid_until().saturating_sub(self.margins.front_kill()));
        }
        let now = Instant::now();
        let has_ended = self.exit_code.is_some();
        match self.phase {
            Phase::Stopping { .. } if has_ended && !self.service.iter().any(Process::is_alive) => {
                drop(self.terminate_all());
            }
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
            Phase::AllTerminated { kill_at } if now >= kill_at => {
                let killed = self.kill_all(EndReason::Normal).join(", ");
                if !killed.is_empty() {
                    self.keeper
                        .warn(format!("still running after SIGTERM and --grace, and killed: {killed}"));
                }
            }
            Phase::Killed => drop(self.kill_all(EndReason::Normal)),
            _ => {}
        }
        self.enforce_limits();
    }

    fn pause(&self) -> Duration {
        let interval = match self.phase {
            Phase::Running | Phase::Stopping { .. } if self.exit_code.is_none() => {
                self.margins.check_interval()
            }
            _ => POLL_INTERVAL,
        };
        let limits = self.stop_limit.into_iter().chain(self.max_time);
        limits.map(|limit| limit.end.saturating_since(Instant::now())).fold(interval, Duration::min)
    }

    fn may_be_terminated(&self) -> bool {
        matches!(self.phase, Phase::Running | Phase::Stopping { .. } | Phase::Leftovers { .. })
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
            // The limit of the request to stop replaces the grace period.
            Phase::Stopping { .. } if self.stop_limit.is_some() => (None, Instant::from_nanos(u64::MAX)),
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

    /// Kills everything, and returns the names. Repeated until nothing is left, since processes may start others meanwhile.
    fn kill_all(&mut self, reason: EndReason) -> Vec<String> {
        let is_new_loss = self.reason == EndReason::Normal && matches!(reason, EndReason::LockLost(_));
        self.set_reason(reason);
        self.signal_group(Signal::KILL);
        let Delivery { signalled, refused } = descendants::signal_all(Signal::KILL, None);
        if self.phase != Phase::Killed {
            (self.phase, self.stop_limit) = (Phase::Killed, None);
            if let EndReason::LockLost(Some(reason)) = reason {
                let killed = if refused.is_empty() { "; the command was killed" } else { "" };
                self.keeper.warn(format!("the lock was lost: {reason}{killed}"));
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
        signalled
    }

    /// Keeps the first reason, but a loss without a cause may still get one.
    fn set_reason(&mut self, reason: EndReason) {
        let is_open = matches!(self.reason, EndReason::Normal | EndReason::LockLost(None));
        if is_open && reason != EndReason::Normal {
            self.reason = reason;
        }
    }

    fn finish(mut self) -> Outcome {
        foreground::pass(Some(self.group), self.keeper.front_group());
        if let (Some(reason), EndReason::Normal) = (self.lease.loss(), self.reason) {
            self.reason = EndReason::LockLost(Some(reason));
        }
        if self.is_given_up {
            self.keeper.warn(descendants::cannot_kill(&self.unkillable));
        }
        self.keeper.set_free();
        let exit_code = match self.exit_code {
            _ if self.has_timed_out => exit::TIMED_OUT,
            code => code.unwrap_or_else(|| exit::signal_code(Signal::KILL.as_raw())),
        };
        Outcome {
            exit_code,
            reason: self.reason,
            was_told_to_end: self.was_told_to_end,
            has_survivors: self.is_given_up,
        }
    }
}

fn wants_terminal(number: i32) -> bool {
    [Signal::TTIN, Signal::TTOU].iter().any(|signal| signal.as_raw() == number)
}
