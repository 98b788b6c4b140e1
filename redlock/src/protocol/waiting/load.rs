//! Limits the rounds of acquire that one client has in flight, by the time that the nodes take to reply.
//!
//! A node replies in order, so a renewal waits as long as a round does. The limit falls when rounds take much
//! longer than the fastest one, whichever process causes that. It rises while they do not, so distant nodes get
//! more rounds at a time than near ones.

use std::time::Duration;

use crate::id::Instant;

/// Enough rounds to fill batches, and few enough that a hundred processes leave room for renewals.
const MIN_ROUNDS: usize = 16;
const FIRST_ROUNDS: usize = 128;
/// A quarter of the requests that a backend queues for one node. Releases and renewals need the rest.
const MAX_ROUNDS: usize = 2_048;
/// The queueing delay that near nodes may have, for each step of a request. The shortest default node timeout is 50 ms.
const MAX_DELAY: Duration = Duration::from_millis(20);
/// Rounds that are slow for this long at the lowest limit show that the nodes are further away now.
const REBASE_AFTER: Duration = Duration::from_secs(1);
/// The limit rises in these fractions of a round.
const FRACTIONS: usize = 8;
/// The number of waiters from which one without time for a round makes way for the others.
pub(crate) const CROWD: usize = 8;

/// The facts of a round that no longer counts as in flight.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoundSample {
    pub(crate) sent: Instant,
    pub(crate) ended: Instant,
    pub(crate) node_timeout: Duration,
    /// Whether a quorum of nodes has voted, for or against.
    pub(crate) has_quorum: bool,
    /// The rounds in flight, including this one.
    pub(crate) in_flight: usize,
    /// Whether callers wait for room.
    pub(crate) is_full: bool,
}

#[derive(Debug)]
pub(crate) struct RoundLimit {
    /// The limit, in [`FRACTIONS`] of a round.
    limit: usize,
    min: usize,
    max: usize,
    max_delay: Duration,
    /// The duration of a round on idle nodes.
    base: Option<Duration>,
    /// A moving average of the rounds that got a quorum.
    typical: Duration,
    /// Rounds that were sent before the latest decrease cause no further one.
    decreased_at: Instant,
    slow_since: Option<Instant>,
}

impl RoundLimit {
    /// `steps` is the number of round trips for one request. A `fixed` limit does not adapt.
    pub(crate) fn new(steps: u32, fixed: Option<usize>) -> Self {
        let rounds = |default| fixed.map_or(default, |fixed| fixed.clamp(1, MAX_ROUNDS)) * FRACTIONS;
        Self {
            limit: rounds(FIRST_ROUNDS),
            min: rounds(MIN_ROUNDS),
            max: rounds(MAX_ROUNDS),
            max_delay: MAX_DELAY.saturating_mul(steps),
            base: None,
            typical: Duration::ZERO,
            decreased_at: Instant::default(),
            slow_since: None,
        }
    }

    pub(crate) fn get(&self) -> usize {
        self.limit / FRACTIONS
    }

    pub(crate) fn on_round(&mut self, round: &RoundSample) {
        let took = round.ended.saturating_since(round.sent);
        if round.has_quorum {
            self.typical =
                if self.base.is_some() { self.typical - self.typical / 8 + took / 8 } else { took };
            self.base = Some(self.base.map_or(took, |base| base.min(took)));
        }
        // A client with few rounds is not the cause of a delay, and has no use for a higher limit.
        if !round.is_full && round.in_flight * FRACTIONS <= self.min {
            self.slow_since = None;
            return;
        }
        let base = self.base.unwrap_or_default();
        // A request may wait one round trip for its batch.
        let allowed = self.max_delay.max(base.saturating_add(base / 2));
        let allowed = allowed.min(round.node_timeout.saturating_sub(base) / 2);
        let delay = took.saturating_sub(base);
        if delay > allowed {
            self.on_slow_round(round, took);
        } else if round.has_quorum {
            self.slow_since = None;
            let growth = if delay <= allowed / 4 { FRACTIONS } else { 1 };
            self.limit = self.max.min(self.limit + if round.is_full { growth } else { 0 });
        }
    }

    fn on_slow_round(&mut self, round: &RoundSample, took: Duration) {
        if self.limit > self.min {
            if round.sent >= self.decreased_at {
                self.limit = self.min.max(self.limit.min(round.in_flight * FRACTIONS) / 4 * 3);
                self.decreased_at = round.ended;
            }
        } else if round.has_quorum
            && round.ended.saturating_since(*self.slow_since.get_or_insert(round.ended)) >= REBASE_AFTER
        {
            // The cap keeps overloaded processes from raising each other's base up to the timeout.
            self.base = self.base.max(Some(took.min(round.node_timeout / 4)));
            self.slow_since = None;
        }
    }

    /// Whether a caller that has waited since `started` has too little time left for a round.
    ///
    /// The first of a long line is always close to its deadline. If each asked the nodes, none would get a reply in time.
    pub(crate) fn is_too_late(&self, started: Instant, deadline: Instant, now: Instant) -> bool {
        let needed = self.typical.saturating_mul(4).saturating_add(Duration::from_millis(2));
        deadline.saturating_since(now) < needed.min(deadline.saturating_since(started) / 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Keeps the limit full for some round trips, on nodes that take `cost` for each request. Returns the last duration.
    fn saturate(limit: &mut RoundLimit, now: &mut Instant, distance: Duration, cost: Duration) -> Duration {
        let mut took = distance;
        for _ in 0..200 {
            let (sent, in_flight) = (*now, limit.get());
            for position in 1..=in_flight {
                took = distance.max(cost * if limit.base.is_some() { in_flight } else { position } as u32);
                *now = sent.saturating_add(took);
                let node_timeout = 500 * MS;
                limit.on_round(&RoundSample {
                    sent,
                    ended: *now,
                    node_timeout,
                    has_quorum: true,
                    in_flight,
                    is_full: true,
                });
            }
        }
        took
    }

    #[test]
    fn busy_nodes_keep_a_short_queue() {
        for cost in [MS / 50, MS / 5, MS] {
            let (mut limit, mut now) = (RoundLimit::new(1, None), Instant::default());
            let took = saturate(&mut limit, &mut now, MS, cost);
            assert!((10 * MS..30 * MS).contains(&took), "{took:?} at {cost:?}");
        }
    }

    #[test]
    fn limit_recovers_when_nodes_move_away() {
        let (mut limit, mut now) = (RoundLimit::new(1, None), Instant::default());
        saturate(&mut limit, &mut now, MS, MS / 5);
        saturate(&mut limit, &mut now, 200 * MS, MS / 50);
        assert_eq!(limit.get(), MAX_ROUNDS);
    }
}
