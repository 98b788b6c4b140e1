//! Calculates until when a session is certain to live. This is pure: time comes in as an argument.
//!
//! The leader ends a session that has sent no heartbeat for the session timeout, by the leader's clock.
//! A confirmed heartbeat need not have reached the leader. The member that we are connected to serves reads by
//! itself. It reports live sessions only with its reply to the leader's next ping, every half tick. From
//! this follow three rules:
//!
//! * A heartbeat has reached the leader once the *touch delay* has passed: by then the member has either reported
//!   it or lost the leader, and us with it. The delay is at most `tickTime` x (`syncLimit` + 1/2). A leader
//!   that stands still for a shorter time sends no pings meanwhile, and may end sessions right afterwards by
//!   what it knew before.
//! * A successful write was ordered by the leader, so the session lived at that moment.
//! * So after a successful write that was sent at `t`, take the latest heartbeat that was sent before `t` minus
//!   the touch delay. The session lives at least for the session timeout after that heartbeat.
//!
//! If the connection moves or another leader is elected, sessions are renewed, which only makes them live
//! longer. Opening a session is a write, so it counts from its sending without any delay.

use std::collections::VecDeque;
use std::time::Duration;

use crate::id::Instant;

/// This many heartbeats are remembered. Four of them are sent in one touch delay.
const MAX_HEARTBEATS: usize = 16;
/// A wait for a heartbeat up to this long is no reason for a new session.
const TOLERATED_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Heartbeats {
    /// Before the session was requested.
    opened: Instant,
    timeout: Duration,
    delay: Duration,
    /// When the confirmed heartbeats were sent, the latest last.
    confirmed: VecDeque<Instant>,
}

impl Heartbeats {
    pub(super) fn new(opened: Instant, timeout: Duration, delay: Duration) -> Self {
        Self { opened, timeout, delay, confirmed: VecDeque::with_capacity(MAX_HEARTBEATS) }
    }

    /// A request that was sent at this time has got its reply.
    pub(super) fn confirmed(&mut self, sent: Instant) {
        if self.confirmed.len() >= MAX_HEARTBEATS {
            self.confirmed.pop_front();
        }
        self.confirmed.push_back(sent);
    }

    /// Until when the session lives if a write that is sent at `sent` succeeds.
    pub(super) fn lives_until(&self, sent: Instant) -> Instant {
        let counts_from = match self.latest_known_to_leader(sent) {
            Some(heartbeat) => heartbeat.max(self.opened),
            None => self.opened,
        };
        counts_from.saturating_add(self.timeout)
    }

    /// Whether writes with this TTL would have to wait for a heartbeat that is sent `now`. That wait comes up to a touch
    /// delay later, when the earlier heartbeats have become too old.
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

        // That heartbeat serves this TTL until 6 s. One that is sent at 6 s counts from 7 s.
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
