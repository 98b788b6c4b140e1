//! Decides how many requests may be in flight to one node.
//!
//! A node replies in order, so a renewal waits behind all requests in flight. The window is the
//! number of requests that the node can answer within a target time: its *distance* (the round trip
//! without queueing) plus a fraction of the node timeout. Each reply updates the estimate: if n
//! requests took half of the target, 2n fit. So the window shrinks under load from other processes,
//! but never because of distance alone.
//!
//! Slow replies can mean either a queue on the node or a slower network route. To tell them apart,
//! a window whose replies stay slow *drains*, as in BBR: it admits fewer requests with each round
//! trip. A queue then shrinks, because all busy processes see the slow replies and drain too. The
//! first fast reply ends the drain. If replies are still slow with only one request in flight, that
//! round trip becomes the new distance.
//!
//! If the network delay varies, each fast reply would make the following ones look slow, and cause
//! another drain. So the target also allows for the recent *peak* round trip, which fast replies do
//! not lower.
//!
//! Queueing delay grows gradually, whereas jitter and route changes make the delay jump. A round
//! trip therefore counts as a peak only if it jumped while the window had spare capacity. Starting
//! a drain resets the peak, because the node is saturated. The trade-off is that a real overload is
//! noticed later while a peak is in effect.

use super::Sent;
use crate::id::Instant;

/// A duration in nanoseconds. This is a hot path, where `Duration` arithmetic would add 5 % to an
/// acquire and release.
pub(super) type Nanos = u64;

const MILLISECOND: Nanos = 1_000_000;

/// A constant that is added to every measured window size. It helps processes with small windows to
/// get a fair share of the node.
const MIN_SIZE: usize = 8;
/// The assumed time per request when there is no recent measurement. It determines the initial
/// window size. A nearby node is measured quickly, so its window can start small, and many
/// processes can start together without saturating it.
const PRESUMED_COST: Nanos = 400_000;
/// The initial window size for a nearby node.
const MIN_FIRST_SIZE: usize = 32;
/// The initial window size for a distant node.
const MAX_FIRST_SIZE: usize = 200;
/// The largest window: half the number of requests that a backend can buffer for one node.
const MAX_SIZE: usize = 4_096;
/// The maximum growth factor per round trip. Without it, several mostly idle processes could each
/// claim the node's whole capacity.
const MAX_GROWTH: u64 = 4;
/// Delays up to this long are treated as noise from disks and schedulers.
const MAX_NOISE: Nanos = 20 * MILLISECOND;
/// Shorter wait limits are rounded up to this when sizing the window, so that one impatient caller
/// does not slow down all others.
const MIN_WAIT_LIMIT: Nanos = 50 * MILLISECOND;
/// How long a recent timeout or peak delay is remembered, as a multiple of the timeout. By default
/// this equals the TTL, so the value survives until the next renewal.
const RETENTION_IN_TIMEOUTS: u64 = 20;

#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    /// When `size` was last set or confirmed by a measurement.
    measured_at: Instant,
    /// The latest time at which the window was nearly full.
    full_at: Instant,
    /// The estimated round trip to the node when no request is queued there.
    distance: Option<Nanos>,
    /// The longest recent round trip that was not caused by a queue, or zero.
    peak: Nanos,
    /// When a reply was last slow enough to show that `peak` still applies.
    peak_at: Instant,
    /// The latest round trip.
    latest: Nanos,
    drain: Drain,
    /// A moving average of the round trips, without those that a stall has delayed.
    typical: Nanos,
    shortest: RecentTimeout,
    longest: RecentTimeout,
}

/// The state of a drain, which tests whether slow replies are caused by a queue.
#[derive(Debug, Clone, Copy)]
enum Drain {
    /// There are no slow replies to investigate.
    Off,
    /// Every reply has been slow since this time.
    Pending(Instant),
    /// At most `limit` requests may be in flight. Only requests sent from `since` onwards show
    /// whether that helps.
    Running { limit: usize, since: Instant },
}

/// The shortest or the longest timeout of the recent requests.
#[derive(Debug, Default)]
struct RecentTimeout {
    length: Nanos,
    used_at: Instant,
}

impl RecentTimeout {
    /// Replaces the stored timeout with `length` if it is now the shortest or longest one
    /// (`is_extreme`), or if no request has used the stored timeout for a long time.
    fn record(&mut self, length: Nanos, is_extreme: bool, now: Instant) {
        if is_extreme || now.nanos_since(self.used_at) / RETENTION_IN_TIMEOUTS >= self.length {
            *self = Self { length, used_at: now };
        }
    }
}

