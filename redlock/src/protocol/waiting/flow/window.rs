//! Decides how many requests one node may have without a reply.
//!
//! A node replies in order, so a renewal waits behind all of them. The window is the number that the node answers
//! within a target time, which is its round trip and a part of the node timeout. Each reply measures that number:
//! if n requests took half of the target, 2n fit. So distance alone never shrinks the window, and the load of other
//! processes does.
//!
//! A route that has become slower looks like a queue. So a window whose replies stay slow *drains*, as in BBR: it
//! admits fewer requests with each round trip. A queue shrinks then, because all busy processes see it and do the
//! same. The first fast reply ends the drain. If even a single request is slow, its round trip is the new distance.
//!
//! A delay that varies would need a drain after each fast reply. So the window serves the recent *peak* of the round
//! trips, which no fast reply lowers. A queue grows with each request, while jitter and other routes make the delay
//! jump. So only a jump beside a window with capacity is a peak. The start of a drain forgets it, because the node is
//! saturated then.

use super::Sent;
use crate::id::Instant;

/// A length of time. Every request passes here, and arithmetic on `Duration` would cost 5 % of a cycle.
pub(super) type Nanos = u64;

const MILLISECOND: Nanos = 1_000_000;

/// Each measurement is raised by this much, which evens out the shares of several processes.
const MIN_SIZE: usize = 8;
/// Without a recent measurement, a node is expected to take this long for a request, within [`FIRST_SIZES`]. A near
/// node is measured at once, so many processes can start together without saturating it.
const PRESUMED_COST: Nanos = 400_000;
const FIRST_SIZES: (usize, usize) = (32, 200);
/// Half of the requests that a backend stores for one node.
const MAX_SIZE: usize = 4_096;
/// The largest factor for one round trip. Idle processes must not each count on the whole node.
const MAX_GROWTH: u64 = 4;
/// Shorter delays come from disks and schedulers.
const MAX_NOISE: Nanos = 20 * MILLISECOND;
/// A wait limit counts as at least this long, so that one hasty caller does not slow down all others.
const MIN_WAIT_LIMIT: Nanos = 50 * MILLISECOND;
/// A timeout or a peak is remembered for this many timeouts. By default that is the TTL, so it lasts until the next renewal.
const RETENTION_IN_TIMEOUTS: u64 = 20;

#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    /// The time of the latest reply that has confirmed the size.
    measured_at: Instant,
    /// The latest time at which the window was nearly full.
    full_at: Instant,
    /// The shortest round trip without a queue.
    distance: Option<Nanos>,
    /// The longest one that was seen recently, or zero.
    peak: Nanos,
    /// The latest time at which a reply has confirmed the peak.
    peak_at: Instant,
    /// The latest round trip.
    latest: Nanos,
    drain: Drain,
    /// A moving average of the round trips, without those that a stall has delayed.
    typical: Nanos,
    shortest: RecentTimeout,
    longest: RecentTimeout,
}

/// The progress of the check whether slow replies come from a queue.
#[derive(Debug, Clone, Copy)]
enum Drain {
    Off,
    /// Every reply has been slow since this time.
    Pending(Instant),
    /// At most `limit` requests are in flight. Those that were sent from `since` on show the effect.
    Running {
        limit: usize,
        since: Instant,
    },
}

/// The shortest or the longest timeout of the recent requests.
#[derive(Debug, Default)]
struct RecentTimeout {
    length: Nanos,
    used_at: Instant,
}

impl RecentTimeout {
    fn record(&mut self, length: Nanos, is_extreme: bool, now: Instant) {
        if is_extreme || now.nanos_since(self.used_at) / RETENTION_IN_TIMEOUTS >= self.length {
            *self = Self { length, used_at: now };
        }
    }
}

fn first_size(distance: Nanos) -> usize {
    ((distance / PRESUMED_COST) as usize).clamp(FIRST_SIZES.0, FIRST_SIZES.1)
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: FIRST_SIZES.0,
            measured_at: Instant::default(),
            full_at: Instant::default(),
            distance: None,
            peak: 0,
            peak_at: Instant::default(),
            latest: 0,
            drain: Drain::Off,
            typical: 0,
            shortest: RecentTimeout::default(),
            longest: RecentTimeout::default(),
        }
    }
}

impl Window {
    pub(super) fn size(&self) -> usize {
        match self.drain {
            Drain::Running { limit, .. } => self.size.min(limit),
            Drain::Off | Drain::Pending(_) => self.size,
        }
    }

    /// The timeout that the window serves.
    pub(super) fn timeout(&self) -> Nanos {
        // A timeout close to the distance would leave too small a window for the renewals of other locks.
        let least = self.delay().saturating_mul(3);
        self.shortest.length.max(least).min(self.longest.length)
    }

    pub(super) fn typical(&self) -> Nanos {
        self.typical
    }

    /// Whether neither the distance nor our own queue explains this time without any reply.
    pub(super) fn is_gap(&self, silence: Nanos) -> bool {
        silence > MAX_NOISE && self.distance.is_some() && silence / 3 > self.target() / 2
    }

    /// Takes the round trip of a probe, which gives the first size.
    pub(super) fn on_probe(&mut self, round_trip: Nanos, now: Instant) {
        if self.measured_at == Instant::default() {
            (self.size, self.measured_at) = (first_size(round_trip), now);
        }
    }

