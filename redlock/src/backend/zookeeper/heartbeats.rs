//! Calculates how long a session is certain to stay alive. This module is pure: the time is passed
//! in as an argument.
//!
//! The leader expires a session that has not sent a heartbeat within the session timeout, by the
//! leader's clock. A confirmed heartbeat may not have reached the leader yet, because the member
//! that we are connected to serves reads itself. It reports its live sessions only when it answers
//! the leader's next ping, every half tick. This leads to three rules:
//!
//! * A heartbeat has reached the leader once the *touch delay* has passed. By then the member has
//!   either reported the heartbeat, or lost its leader and disconnected us. The delay is at most
//!   `tickTime` x (`syncLimit` + 1/2). It has to be this long, because a leader that stalls for a
//!   shorter time sends no pings in the meantime, and may then expire sessions based on what it
//!   knew before the stall. The delay counts from when the heartbeat was sent, so the configured
//!   value must also cover its way to the member.
//! * A successful write was ordered by the leader, so the session was alive at that moment.
//! * So after a successful write that was sent at `t`, take the latest heartbeat that was sent
//!   before `t` minus the touch delay. The session lives at least for the session timeout after
//!   that heartbeat.
//!
//! Moving the connection or electing a new leader renews sessions, which only makes them live
//! longer. Opening a session is itself a write, so it counts as a heartbeat from the moment it is
//! sent, without the touch delay.

use std::collections::VecDeque;
use std::time::Duration;

use crate::id::Instant;

/// How many heartbeats are remembered. Four are sent per touch delay.
const MAX_HEARTBEATS: usize = 16;
/// How long a write may have to wait for a heartbeat before we prefer to open a new session.
const TOLERATED_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Heartbeats {
    /// A time just before the session was requested.
    opened: Instant,
    timeout: Duration,
    delay: Duration,
    /// The send times of the confirmed heartbeats, oldest first.
    confirmed: VecDeque<Instant>,
}

impl Heartbeats {
    pub(super) fn new(opened: Instant, timeout: Duration, delay: Duration) -> Self {
        Self { opened, timeout, delay, confirmed: VecDeque::with_capacity(MAX_HEARTBEATS) }
    }

    /// Records that the heartbeat sent at `sent` has been answered.
    pub(super) fn confirmed(&mut self, sent: Instant) {
        if self.confirmed.len() >= MAX_HEARTBEATS {
            self.confirmed.pop_front();
        }
        self.confirmed.push_back(sent);
    }

    /// The time until which the session is certain to live, if a write sent at `sent` succeeds.
    pub(super) fn lives_until(&self, sent: Instant) -> Instant {
        let counts_from = match self.latest_known_to_leader(sent) {
            Some(heartbeat) => heartbeat.max(self.opened),
            None => self.opened,
        };
        counts_from.saturating_add(self.timeout)
    }

    /// Whether the last confirmed heartbeat is so old that writes with this TTL would stall for too
    /// long.
    ///
    /// A heartbeat sent `now` counts only after the touch delay. If the earlier heartbeats stop
    /// covering the TTL before then, writes must wait for it.
    pub(super) fn has_gap(&self, now: Instant, ttl: Duration) -> bool {
        let Some(&latest) = self.confirmed.back() else { return false };

        let covered = self.timeout.saturating_sub(ttl).saturating_add(TOLERATED_WAIT);
        now.saturating_since(latest).saturating_add(self.delay) > covered
    }

    /// The latest heartbeat that is certain to have reached the leader at this time.
    fn latest_known_to_leader(&self, at: Instant) -> Option<Instant> {
        self.confirmed.iter().copied().rfind(|heartbeat| heartbeat.saturating_add(self.delay) <= at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(millis * 1_000_000)
    }

    fn heartbeats() -> Heartbeats {
        Heartbeats::new(at(100), Duration::from_millis(10_000), Duration::from_millis(1_000))
    }

    #[test]
    fn new_session_counts_from_its_request() {
        assert_eq!(heartbeats().lives_until(at(150)), at(10_100));
    }

    #[test]
    fn heartbeat_counts_only_after_reaching_the_leader() {
        let mut heartbeats = heartbeats();
        heartbeats.confirmed(at(2_000));
        assert_eq!(heartbeats.lives_until(at(2_999)), at(10_100));
        assert_eq!(heartbeats.lives_until(at(3_000)), at(12_000));
        heartbeats.confirmed(at(2_500));
        assert_eq!(heartbeats.lives_until(at(3_400)), at(12_000));
        assert_eq!(heartbeats.lives_until(at(3_500)), at(12_500));
    }

    #[test]
    fn gap_counts_once_it_would_hold_up_a_write() {
        let mut heartbeats = heartbeats();
        heartbeats.confirmed(at(2_000));

        // This heartbeat covers the TTL until 6 s. A new one sent at 6 s counts from 7 s, which is
        // exactly the tolerated wait.
        let ttl = Duration::from_secs(6);
        assert!(!heartbeats.has_gap(at(6_000), ttl));
        assert!(heartbeats.has_gap(at(6_001), ttl));
    }

    #[test]
    fn history_is_bounded_and_covers_the_delay() {
        let mut heartbeats = heartbeats();
        for heartbeat in 0..1_000 {
            heartbeats.confirmed(at(heartbeat * 250));
        }
        assert_eq!(heartbeats.confirmed.len(), MAX_HEARTBEATS);
        assert_eq!(heartbeats.lives_until(at(249_750)), at(248_750 + 10_000));
    }
}
