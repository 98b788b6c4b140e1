//! The state machine that stops a command, whatever the cause. No I/O and no clock.
//!
//! The service is asked first, because a server stops its workers in its own order. More processes get SIGTERM as the
//! time limit runs out, and the rest is killed at its end. A later cause can shorten the limit, but never extends it.

use std::time::Duration;

use redlock::Instant;

/// The reason for a request to stop. It determines the time limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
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
    Others,
}

/// The progress of a stop. It only moves down this list, except in [`Stop::limit_wait`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Running,
    /// The command has exited by itself. The processes that it left have until then to do the same.
    Orphans(Instant),
    /// The service was asked to stop.
    Requested,
    /// The steps of scripts got SIGTERM. A shell runs its trap only when its current step has ended.
    StepsTerminated,
    AllTerminated,
    Killed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    TerminateSteps,
    TerminateAll,
    /// As `TerminateAll`, although nobody has asked for a stop.
    TerminateOrphans,
    /// This limit has expired.
    Kill(Limit),
}

/// A time limit that has begun, and the option that has set it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limit {
    end: Instant,
    pub(super) length: Duration,
    pub(super) option: &'static str,
}

impl Limit {
    /// The last part of the limit, in which every process has got SIGTERM. It is short, because it interrupts a drain.
    fn last_part(&self) -> Duration {
        (self.length / 4).min(Duration::from_secs(1)).max(self.length / 10)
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

    /// Records a request to stop. The caller signals the service.
    pub(super) fn request(&mut self, cause: Cause, now: Instant) {
        match (cause, self.stop_timeout) {
            (Cause::LockEnds(end), _) => {
                self.limit_to("--grace", self.grace.min(end.saturating_since(now)), now)
            }
            (_, Some(timeout)) => self.limit_to("--stop-timeout", timeout, now),
            (Cause::Failure, None) => self.limit_to("--grace", self.grace, now),
            (Cause::Signal, None) => {}
        }
        if self.stage == Stage::Running {
            self.stage = Stage::Requested;
        }
    }

    /// Treats the processes that an exited command has left as orphans, if the wait for them has no limit.
    pub(super) fn limit_wait(&mut self, now: Instant) {
        if self.stage == Stage::Requested && self.limit.is_none() {
            self.stage = Stage::Orphans(now.saturating_add(self.grace));
        }
    }

    /// Records that no time is left. The caller kills everything.
    pub(super) fn kill(&mut self) {
        self.stage = Stage::Killed;
    }

    /// Returns the action that is due.
    pub(super) fn step(&mut self, alive: Alive, now: Instant) -> Option<Action> {
        let due = self.schedule().filter(|(at, _)| *at <= now).last().map(|(_, action)| action);
        let action = match (self.stage, alive, due) {
            (_, _, Some(kill @ Action::Kill(_))) => kill,
            (Stage::Running, Alive::Others, _) => {
                self.stage = Stage::Orphans(now.saturating_add(self.grace));
                return None;
            }
            (Stage::Requested | Stage::StepsTerminated, Alive::Others, _) => Action::TerminateAll,
            _ => due?,
        };
        self.stage = match action {
            Action::TerminateSteps => Stage::StepsTerminated,
            Action::TerminateAll | Action::TerminateOrphans => Stage::AllTerminated,
            Action::Kill(_) => Stage::Killed,
        };
        if self.limit.is_none() {
            self.limit_to("--grace", self.grace, now);
        }
        Some(action)
    }

    /// The time at which the next action is due, unless a process exits before.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.schedule().map(|(at, _)| at).min()
    }

    /// The remaining actions with their times, from the mildest to the hardest.
    fn schedule(&self) -> impl Iterator<Item = (Instant, Action)> {
        let steps =
            self.limit.map(|limit| (limit.end.saturating_sub(limit.length / 2), Action::TerminateSteps));
        let all = self.limit.map(|limit| (limit.end.saturating_sub(limit.last_part()), Action::TerminateAll));
        let kill = self.limit.map(|limit| (limit.end, Action::Kill(limit)));
        let actions = match self.stage {
            Stage::Orphans(until) => [Some((until, Action::TerminateOrphans)), all, kill],
            Stage::Requested => [steps, all, kill],
            Stage::StepsTerminated => [None, all, kill],
            Stage::AllTerminated => [None, None, kill],
            Stage::Running | Stage::Killed => [None; 3],
        };
        actions.into_iter().flatten()
    }

    fn limit_to(&mut self, option: &'static str, length: Duration, now: Instant) {
        let new = Limit { end: now.saturating_add(length), length, option };
        self.limit = self.limit.into_iter().chain([new]).min_by_key(|limit| limit.end);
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
            let name =
                match stop.step(if now < service_exits { Alive::Service } else { Alive::Others }, at(now))? {
                    Action::TerminateSteps => "steps",
                    Action::TerminateAll | Action::TerminateOrphans => "all",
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
            assert_eq!(actions(Some(30), &[(0, cause)], NEVER), "steps 15, all 27, kill 30");
        }
        for cause in [Cause::Failure, Cause::LockEnds(at(99))] {
            assert_eq!(actions(None, &[(0, cause)], NEVER), "steps 4, all 7, kill 8");
        }
    }

    #[test]
    fn others_follow_the_service() {
        assert_eq!(actions(None, &[(0, Cause::Signal)], 50), "all 50, kill 58");
        assert_eq!(actions(Some(30), &[(0, Cause::Signal)], 2), "all 2, kill 30");
        assert_eq!(actions(Some(30), &[], 2), "all 10, kill 18");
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
