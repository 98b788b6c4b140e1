//! Decides which nodes' clocks can be trusted.
//!
//! A node expires keys by its own clock. If that clock is set forward, the node grants locks that
//! somebody still holds. Only a comparison with our own clock and those of the other nodes can
//! reveal it. Every lock that is valid now was granted or extended within the longest TTL. Within
//! that time, the offset `node time - our time` must not change by more than the drift allowance of
//! a lock. Keys that outlast a validity are not covered: a step forward shortens them.
//!
//! A clock counts as *moved* only if network delay cannot explain the change. Otherwise a slow
//! reply would quarantine a healthy node. If we cannot tell which clock moved (for example, with
//! only two nodes), the move is forgotten after the longest TTL, so that the node can vote again.
//!
//! # When a quorum moves together
//! The client cannot tell whether the nodes were set forward, or its own clock stood still. In both
//! cases keys expire early by its clock, but by no more than the [gain](Clocks::gain). So it takes
//! the gain off every validity, and renews. Other holders may not have noticed, so it takes no new
//! lock for the longest TTL.
//!
//! The first move of a clock that keeps running fast looks like a step. So validities
//! [allow for a slew](allow_for_slew) for a while, and a second move forward ends all locks.
//!
//! A clock that is set back only prolongs keys and quarantines, so no validity changes. Its fencing
//! counters may now be ahead of it. After a slight setback, new locks wait until the clock has
//! caught up. A larger one may be a server that was restored from a snapshot of its memory, so new
//! locks wait for the longest TTL.

#[cfg(test)]
mod tests;
mod watch;

use std::cell::Cell;
use std::time::Duration;

use crate::id::{Instant, Ttl};
use crate::protocol::{DriftFactor, Quorum};
use watch::{Budget, Slot, Watch, offset_micros};

/// The end of a validity that also holds if the nodes' clocks run a tenth too fast from `now` on.
/// chrony slews a clock by up to a twelfth.
pub(super) fn allow_for_slew(valid_until: Instant, now: Instant) -> Instant {
    valid_until.saturating_sub(valid_until.saturating_since(now) / 10)
}

/// Watches the clocks of all nodes.
#[derive(Debug, Clone)]
pub(crate) struct Clocks {
    quorum: Quorum,
    /// The longest TTL plus its drift allowance. Every lock that is held now was granted within
    /// this time.
    window: Duration,
    budget: Budget,
    watches: Vec<Watch>,
    /// The median of the clocks. Every vote needs it, so it is cached until a reading changes.
    median: Cell<Option<Median>>,
}

/// The two middle offsets of the known clocks. They are equal for an odd number of clocks.
#[derive(Debug, Clone, Copy)]
struct Median {
    offsets: [i64; 2],
    /// When this cached median expires, because the oldest reading that it uses becomes older than
    /// the window.
    valid_until: Instant,
}

/// A change in a clock's offset that normal drift cannot explain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Moved {
    /// By how much the clock has moved ahead, in microseconds. Negative if it moved back.
    pub(crate) by: i64,
    /// When the move was noticed.
    pub(crate) at: Instant,
    /// When the clock was last read before the move.
    good_until: Instant,
    /// The offset before the move, in microseconds.
    pub(crate) before: i64,
    /// If a trusted clock was only set back slightly, the time by which it has overtaken every
    /// time that it showed before.
    pub(crate) caught_up_at: Option<Instant>,
}

/// Whether the clock of a node can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trust {
    /// The clock was watched for a whole window without a move, or it agrees with the others.
    Trusted,
    /// The clock has moved.
    Moved(Moved),
    /// The clock has not been watched for long enough, and is not close to the others. Contains its
    /// distance from their median in microseconds, or `None` if too few clocks are known.
    Unwatched(Option<i64>),
    /// The clock agrees with the others, but is not trusted yet, because it or our own clock has
    /// recently moved. It may renew locks. Contains its distance from the median in microseconds.
    Settling(i64),
}

/// Which clock is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClockFault {
    /// No clock has moved.
    None,
    /// Too few other clocks have been read since the move.
    Undecided,
    /// The clocks of these nodes moved relative to ours, and we never found out which side was
    /// wrong. All locks held at the time have now expired, so monitoring of these nodes starts
    /// over.
    Past(Vec<(usize, Moved)>),
    /// Our own clock may be wrong, because the clocks of a quorum of nodes appear to have moved in
    /// the same direction.
    Own,
    /// The clocks of these nodes.
    Nodes(Vec<(usize, Moved)>),
}

impl Clocks {
    /// Creates a watch for each node's clock. `window` is the longest TTL plus its drift allowance.
    ///
    /// `ttl` is the default TTL. A jump within its drift allowance can go unnoticed, even if the
    /// jump exceeds the allowance of a lock with a shorter TTL.
    pub(crate) fn new(quorum: Quorum, window: Duration, ttl: Ttl, drift: DriftFactor) -> Self {
        let budget = Budget { min_change: offset_micros(drift.allowance(ttl)), drift, window };
        let watches = vec![Watch::default(); quorum.nodes()];
        Self { quorum, window, budget, watches, median: Cell::new(None) }
    }

