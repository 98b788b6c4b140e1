//! The state machine that stops a command, whatever the cause. No I/O and no clock.
//!
//! The service is asked first, because a server stops its workers in its own order. More processes
//! get SIGTERM as the time limit runs out, and the rest is killed at its end. A later cause can
//! shorten the limit, but never extends it.
//!
//! The steps of a shell script get SIGTERM after half of the time. All other processes get it
//! when the service has exited, or when a tenth of the time is left. With a limit below 10 s, they
//! get the last second, but at most the last quarter.
//!
//! Only the [readers of a log](super::log_readers) come later. They get half of the time that is then
//! left, or half of the grace if that is less.

use std::time::Duration;

use redlock::Instant;

/// The reason for a request to stop. It determines the time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// A signal to redlock or its job. Only `--stop-timeout` or a hang-up limits the wait for the
    /// service.
    Signal,
    /// `--max-time`, or a failed check.
    Failure,
    /// The lock was revoked or cannot be renewed. Nothing may run after this time.
    LockEnds(Instant),
}

/// The processes of the command that still run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Alive {
    /// The command itself, or a process that was asked to stop.
    Service,
    /// Such a process that has outlived the command, and may never exit.
    Straggler,
    /// Only processes that the command or the service has left behind.
    Others,
}

/// The progress of a stop. It only moves down this list, except for an [`Alive::Straggler`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// No stop has begun.
    Running,
    /// The command has exited by itself. The processes that it left have until then to do the same.
    Orphans(Instant),
    /// The service was asked to stop.
    Requested,
    /// The steps of scripts got SIGTERM. A shell runs its trap only when its current step has
    /// ended.
    StepsTerminated,
    /// Every process got SIGTERM, except the readers of a log. They have until then to exit.
    WritersTerminated(Instant),
    /// Every process got SIGTERM.
    AllTerminated,
    /// Every process got SIGKILL.
    Killed,
}

/// A signal that the caller must send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Terminate(Scope),
    /// This limit has expired.
    Kill(Limit),
}

/// The processes that get SIGTERM, unless they have got it before. Only the last scope has the
/// readers of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The steps of scripts.
    Steps,
    /// All, because this limit is nearly used up.
    All(Limit),
    /// Those that the stopped service has left.
    Rest,
    /// Those that the command has left, although nobody has asked for a stop.
    Orphans,
    /// The readers of a log that have not exited after their writers.
    LogReaders,
}

/// A time limit that has begun, and the option that has set it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limit {
    end: Instant,
    pub(super) length: Duration,
    pub(super) option: &'static str,
}

impl Limit {
    /// The last part of the limit, in which every process has got SIGTERM. It is short, because it
    /// interrupts a drain.
    fn last_part(&self) -> Duration {
        (self.length / 4).min(Duration::from_secs(1)).max(self.length / 10)
    }

    fn before_end(&self, time: Duration, scope: Scope) -> (Instant, Action) {
        (self.end.saturating_sub(time), Action::Terminate(scope))
    }
}

#[derive(Debug, Clone)]
pub(super) struct Stop {
    grace: Duration,
    stop_timeout: Option<Duration>,
    stage: Stage,
    limit: Option<Limit>,
}

impl Stop {
    pub(super) fn new(grace: Duration, stop_timeout: Option<Duration>) -> Self {
        Self { grace, stop_timeout, stage: Stage::Running, limit: None }
    }

    pub(super) fn stage(&self) -> Stage {
        self.stage
    }

    /// Whether the command runs, or stops its workers itself.
    pub(super) fn is_up_to_service(&self) -> bool {
        matches!(self.stage, Stage::Running | Stage::Requested | Stage::StepsTerminated)
    }

    /// Records a request to stop, and returns whether it begins the stop. The caller signals the
    /// service.
    pub(super) fn request(&mut self, cause: Cause, now: Instant) -> bool {
        if let Cause::LockEnds(end) = cause {
            // No option lets the command outlive its lock.
            let length = self.grace.min(end.saturating_since(now));
            self.limit_to("--grace", length, now);
        } else if let Some(timeout) = self.stop_timeout {
            self.limit_to("--stop-timeout", timeout, now);
        } else if cause == Cause::Failure {
            self.limit_to("--grace", self.grace, now);
        }

        let is_first = self.stage == Stage::Running;
        if is_first {
            self.stage = Stage::Requested;
        }
        is_first
    }

    /// Records that no time is left. The caller kills everything.
    pub(super) fn kill(&mut self) {
        self.stage = Stage::Killed;
    }

    /// Returns the action that is due, and moves to the stage after it.
    pub(super) fn handle(&mut self, alive: Alive, now: Instant) -> Option<Action> {
        if self.stage == Stage::Running && alive == Alive::Others {
            self.stage = Stage::Orphans(now.saturating_add(self.grace));
            return None;
        }

        // The wait for a straggler needs a limit.
        if self.stage == Stage::Requested && alive == Alive::Straggler && self.limit.is_none() {
            self.stage = Stage::Orphans(now.saturating_add(self.grace));
        }

        let action = self.due_action(alive, now)?;

        // Only the service may take unlimited time, and not the processes that it has left.
        if self.limit.is_none() {
            self.limit_to("--grace", self.grace, now);
        }

        self.stage = match action {
            Action::Terminate(Scope::Steps) => Stage::StepsTerminated,
            Action::Terminate(Scope::LogReaders) => Stage::AllTerminated,
            Action::Terminate(_) => Stage::WritersTerminated(now.saturating_add(self.time_for_readers(now))),
            Action::Kill(_) => Stage::Killed,
        };
        Some(action)
    }

