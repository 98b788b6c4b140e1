//! Decides when the front kills the command in place of a keeper that hangs. No I/O and no clock.
//!
//! The keeper reports a deadline within the lock's validity, and moves it after each renewal. The
//! property tests of the keeper's lifecycle run both sides together.

use std::time::Duration;

use redlock::Instant;

/// The shortest pause between two checks of the keeper.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// The longest such pause. Timers do not count the time that the machine sleeps, so the clock is
/// read this often.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// How long the keeper has to send what it could not send while the front was stopped.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

/// The result of a check of the keeper.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Wait,
    /// Send SIGKILL to the keeper, and to every process of the command.
    Kill {
        is_first: bool,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Watchdog {
    /// The command must have ended by then. `None`: nothing runs under a lock.
    deadline: Option<Instant>,
    /// Whether the previous check found the deadline in the past.
    was_overdue: bool,
    /// When the front was last seen to run.
    ran_at: Instant,
    /// Until then the deadline may be out of date, because the front was stopped.
    catching_up_until: Instant,
    has_killed: bool,
}

impl Watchdog {
    pub(crate) fn new(now: Instant) -> Self {
        Self { deadline: None, was_overdue: false, ran_at: now, catching_up_until: now, has_killed: false }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Records a report of the keeper.
    pub(crate) fn set_deadline(&mut self, deadline: Option<Instant>) {
        self.deadline = deadline;
    }

    /// Whether a kill was ever ordered. Nobody renews the lock after that.
    pub(crate) fn has_killed(&self) -> bool {
        self.has_killed
    }

    /// Records a turn of the front's loop. There is one in each [`MAX_PAUSE`], unless the front was
    /// stopped.
    pub(crate) fn record_turn(&mut self, now: Instant) {
        let was_stopped = now.saturating_since(self.ran_at) > MAX_PAUSE + MAX_PAUSE / 2;
        if was_stopped {
            self.catching_up_until = now.saturating_add(CATCH_UP_TIME);
        }
        self.ran_at = now;
    }

    /// The time until the next check. A service manager may need the front to wake up in each
    /// `ping_interval`.
    pub(crate) fn pause(&self, ping_interval: Option<Duration>, now: Instant) -> Duration {
        let mut pause = ping_interval.unwrap_or(MAX_PAUSE);
        if let Some(deadline) = self.deadline {
            pause = pause.min(deadline.saturating_since(now));
        }

        pause.clamp(MIN_PAUSE, MAX_PAUSE)
    }

    /// Orders a kill if the keeper has not moved its deadline in time, because it is stopped or
    /// hangs.
    pub(crate) fn check(&mut self, now: Instant) -> Verdict {
        let is_overdue = self.deadline.is_some_and(|deadline| now >= deadline);
        if !is_overdue || now < self.catching_up_until {
            self.was_overdue = false;
            return Verdict::Wait;
        }

        // One overdue check proves nothing: a report may be on its way.
        if !self.was_overdue {
            self.was_overdue = true;
            return Verdict::Wait;
        }

        let is_first = !self.has_killed;
        self.has_killed = true;
        Verdict::Kill { is_first }
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Kill, Wait};
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    fn due_at(millis: u64) -> Watchdog {
        let mut watchdog = Watchdog::new(at(0));
        watchdog.set_deadline(Some(at(millis)));
        watchdog
    }

    /// Wakes the front at each of these times.
    fn verdicts<const N: usize>(watchdog: &mut Watchdog, times: [u64; N]) -> [Verdict; N] {
        times.map(|millis| {
            let verdict = watchdog.check(at(millis));
            watchdog.record_turn(at(millis));
            verdict
        })
    }

    #[test]
    fn second_overdue_check_kills() {
        let mut watchdog = due_at(500);
        assert_eq!(verdicts(&mut watchdog, [499, 500]), [Wait, Wait]);
        assert!(!watchdog.has_killed());

        assert_eq!(verdicts(&mut watchdog, [510, 520]), [Kill { is_first: true }, Kill { is_first: false }]);
        watchdog.set_deadline(None);
        assert!(watchdog.has_killed(), "a late report does not undo the kill");
    }

    #[test]
    fn report_between_two_checks_prevents_the_kill() {
        for deadline in [Some(at(900)), None] {
            let mut watchdog = due_at(500);
            assert_eq!(verdicts(&mut watchdog, [500]), [Wait]);

            watchdog.set_deadline(deadline);
            assert_eq!(verdicts(&mut watchdog, [510, 900]), [Wait, Wait]);
        }
    }

    #[test]
    fn stopped_front_lets_the_keeper_catch_up() {
        let after_stop = verdicts(&mut due_at(500), [1_501, 1_511, 2_500, 2_501, 2_511]);
        assert_eq!(after_stop, [Wait, Wait, Wait, Wait, Kill { is_first: true }]);

        let after_late_timer = verdicts(&mut due_at(500), [1_500, 1_510]);
        assert_eq!(after_late_timer, [Wait, Kill { is_first: true }]);
    }

    #[test]
    fn pause_ends_at_the_deadline_or_the_next_ping() {
        let pause = |ping: Option<u64>, now| due_at(5_000).pause(ping.map(Duration::from_millis), at(now));

        assert_eq!(pause(None, 0), MAX_PAUSE);
        assert_eq!(pause(Some(3_000), 0), MAX_PAUSE);
        assert_eq!(pause(Some(300), 0), Duration::from_millis(300));
        assert_eq!(pause(Some(300), 4_800), Duration::from_millis(200));
        assert_eq!(pause(None, 6_000), MIN_PAUSE);
    }
}