    /// Records that the offset of a node's clock was between `min_offset` and `max_offset` at
    /// `taken`.
    pub(crate) fn observe(&mut self, node: usize, min_offset: i64, max_offset: i64, taken: Instant) {
        let Some(watch) = self.watches.get_mut(node) else { return };

        // Skip a reading that is already recorded. This is common, because all votes of a batch
        // carry the same one.
        let is_known = watch.latest.is_some_and(|slot| slot.is_reading(min_offset, max_offset, taken))
            && watch.previous.is_some_and(|slot| slot.is_reading(min_offset, max_offset, taken));
        if is_known {
            return;
        }

        // Work out when the request was sent. The two bounds are one round trip apart.
        let round_trip = u64::try_from(max_offset.saturating_sub(min_offset)).unwrap_or(0);
        let sent = taken.saturating_sub(Duration::from_micros(round_trip));

        watch.observe(Slot { from: sent, to: taken, min_offset, max_offset }, &self.budget);
        self.median.set(None);

        if !watch.was_trusted {
            self.watches[node].was_trusted = self.trust(node, taken) == Trust::Trusted;
        }
    }

    /// Whether votes of this node may count.
    pub(crate) fn trust(&self, node: usize, now: Instant) -> Trust {
        let Some(watch) = self.watches.get(node) else { return Trust::Unwatched(None) };
        if let Some(moved) = watch.moved {
            return Trust::Moved(moved);
        }
        if watch.is_mature(now, self.window) && !watch.is_suspect {
            return Trust::Trusted;
        }

        // The clock's own history cannot rule out a jump, so compare it with the other clocks.
        let Some(distance) = self.distance_from_median(node, now) else { return Trust::Unwatched(None) };
        let agrees = distance.abs() <= self.budget.min_change / 2 || self.agrees_with_all(watch, now);
        if !agrees {
            return Trust::Unwatched(Some(distance));
        }

        let agreement_counts = watch.agreement_counts_from.is_none_or(|from| now >= from);
        if !agreement_counts {
            return Trust::Settling(distance);
        }

        Trust::Trusted
    }

    /// Whether this clock's latest reading is consistent with every stored reading of every clock.
    ///
    /// This is a fallback for the comparison with the median. The median assumes that a node reads
    /// its clock halfway through the round trip, so slow replies from other nodes can pull it away
    /// from a correct clock.
    ///
    /// The tolerance grows with the age of the stored reading, because our own clock drifts. But it
    /// grows only for as long as we have watched this clock. That is safe: a jump that we missed
    /// must have happened before we started watching. Any lock that the jump shortened has lasted
    /// at least as long as our watch, so its drift allowance covers that much time.
    fn agrees_with_all(&self, watch: &Watch, now: Instant) -> bool {
        if watch.is_suspect {
            return false;
        }
        let Some(own) = watch.latest else { return false };

        let watched_from = watch.slots.front().map_or(now, |first| first.from);
        for other in self.watches.iter().flat_map(|watch| &watch.slots) {
            let gap = own.lead_over(other).max(other.lead_over(&own));
            let age = now.saturating_since(other.from.max(watched_from));
            if gap > self.budget.honest_change(age) / 2 {
                return false;
            }
        }

        true
    }

    /// The distance of a node's clock from the median, if it is more than `limit` in either
    /// direction.
    ///
    /// This matters because a node that loses a fencing counter restarts it from the current time.
    /// New tokens are guaranteed to exceed the lost ones only if the node's clock was close to the
    /// others.
    pub(crate) fn distance_if_above(&self, node: usize, now: Instant, limit: Duration) -> Option<i64> {
        let distance = self.distance_from_median(node, now)?;
        if distance == 0 || distance.abs() <= offset_micros(limit) {
            return None;
        }

        Some(distance)
    }

    /// The least offset of a node's clock, or `None` if the clock is unknown or has just moved.
    pub(crate) fn steady_offset(&self, node: usize) -> Option<i64> {
        let watch = self.watches.get(node)?;
        if watch.moved.is_some() {
            return None;
        }

        Some(watch.latest?.min_offset)
    }

    /// The greatest offset of each clock that was read within the window.
    pub(crate) fn recent_offsets(&self, now: Instant) -> impl Iterator<Item = i64> {
        self.recent_readings(now).map(|reading| reading.max_offset)
    }

    /// The latest reading of each clock that was read within the window.
    fn recent_readings(&self, now: Instant) -> impl Iterator<Item = Slot> + Clone {
        let latest = self.watches.iter().filter_map(|watch| watch.latest);
        latest.filter(move |reading| now.saturating_since(reading.to) <= self.window)
    }