    /// Returns whether the window has had capacity for a while, so that no backlog is being sent.
    pub(super) fn on_send(&mut self, node_timeout: Nanos, wait_limit: Option<Nanos>, now: Instant) -> bool {
        let distance = self.distance.unwrap_or_default();
        self.longest.record(node_timeout, node_timeout >= self.longest.length, now);
        let timeout = wait_limit.map_or(node_timeout, |limit| limit.max(MIN_WAIT_LIMIT).min(node_timeout));
        self.shortest.record(timeout, timeout <= self.shortest.length, now);
        if self.distance.is_some() && now.nanos_since(self.measured_at) / 2 > self.timeout() {
            self.size = self.size.min(first_size(distance));
        }
        if now.nanos_since(self.peak_at) / RETENTION_IN_TIMEOUTS > self.timeout() {
            self.peak = 0;
        }
        now.nanos_since(self.full_at) > MAX_NOISE
    }

    /// A request has its reply. `in_flight` requests had none until now.
    pub(super) fn on_reply(&mut self, sent: &Sent, in_flight: usize, was_stalled: bool, now: Instant) {
        let took = now.nanos_since(sent.at);
        if !was_stalled {
            self.typical =
                if self.distance.is_some() { self.typical - self.typical / 8 + took / 8 } else { took };
        }
        let known = self.distance.unwrap_or(took);
        let load = sent.position.max(in_flight);
        let is_alone = load == 1 && !matches!(self.drain, Drain::Running { .. });
        // The cap keeps busy processes from taking each other's queues for distance.
        let distance = took.min(if is_alone { known.max(self.timeout() / 4) } else { known });
        self.distance = Some(distance);
        self.follow_peak(sent, took, now);
        if in_flight >= self.size() - self.size() / 4 {
            self.full_at = now;
        }
        let mut target = self.target();
        // The window hardly grows in the last third of the target.
        if took <= target - (target - self.delay()) / 3 {
            self.drain = Drain::Off;
        } else {
            self.advance_drain(sent, load, now);
            target = self.target();
        }
        if took > target {
            return self.on_timeout(sent, in_flight, now);
        }
        // A release has less than half the bytes of an acquire. A window that releases have widened would let in
        // more acquires than the link carries.
        let fits = fits(sent.position - sent.follow_ups / 2, took, target);
        if fits >= self.size / 2 {
            (self.size, self.measured_at) = (self.size.max(fits), now);
        }
    }

    /// Raises the peak if the delay has jumped from a level that needed no queue to explain it.
    fn follow_peak(&mut self, sent: &Sent, took: Nanos, now: Instant) {
        let before = std::mem::replace(&mut self.latest, took);
        if !sent.had_capacity {
            return;
        }
        if took.saturating_sub(before) > MAX_NOISE && before.saturating_sub(MAX_NOISE) <= self.delay() {
            // The cap bounds the queue if a stall or another process has caused the jump.
            self.peak = self.peak.max(took.min(self.longest.length / 4).min(self.shortest.length));
        }
        if took > self.peak / 2 {
            self.peak_at = now;
        }
    }

    /// Takes a slow reply.
    #[cold]
    fn advance_drain(&mut self, sent: &Sent, load: usize, now: Instant) {
        let (took, distance) = (now.nanos_since(sent.at), self.distance.unwrap_or_default());
        self.drain = match self.drain {
            Drain::Off => Drain::Pending(now),
            Drain::Pending(since)
                if sent.at.nanos_since(since) >= took && load >= self.size - self.size / 4 =>
            {
                self.peak = 0;
                // This keeps the node busy. A goal just below the distance also finds a route that has become faster.
                let goal = (self.target() / 2).max(distance - distance / 8);
                Drain::Running {
                    limit: ((load as u64).saturating_mul(goal) / took).max(2) as usize,
                    since: now,
                }
            }
            Drain::Running { limit: 1, since } if sent.at >= since => {
                (self.distance, self.peak, self.peak_at) = (Some(took), took, now);
                Drain::Off
            }
            Drain::Running { limit, since } if sent.at >= since => {
                Drain::Running { limit: if limit > MIN_SIZE { limit / 4 } else { 1 }, since: now }
            }
            unchanged => unchanged,
        };
    }

    /// Ends a drain, because the node does not reply.
    pub(super) fn on_outage(&mut self) {
        self.drain = Drain::Off;
    }

    /// As [`on_reply`](Self::on_reply), for a request that takes at least this long.
    pub(super) fn on_timeout(&mut self, sent: &Sent, in_flight: usize, now: Instant) {
        // The first request of a batch has also waited for the later ones.
        let (took, load) = (now.nanos_since(sent.at), sent.position.max(in_flight));
        // A few requests are not the cause of a delay.
        if took > self.target() && load > MIN_SIZE {
            // Later requests must not widen the window. Each reply would otherwise build on the growth of the last one.
            let most = self.size.max(fits(sent.position, took, self.target()));
            (self.size, self.measured_at) = (fits(load, took, self.target()).min(most), now);
        }
    }

    /// A request has timed out, and no other one got a reply meanwhile. The queue may be of any length.
    pub(super) fn on_silence(&mut self, sent: &Sent, in_flight: usize) {
        self.on_outage();
        let load = sent.position.max(in_flight);
        if load > FIRST_SIZES.0 {
            self.size = self.size.min(load / 2);
        }
    }

    /// The time that a request may take without a queue.
    fn delay(&self) -> Nanos {
        self.distance.unwrap_or_default().max(self.peak)
    }

    fn target(&self) -> Nanos {
        let delay = self.delay();
        let queueing = (self.timeout() / 8).max(MAX_NOISE).max(delay.saturating_add(delay / 2));
        delay.saturating_add(queueing.min(self.timeout().saturating_sub(delay) / 3))
    }
}

/// The number of requests that fit into `target`, if `requests` took this long.
fn fits(requests: usize, took: Nanos, target: Nanos) -> usize {
    let requests = requests as u64;
    let fits = (requests.saturating_mul(target) / took.max(1)).min(requests * MAX_GROWTH);
    MAX_SIZE.min(fits as usize + MIN_SIZE)
}
