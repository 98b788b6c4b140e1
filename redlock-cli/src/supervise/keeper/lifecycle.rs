//! Decides when a command is stopped and killed, and when its lock may be released. No I/O and no
//! clock.
//!
//! 1. The kill is ordered before the validity ends: see [`Lifecycle::handle`].
//! 2. A valid lock is kept while a process runs, even one that cannot be killed: see
//!    [`Lifecycle::may_release`].
//! 3. The library decides whether the keys are released. It only needs to know why the command has
//!    ended: see [`Lifecycle::was_cut_short`].

#[cfg(test)]
mod tests;

use std::time::Duration;

use redlock::{Instant, LostReason};
use rustix::process::Signal;

use super::job::Job;
use super::stop::{self, Alive, Cause, Limit, Scope, Stage, Stop};
use crate::exit;
use crate::supervise::options::margins::Margins;

/// How often to check on processes that are about to end.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Why a command has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EndReason {
    /// By itself, or by a signal.
    Normal,
    /// The lock was lost, for this reason. Without a reason, the command was ended shortly before
    /// the loss.
    LockLost(Option<LostReason>),
    /// The front died.
    FrontDied,
}

/// The lock at the time of an event.
#[derive(Debug, Clone, Copy)]
pub(super) struct Validity {
    pub(super) until: Instant,
    pub(super) is_held: bool,
}

/// A process that may yet report the signal that has ended the command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reporter {
    Listener,
    Front,
}

#[derive(Debug)]
pub(super) enum Event {
    /// Only [`Margins::terminate`] is left of the validity.
    StopMargin,
    /// Only [`Margins::kill`] is left of it.
    KillMargin,
    Lost(Option<LostReason>),
    FrontDied,
    /// The command must stop, with this warning.
    Failure(String),
    /// This request to stop is about to be passed on.
    StopSignal(Signal),
    /// The command itself has ended, with this code.
    Exited(u8),
    /// A process that does work of the command is about to get a request to stop.
    WorkStopped,
    /// Processes still run. It comes after each wake-up.
    Tick(Option<Reporter>),
    /// The result of [`Action::Inspect`].
    Inspected(Alive),
    /// The result of [`Action::Kill`].
    Killed {
        has_hit_any: bool,
        refused: Vec<String>,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Record the processes that the stop waits for, before they get this signal.
    FindService {
        signal: Signal,
        is_first: bool,
    },
    /// Record them, and send them SIGTERM.
    TerminateService {
        is_first: bool,
    },
    /// Find out whether the service still runs.
    Inspect,
    Terminate(Scope),
    /// Send SIGKILL to every process.
    Kill(Option<KillNotice>),
    /// Withdraw the deadline at which the front kills everything.
    ClearDeadline,
    ReportRenewalError,
    Warn(String),
}

/// A warning whose text depends on the result of the kill.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum KillNotice {
    Loss(LostReason),
    Limit(Limit),
}

/// The latest event of the lock. Each stays ready once it has happened, and must be handled only
/// once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LockPhase {
    Held,
    PastKillMargin,
    Lost,
}

/// The state of `--max-time`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MaxTime {
    Off,
    Due(Instant, Duration),
    Exceeded,
}

/// What has become of the processes that a command has left behind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leftovers {
    /// The command runs, or has exited after a request to stop. Its own code then says whether it
    /// has succeeded.
    Irrelevant,
    /// The command has exited by itself, so they may be part of its work.
    Undisturbed,
    /// Such work was stopped before it had finished.
    Stopped,
}