    /// The minimum distance of a node's clock from the median of the known clocks, negative if it
    /// is behind. Returns `None` if this clock is unknown, or fewer than a quorum are known.
    ///
    /// With an even number of clocks, this uses whichever of the two middle clocks is further away.
    /// Otherwise a wrong clock could end up being compared with itself.
    fn distance_from_median(&self, node: usize, now: Instant) -> Option<i64> {
        let [low, high] = self.median(now)?.offsets;
        let reading = self.watches.get(node)?.latest?;

        let from_low = reading.distance_from(low);
        if low == high {
            return Some(from_low);
        }

        let from_high = reading.distance_from(high);
        Some(std::cmp::max_by_key(from_low, from_high, |distance| distance.unsigned_abs()))
    }

    fn median(&self, now: Instant) -> Option<Median> {
        if let Some(cached) = self.median.get()
            && now <= cached.valid_until
        {
            return Some(cached);
        }

        self.compute_median(now)
    }

    /// Computes and caches the median of the clocks that were read within the window. `None`
    /// without a quorum of them.
    #[cold]
    fn compute_median(&self, now: Instant) -> Option<Median> {
        let recent = self.recent_readings(now);

        let mut offsets = Vec::with_capacity(self.watches.len());
        offsets.extend(recent.clone().map(|reading| reading.middle()));
        if offsets.len() < self.quorum.size() {
            return None;
        }

        offsets.sort_unstable();
        let low = offsets[(offsets.len() - 1) / 2];
        let high = offsets[offsets.len() / 2];
        let oldest = recent.map(|reading| reading.to).min()?;

        let median = Median { offsets: [low, high], valid_until: oldest.saturating_add(self.window) };
        self.median.set(Some(median));
        Some(median)
    }

    /// Whether any clock has moved and was not handled yet.
    pub(crate) fn any_moved(&self) -> bool {
        self.watches.iter().any(|watch| watch.moved.is_some())
    }

    /// Determines which clock is wrong, if one has moved.
    pub(crate) fn culprit(&self, now: Instant) -> ClockFault {
        let mut moves: Vec<(usize, Moved)> =
            self.watches.iter().enumerate().filter_map(|(node, watch)| Some((node, watch.moved?))).collect();
        let Some(noticed_at) = moves.iter().map(|(_, moved)| moved.at).min() else { return ClockFault::None };

        // Slight setbacks are only waited out, so it does not matter whose clock has moved.
        if moves.iter().all(|(_, moved)| moved.caught_up_at.is_some()) {
            return ClockFault::Nodes(moves);
        }

        // If our own clock is wrong, all others seem to have moved in the same direction.
        let forward = moves.iter().filter(|(_, moved)| moved.by > 0).count();
        let backward = moves.len() - forward;
        if forward.max(backward) >= self.quorum.size() {
            return ClockFault::Own;
        }

        // If a quorum of clocks stayed steady across the move, our own clock must be right.
        let good_until = moves.iter().map(|(_, moved)| moved.good_until).min().unwrap_or(noticed_at);
        let steady = self.watches.iter().filter(|watch| watch.was_steady_between(good_until, noticed_at));
        if steady.count() >= self.quorum.size() {
            return ClockFault::Nodes(moves);
        }

        // We cannot tell which clock is wrong. Report only the moves that are at least a window
        // old. Their cause no longer matters, because all locks held at the time have ended.
        moves.retain(|(_, moved)| now.saturating_since(moved.at) >= self.window);
        if moves.is_empty() {
            return ClockFault::Undecided;
        }

        ClockFault::Past(moves)
    }

    /// The most by which the moves that were not handled yet have shortened any key. It has no
    /// bound if a clock keeps gaining.
    pub(crate) fn gain(&self) -> Duration {
        self.watches.iter().map(|watch| watch.gain).max().unwrap_or_default()
    }

    /// Marks a moved clock as handled. Until every lock that was held at `then` has ended, agreeing
    /// with the other clocks is not enough for it to be trusted. After a slight setback, that lasts
    /// only until the clock has caught up.
    pub(crate) fn forget(&mut self, node: usize, then: Instant) {
        self.median.set(None);
        let Some(watch) = self.watches.get_mut(node) else { return };

        // Drop the readings from before the move. If this watch detected the move itself, `observe`
        // has already done so.
        if watch.moved.is_none() {
            *watch = Watch::default();
        }

        let caught_up_at = watch.moved.take().and_then(|moved| moved.caught_up_at);
        watch.agreement_counts_from = Some(caught_up_at.unwrap_or(then.saturating_add(self.window)));
        watch.gain = Duration::ZERO;
    }

    /// Calls [`forget`](Self::forget) for all clocks, because our own may be wrong.
    pub(crate) fn forget_all(&mut self, then: Instant) {
        for node in 0..self.watches.len() {
            self.forget(node, then);
        }
    }
}