    /// How long the readers of a log may run after the other processes have got SIGTERM.
    fn time_for_readers(&self, now: Instant) -> Duration {
        let left = self.limit.map_or(self.grace, |limit| limit.end.saturating_since(now));
        left.min(self.grace) / 2
    }

    pub(super) fn is_kill_due(&self, now: Instant) -> bool {
        self.limit.is_some_and(|limit| limit.end <= now)
    }

    /// The hardest action that is due.
    fn due_action(&self, alive: Alive, now: Instant) -> Option<Action> {
        let scheduled = self.schedule().filter(|(at, _)| *at <= now).map(|(_, action)| action).last();
        if matches!(scheduled, Some(Action::Kill(_))) {
            return scheduled;
        }

        // A service that has exited stops no more workers, so waiting for the schedule would gain
        // nothing.
        let is_asked = matches!(self.stage, Stage::Requested | Stage::StepsTerminated);
        let is_due_for_all = matches!(scheduled, Some(Action::Terminate(Scope::All(_))));
        if alive == Alive::Others && (is_asked || is_due_for_all) {
            return Some(Action::Terminate(Scope::Rest));
        }

        scheduled
    }

    /// The time at which the next action is due, unless a process exits before.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.schedule().map(|(at, _)| at).min()
    }

    /// The remaining actions with their times, from the mildest to the hardest.
    fn schedule(&self) -> impl Iterator<Item = (Instant, Action)> {
        let steps = self.limit.map(|limit| limit.before_end(limit.length / 2, Scope::Steps));
        let all = self.limit.map(|limit| limit.before_end(limit.last_part(), Scope::All(limit)));
        let kill = self.limit.map(|limit| (limit.end, Action::Kill(limit)));

        let actions = match self.stage {
            Stage::Orphans(until) => [Some((until, Action::Terminate(Scope::Orphans))), all, kill],
            Stage::Requested => [steps, all, kill],
            Stage::StepsTerminated => [None, all, kill],
            Stage::WritersTerminated(until) => {
                [None, Some((until, Action::Terminate(Scope::LogReaders))), kill]
            }
            Stage::AllTerminated => [None, None, kill],
            Stage::Running | Stage::Killed => [None; 3],
        };
        actions.into_iter().flatten()
    }

    /// Sets the time limit, unless the present one ends no later.
    fn limit_to(&mut self, option: &'static str, length: Duration, now: Instant) {
        let end = now.saturating_add(length);
        if self.limit.is_some_and(|limit| limit.end <= end) {
            return;
        }

        self.limit = Some(Limit { end, length, option });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER: u64 = u64::MAX;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    /// The actions and their seconds, with a grace of 8 s and a process that never exits.
    fn actions(stop_timeout: Option<u64>, requests: &[(u64, Cause)], service_exits: u64) -> String {
        let mut stop = Stop::new(Duration::from_secs(8), stop_timeout.map(Duration::from_secs));
        let actions = (0..100).filter_map(|now| {
            for (_, cause) in requests.iter().filter(|(time, _)| *time == now) {
                stop.request(*cause, at(now));
            }
            let name = match stop
                .handle(if now < service_exits { Alive::Service } else { Alive::Others }, at(now))?
            {
                Action::Terminate(Scope::Steps) => "steps",
                Action::Terminate(Scope::LogReaders) => "readers",
                Action::Terminate(_) => "all",
                Action::Kill(_) => "kill",
            };
            assert!(stop.deadline().is_none_or(|next| next > at(now)));
            Some(format!("{name} {now}"))
        });
        actions.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn every_limit_terminates_before_it_kills() {
        for cause in [Cause::Signal, Cause::Failure] {
            assert_eq!(actions(Some(30), &[(0, cause)], NEVER), "steps 15, all 27, readers 29, kill 30");
        }
        for cause in [Cause::Failure, Cause::LockEnds(at(99))] {
            assert_eq!(actions(None, &[(0, cause)], NEVER), "steps 4, all 7, kill 8");
        }
    }

    #[test]
    fn others_follow_the_service() {
        assert_eq!(actions(None, &[(0, Cause::Signal)], 50), "all 50, readers 54, kill 58");
        assert_eq!(actions(Some(30), &[(0, Cause::Signal)], 2), "all 2, readers 6, kill 30");
        assert_eq!(actions(Some(30), &[], 2), "all 10, readers 14, kill 18");
    }

    #[test]
    fn end_of_the_lock_wins_at_every_stage() {
        for (now, service_exits) in (0..26).flat_map(|now| [(now, 0), (now, 20), (now, NEVER)]) {
            let requests =
                [(1, Cause::Signal), (now, Cause::LockEnds(at(now + 4))), (now + 1, Cause::Failure)];
            let actions = actions(Some(30), &requests, service_exits);
            assert!(actions.contains("all") && actions.ends_with(&format!("kill {}", now + 4)), "{actions}");
        }
    }

    #[test]
    fn no_time_kills_at_once() {
        assert_eq!(actions(Some(0), &[(3, Cause::Signal)], NEVER), "kill 3");
        assert_eq!(actions(None, &[(3, Cause::LockEnds(at(2)))], 3), "kill 3");
    }
}