/// One run of the command. Other modules only read the fields.
pub(super) struct Lifecycle {
    margins: Margins,
    renew_limit: Option<Duration>,
    must_finish: bool,
    started: Instant,
    max_time: MaxTime,
    /// Whether the command was stopped because it had stalled, or somebody else has killed it.
    has_failed: bool,
    leftovers: Leftovers,
    pub(super) lock: LockPhase,
    pub(super) stop: Stop,
    /// The signal of the latest request to stop.
    pub(super) stop_signal: Option<Signal>,
    pub(super) reason: EndReason,
    /// Known once the command itself has ended.
    pub(super) exit_code: Option<u8>,
    /// Whether processes may outlive the command (`--close`). A forced stop ends that.
    pub(super) leaves_services: bool,
    /// Processes that cannot be killed, such as those of other users.
    pub(super) unkillable: Vec<String>,
    /// Only such processes are left, and the lock is lost anyway.
    pub(super) is_given_up: bool,
}

impl Lifecycle {
    pub(super) fn new(job: &Job, margins: Margins, stop_timeout: Option<Duration>, now: Instant) -> Self {
        Self {
            margins,
            renew_limit: job.renew_limit,
            must_finish: job.must_finish,
            started: now,
            has_failed: false,
            leftovers: Leftovers::Irrelevant,
            max_time: job.max_time.map_or(MaxTime::Off, |time| MaxTime::Due(now.saturating_add(time), time)),
            lock: LockPhase::Held,
            stop: Stop::new(margins.grace, stop_timeout),
            stop_signal: None,
            reason: EndReason::Normal,
            exit_code: None,
            leaves_services: job.leaves_services,
            unkillable: Vec::new(),
            is_given_up: false,
        }
    }

    /// Returns the actions that an event calls for, in their order.
    pub(super) fn handle(&mut self, event: Event, lock: Validity, now: Instant) -> Vec<Action> {
        let lock_ends = Cause::LockEnds(lock.until.saturating_sub(self.margins.kill));
        let is_killed = self.stop.stage() == Stage::Killed;

        match event {
            Event::StopMargin => {
                self.set_reason(EndReason::LockLost(None));
                let warning = self.explain_stop_margin(now);
                vec![warn(warning), self.force_stop(lock_ends, now), Action::ReportRenewalError]
            }
            Event::KillMargin => {
                self.lock = LockPhase::PastKillMargin;
                let warning =
                    "the command has not ended, and its lock is about to expire (--grace); killing it";
                let mut actions = self.kill(EndReason::LockLost(None), None);
                if !is_killed {
                    actions.push(warn(warning));
                }
                actions
            }
            // Others stay out until the validity ends. The time limit of the stop kills before
            // that.
            Event::Lost(reason @ Some(LostReason::Revoked)) => {
                self.lock = LockPhase::Lost;
                self.set_reason(EndReason::LockLost(reason));
                vec![warn("the lock was revoked; stopping the command"), self.force_stop(lock_ends, now)]
            }
            Event::Lost(reason) => {
                self.lock = LockPhase::Lost;
                let notice = if is_killed { None } else { reason.map(KillNotice::Loss) };
                self.kill(EndReason::LockLost(reason), notice)
            }
            Event::FrontDied => self.kill(EndReason::FrontDied, None),

            Event::Failure(warning) => {
                self.has_failed = true;
                vec![warn(warning), self.force_stop(Cause::Failure, now)]
            }
            Event::StopSignal(signal) => {
                self.stop_signal = Some(signal);
                let is_first = self.stop.request(Cause::Signal, now);
                vec![Action::FindService { signal, is_first }]
            }
            Event::Exited(code) => {
                // The OOM killer may also hit a process behind a shell, which passes the code on.
                let was_stop_under_way = self.stop.stage() != Stage::Running;
                self.has_failed |= code == killed_code() && !was_stop_under_way;
                self.exit_code = Some(code);
                Vec::new()
            }
            Event::WorkStopped => {
                if self.leftovers == Leftovers::Undisturbed {
                    self.leftovers = Leftovers::Stopped;
                }
                Vec::new()
            }

            Event::Tick(reporter) => self.tick(reporter, now),
            Event::Inspected(alive) => self.escalate(alive, now),
            Event::Killed { has_hit_any, refused } => {
                // Waiting for processes that cannot be killed helps only while the lock keeps
                // others out.
                self.is_given_up = !refused.is_empty() && !has_hit_any && !lock.is_held;
                self.record_unkillable(refused)
            }
        }
    }