/// The initial window for a node with this round-trip time, used when there is no recent
/// measurement.
fn first_size(distance: Nanos) -> usize {
    ((distance / PRESUMED_COST) as usize).clamp(MIN_FIRST_SIZE, MAX_FIRST_SIZE)
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: MIN_FIRST_SIZE,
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
    /// The number of requests that may be in flight now.
    pub(super) fn size(&self) -> usize {
        match self.drain {
            Drain::Running { limit, .. } => self.size.min(limit),
            Drain::Off | Drain::Pending(_) => self.size,
        }
    }

    /// The timeout that the window is sized for.
    pub(super) fn timeout(&self) -> Nanos {
        // Size the window for the shortest recent timeout, but for at least three times the network
        // delay if the longest timeout allows. Otherwise one short timeout would shrink the window
        // too far for other locks' renewals.
        let least = self.delay().saturating_mul(3);
        self.shortest.length.max(least).min(self.longest.length)
    }

    pub(super) fn typical(&self) -> Nanos {
        self.typical
    }

    /// Whether the node was silent for longer than its distance and our own queue can explain.
    pub(super) fn is_gap(&self, silence: Nanos) -> bool {
        silence > MAX_NOISE && self.distance.is_some() && silence / 3 > self.target() / 2
    }

    /// Sets the initial window size from the round trip of a probe.
    pub(super) fn on_probe(&mut self, round_trip: Nanos, now: Instant) {
        if self.measured_at == Instant::default() {
            self.resize(first_size(round_trip), now);
        }
    }

    /// Records the timeouts of a request, and forgets outdated measurements.
    ///
    /// Returns whether the window has had spare capacity for a while, which means that the request
    /// is not part of a backlog.
    pub(super) fn on_send(&mut self, node_timeout: Nanos, wait_limit: Option<Nanos>, now: Instant) -> bool {
        let timeout = match wait_limit {
            Some(limit) => limit.max(MIN_WAIT_LIMIT).min(node_timeout),
            None => node_timeout,
        };
        self.longest.record(node_timeout, node_timeout >= self.longest.length, now);
        self.shortest.record(timeout, timeout <= self.shortest.length, now);

        // If the measurement is old, shrink the window to at most its initial size. Other processes
        // may have started loading the node since.
        if let Some(distance) = self.distance
            && now.nanos_since(self.measured_at) / 2 > self.timeout()
        {
            self.size = self.size.min(first_size(distance));
        }
        if now.nanos_since(self.peak_at) / RETENTION_IN_TIMEOUTS > self.timeout() {
            self.peak = 0;
        }

        now.nanos_since(self.full_at) > MAX_NOISE
    }

    /// Updates the estimates and the size from a reply. `in_flight` includes the request that was
    /// just answered.
    #[inline]
    pub(super) fn on_reply(&mut self, sent: &Sent, in_flight: usize, was_stalled: bool, now: Instant) {
        let took = now.nanos_since(sent.at);
        let load = sent.position.max(in_flight);

        if !was_stalled {
            self.follow_typical(took);
        }
        self.follow_distance(took, load);
        self.follow_peak(sent, took, now);
        if is_nearly_full(in_flight, self.size()) {
            self.full_at = now;
        }

        // The target is the network delay plus an allowance for queueing. A reply counts as slow if
        // it used more than two thirds of that allowance, because the window barely grows beyond
        // that point.
        let mut target = self.target();
        let is_fast = took <= target - (target - self.delay()) / 3;
        if is_fast {
            self.drain = Drain::Off;
        } else {
            self.advance_drain(sent, load, now);
            target = self.target();
        }

        if took > target {
            self.on_timeout(sent, in_flight, now);
            return;
        }

        // Count each release as half a request, because it is less than half the size of an
        // acquire. Otherwise a burst of releases would make the window too wide for acquires.
        let measured_size = fits(sent.position - sent.follow_ups / 2, took, target);

        // Ignore measurements from a mostly empty window, which cannot confirm its size.
        if measured_size >= self.size / 2 {
            self.resize(self.size.max(measured_size), now);
        }
    }

    fn resize(&mut self, size: usize, now: Instant) {
        self.size = size;
        self.measured_at = now;
    }

    /// Adds a round trip to the moving average.
    fn follow_typical(&mut self, took: Nanos) {
        let is_first_reply = self.distance.is_none();
        self.typical = if is_first_reply { took } else { self.typical - self.typical / 8 + took / 8 };
    }

    /// Updates the distance. Any faster reply lowers it, but only a request that was alone in
    /// flight can raise it.
    fn follow_distance(&mut self, took: Nanos, load: usize) {
        let known = self.distance.unwrap_or(took);
        let is_alone = load == 1 && !matches!(self.drain, Drain::Running { .. });

        // Limit how far the distance can rise, so that queueing caused by other processes is not
        // mistaken for network delay.
        let cap = if is_alone { known.max(self.timeout() / 4) } else { known };
        self.distance = Some(took.min(cap));
    }

    /// Raises the peak if the round trip suddenly jumped from a normal level.
    fn follow_peak(&mut self, sent: &Sent, took: Nanos, now: Instant) {
        let previous = self.latest;
        self.latest = took;

        // Ignore this reply if the window was recently full, because our own backlog then explains
        // the delay.
        if !sent.had_capacity {
            return;
        }

        let has_jumped = took.saturating_sub(previous) > MAX_NOISE;
        if has_jumped && previous.saturating_sub(MAX_NOISE) <= self.delay() {
            // Cap the peak, so that the queue stays bounded if the jump was really caused by a
            // stall or another process.
            let cap = (self.longest.length / 4).min(self.shortest.length);
            self.peak = self.peak.max(took.min(cap));
        }

        let confirms_peak = took > self.peak / 2;
        if confirms_peak {
            self.peak_at = now;
        }
    }

    /// Moves the drain one step on, after a slow reply.
    #[cold]
    fn advance_drain(&mut self, sent: &Sent, load: usize, now: Instant) {
        let took = now.nanos_since(sent.at);

        match self.drain {
            Drain::Off => self.drain = Drain::Pending(now),
            Drain::Pending(since) => {
                let was_slow_for_a_round_trip = sent.at.nanos_since(since) >= took;
                if was_slow_for_a_round_trip && is_nearly_full(load, self.size) {
                    self.begin_drain(took, load, now);
                }
            }

            // Ignore this reply, because its request was sent before the current limit took effect.
            Drain::Running { since, .. } if sent.at < since => {}

            // Even a single request is slow, so the route is the cause.
            Drain::Running { limit: 1, .. } => {
                self.distance = Some(took);
                self.peak = took;
                self.peak_at = now;
                self.drain = Drain::Off;
            }
            Drain::Running { limit, .. } => {
                let limit = if limit > MIN_SIZE { limit / 4 } else { 1 };
                self.drain = Drain::Running { limit, since: now };
            }
        }
    }

    /// Starts a drain. `took` is the round trip that was measured with `load` requests in flight.
    /// Picks a limit that should make replies fast again if queueing was the cause.
    fn begin_drain(&mut self, took: Nanos, load: usize, now: Instant) {
        self.peak = 0;

        // Choose the round trip that the drain aims for, as the larger of two values. Half of the
        // target is enough to keep the node busy. A value just below the known distance also
        // reveals whether the route has become faster.
        let distance = self.distance.unwrap_or_default();
        let goal = (self.target() / 2).max(distance - distance / 8);

        let limit = ((load as u64).saturating_mul(goal) / took).max(2) as usize;
        self.drain = Drain::Running { limit, since: now };
    }

    /// Ends a drain, because the node does not reply.
    pub(super) fn on_outage(&mut self) {
        self.drain = Drain::Off;
    }

    /// Resizes the window after a request has timed out, or has taken longer than the target.
    pub(super) fn on_timeout(&mut self, sent: &Sent, in_flight: usize, now: Instant) {
        let took = now.nanos_since(sent.at);
        let target = self.target();

        // Include later requests in the load. The node answers in batches, so they may have delayed
        // this one too.
        let load = sent.position.max(in_flight);

        // A handful of requests cannot have caused the delay, so a smaller window would not help.
        if took <= target || load <= MIN_SIZE {
            return;
        }

        // Cap the new size using only the requests that were in flight when this one was sent. If
        // later requests counted too, each reply could widen the window further.
        let max_size = self.size.max(fits(sent.position, took, target));
        self.resize(fits(load, took, target).min(max_size), now);
    }

    /// Shrinks the window after a timeout during which the node sent no replies at all. Its backlog
    /// could be of any length.
    pub(super) fn on_silence(&mut self, sent: &Sent, in_flight: usize) {
        self.on_outage();
        let load = sent.position.max(in_flight);
        if load > MIN_FIRST_SIZE {
            self.size = self.size.min(load / 2);
        }
    }

    /// The time that a request may take without a queue.
    fn delay(&self) -> Nanos {
        self.distance.unwrap_or_default().max(self.peak)
    }

    /// The time within which a full window should get its replies: the delay, and an allowance for
    /// queueing.
    fn target(&self) -> Nanos {
        let delay = self.delay();
        let timeout = self.timeout();
        let wanted_queueing = (timeout / 8).max(MAX_NOISE).max(delay.saturating_add(delay / 2));

        // Cap the allowance for queueing, so that replies arrive well within the timeout.
        let max_queueing = timeout.saturating_sub(delay) / 3;
        delay.saturating_add(wanted_queueing.min(max_queueing))
    }
}

/// Estimates how many requests the node can answer within `target`, given that it answered
/// `requests` of them in the time `took`.
fn fits(requests: usize, took: Nanos, target: Nanos) -> usize {
    let requests = requests as u64;
    let fits = (requests.saturating_mul(target) / took.max(1)).min(requests * MAX_GROWTH);
    MAX_SIZE.min(fits as usize + MIN_SIZE)
}

/// Whether the requests take three quarters of a window of this size.
fn is_nearly_full(requests: usize, size: usize) -> bool {
    requests >= size - size / 4
}
