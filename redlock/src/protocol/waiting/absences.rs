//! Distinguishes a node that may be reconnecting from one that is dead. A shutdown waits only for
//! the former.

use std::time::Duration;

use crate::id::Instant;

/// The time allowed for a backend's backoff before it reconnects. The time for
/// [`RECONNECT_ROUND_TRIPS`] is added to it.
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// The round trips that a reconnect needs: for TCP, TLS, the store's handshake, and repeating the
/// request.
const RECONNECT_ROUND_TRIPS: u32 = 6;

#[derive(Debug, Clone, Copy)]
enum Presence {
    /// The time of the node's latest reply.
    RepliedAt(Instant),
    /// All requests sent from `since` onwards went unanswered. The node gets a grace period to
    /// reconnect, which starts at `awaited_from`.
    Absent { since: Instant, awaited_from: Instant },
}

/// The nodes whose requests and probes fail.
#[derive(Debug)]
pub(super) struct Absences(Vec<Presence>);

impl Absences {
    pub(super) fn new(nodes: usize) -> Self {
        Self(vec![Presence::RepliedAt(Instant::default()); nodes])
    }

    /// Marks the node as absent, unless it already is or has replied since this request was sent.
    pub(super) fn on_failure(&mut self, node: usize, sent: Instant) {
        if matches!(self.0[node], Presence::RepliedAt(at) if at <= sent) {
            self.0[node] = Presence::Absent { since: sent, awaited_from: sent };
        }
    }

    /// Ends the node's absence.
    pub(super) fn on_reply(&mut self, node: usize, now: Instant) {
        let before = self.0[node];
        self.0[node] = Presence::RepliedAt(now);
        let Presence::Absent { since: failed_at, .. } = before else { return };

        // Nodes that failed at the same time probably had the same cause, so give them another
        // chance to reconnect.
        for other in &mut self.0 {
            if let Presence::Absent { since, awaited_from } = other
                && failed_at.saturating_since(*since) < RECONNECT_PAUSE
            {
                *awaited_from = now;
            }
        }
    }

    /// The time from which a node counts as dead. `None` if it replies.
    pub(super) fn dead_at(&self, node: usize, round_trip: Duration) -> Option<Instant> {
        let Presence::Absent { awaited_from, .. } = self.0[node] else { return None };
        Some(
            awaited_from
                .saturating_add(RECONNECT_PAUSE)
                .saturating_add(round_trip.saturating_mul(RECONNECT_ROUND_TRIPS)),
        )
    }
}

#[test]
fn return_of_a_node_gives_time_only_to_those_that_failed_with_it() {
    let second = |second: u64| Instant::from_nanos(second * 1_000_000_000);
    let mut absences = Absences::new(3);
    for (node, sent) in [(0, 1), (0, 5), (1, 5), (2, 5)] {
        absences.on_failure(node, second(sent));
    }
    absences.on_reply(2, second(9));
    absences.on_failure(2, second(8));
    let dead_at = [0, 1, 2].map(|node| absences.dead_at(node, Duration::ZERO));
    assert_eq!(dead_at, [Some(second(1) + RECONNECT_PAUSE), Some(second(9) + RECONNECT_PAUSE), None]);
}