    /// Says why the validity is running out.
    fn explain_stop_margin(&self, now: Instant) -> String {
        let action = "stopping the command before the lock expires";

        match self.renew_limit {
            Some(limit) if now.saturating_since(self.started) >= limit => format!(
                "the lock has reached its renewLimit of {limit:?}; {action}. If the command needs more \
                 time, raise or remove renewLimit"
            ),
            _ => format!("the lock could not be renewed; {action}"),
        }
    }

    /// Stops the command although no signal has asked for that.
    fn force_stop(&mut self, cause: Cause, now: Instant) -> Action {
        self.leaves_services = false;
        self.stop_signal = Some(Signal::TERM);
        let is_first = self.stop.request(cause, now);
        Action::TerminateService { is_first }
    }

    fn kill(&mut self, reason: EndReason, notice: Option<KillNotice>) -> Vec<Action> {
        let mut actions = vec![Action::Kill(notice)];
        if self.reason == EndReason::Normal && matches!(reason, EndReason::LockLost(_)) {
            actions.push(Action::ReportRenewalError);
        }

        self.set_reason(reason);
        self.leaves_services = false;
        self.stop.kill();
        actions
    }

    fn tick(&mut self, reporter: Option<Reporter>, now: Instant) -> Vec<Action> {
        let mut actions = self.enforce_max_time(now);
        match (self.stop.stage(), reporter) {
            // A process may have started another one just before its death.
            (Stage::Killed, _) => actions.push(Action::Kill(None)),
            // No report may delay the kill. After a revocation, only this limit orders it.
            _ if self.stop.is_kill_due(now) => actions.push(Action::Inspect),
            // If a signal has ended the command, the other processes are no orphans. So its report
            // comes first.
            (_, Some(Reporter::Listener)) | (Stage::Running, Some(Reporter::Front)) => {}
            _ => actions.push(Action::Inspect),
        }
        actions
    }

    /// Takes the action of the stop that is due.
    fn escalate(&mut self, alive: Alive, now: Instant) -> Vec<Action> {
        // The exit alone would not show this, because the report of a signal can arrive after it.
        if self.stop.stage() == Stage::Running && alive == Alive::Others {
            self.leftovers = Leftovers::Undisturbed;
        }

        match self.stop.handle(alive, now) {
            None => Vec::new(),
            Some(stop::Action::Terminate(Scope::Steps)) => vec![Action::Terminate(Scope::Steps)],
            Some(stop::Action::Terminate(scope)) => {
                self.leaves_services = false;
                vec![Action::Terminate(scope)]
            }
            Some(stop::Action::Kill(limit)) => self.kill(EndReason::Normal, Some(KillNotice::Limit(limit))),
        }
    }

    fn enforce_max_time(&mut self, now: Instant) -> Vec<Action> {
        let MaxTime::Due(deadline, length) = self.max_time else { return Vec::new() };
        if now < deadline {
            return Vec::new();
        }

        // In both cases only left-over processes run, or all have got SIGTERM. They have a limit of
        // their own.
        let has_exited_by_itself = self.exit_code.is_some() && self.stop_signal.is_none();
        if has_exited_by_itself || !self.stop.is_up_to_service() {
            self.max_time = MaxTime::Off;
            return Vec::new();
        }

        self.max_time = MaxTime::Exceeded;
        let warning = format!("the command has run for {length:?} (--max-time); stopping it");
        vec![warn(warning), self.force_stop(Cause::Failure, now)]
    }

    /// Records the processes that have refused SIGKILL, and reports the first refusal.
    fn record_unkillable(&mut self, refused: Vec<String>) -> Vec<Action> {
        let mut actions = Vec::new();
        if !refused.is_empty() && self.unkillable.is_empty() {
            // The front could not kill them either, and would believe that the keeper is dead.
            actions.push(Action::ClearDeadline);
            if self.reason == EndReason::Normal {
                actions.push(warn(format!("cannot kill {}; keeping the lock meanwhile", refused.join(", "))));
            }
        }

        self.unkillable = refused;
        actions
    }

    /// Keeps the first reason, but a loss without a cause may still get one.
    fn set_reason(&mut self, reason: EndReason) {
        let is_open = matches!(self.reason, EndReason::Normal | EndReason::LockLost(None));
        if is_open && reason != EndReason::Normal {
            self.reason = reason;
        }
    }

    /// Whether the run is over. `has_processes` counts only [awaited](Self::awaits_processes) ones.
    pub(super) fn may_release(&self, has_processes: bool, reporter: Option<Reporter>) -> bool {
        self.is_given_up || (!has_processes && reporter.is_none())
    }

    /// Whether the command was interrupted against its will, so that its requests may still be in flight.
    pub(super) fn was_cut_short(&self) -> bool {
        self.reason != EndReason::Normal || self.has_failed
    }

    /// Whether a signal or `--max-time` has kept a job from succeeding. The signal may also have
    /// gone to the command alone, or to the work that it has left behind.
    pub(super) fn was_stopped(&self) -> bool {
        let code = self.command_exit_code();
        let is_code_of = |signal: Signal| code == exit::signal_code(signal.as_raw());

        let has_died_of_a_stop =
            [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM].into_iter().any(is_code_of);
        self.must_finish && (has_died_of_a_stop || (self.stop_signal.is_some() && code != 0))
    }

    /// Whether the command has exited with 0 before any request to stop.
    pub(super) fn has_succeeded_by_itself(&self) -> bool {
        self.exit_code == Some(0) && self.leftovers != Leftovers::Irrelevant
    }

    /// Whether running processes need the lock. With `--close`, only the command itself does.
    pub(super) fn awaits_processes(&self) -> bool {
        self.exit_code.is_none() || !self.leaves_services
    }

    pub(super) fn awaits_stop_margin(&self) -> bool {
        self.reason == EndReason::Normal && self.stop.stage() != Stage::Killed
    }

    /// Whether the command is due to end by force.
    pub(super) fn is_forced(&self) -> bool {
        !self.stop.is_up_to_service() || self.reason != EndReason::Normal
    }

    /// The time at which the front must kill everything, in case the keeper hangs. `None` leaves it
    /// as it is.
    pub(super) fn front_deadline(&self, lock: Validity) -> Option<Instant> {
        let may_move = lock.is_held && self.unkillable.is_empty();
        may_move.then(|| lock.until.saturating_sub(self.margins.front_kill()))
    }

    /// The longest time until the next [`Event::Tick`].
    pub(super) fn pause(&self, now: Instant) -> Duration {
        // No event reports the end of a grandchild.
        let needs_polling = self.is_forced() || self.exit_code.is_some();
        let mut pause = if needs_polling { POLL_INTERVAL } else { self.margins.check_interval() };

        if let Some(deadline) = self.stop.deadline() {
            pause = pause.min(deadline.saturating_since(now));
        }
        if let MaxTime::Due(deadline, _) = self.max_time {
            pause = pause.min(deadline.saturating_since(now));
        }
        pause
    }

    pub(super) fn final_exit_code(&self) -> u8 {
        if self.max_time == MaxTime::Exceeded {
            return exit::TIMED_OUT;
        }
        self.command_exit_code()
    }

    fn command_exit_code(&self) -> u8 {
        match self.exit_code {
            // A process that was killed or stopped has not finished its work, so this is no success.
            Some(0) if self.stop.stage() == Stage::Killed => killed_code(),
            Some(0) if self.leftovers == Leftovers::Stopped => exit::signal_code(Signal::TERM.as_raw()),
            Some(code) => code,
            None => killed_code(),
        }
    }
}

/// The exit code of a process that has died of SIGKILL.
fn killed_code() -> u8 {
    exit::signal_code(Signal::KILL.as_raw())
}

fn warn(text: impl Into<String>) -> Action {
    Action::Warn(text.into())
}
