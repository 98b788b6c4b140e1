//! Decides which marker a node gets: when a quarantine begins, when it ends, and with which floor.
//!
//! A floor is the minimum for a node's fencing counters. A node is *admitted* once its marker has
//! one. All `protections` are on, except in tests that switch one off.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::floors::without_times;
use super::{Action, ObservedNode, floor, provisional_floor};
use crate::id::{
    Incarnation, Instant, Mark, MarkRequest, Marker, MemoryStatus, NodeSetConfig, Ttl, micros, millis_up,
};
use crate::protections::Protections;
use crate::protocol::safety::membership::Judgement;
use crate::protocol::{Clocks, DriftFactor, Moved, NodeMask, Quorum};

/// The most by which a fencing counter can be ahead of its node's clock, in microseconds. The
/// exception is a node that has explicitly recorded a higher counter bound.
const MAX_COUNTER_LEAD: u64 = 1_000_000;

/// The restart guard's settings, which all clients of a node set share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RestartGuard {
    pub(crate) quorum: Quorum,
    /// The expected content of the markers. Its fleet id is used only if the nodes do not have one
    /// yet.
    pub(crate) wanted: NodeSetConfig,
    /// The longest TTL plus its drift allowance. Every validity has ended after this time.
    pub(crate) quarantine: Duration,
    pub(crate) protections: Protections,
}

/// What we know about a node's clock, which determines when its quarantine ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeTiming {
    /// The node's time in microseconds.
    pub(crate) time: Option<u64>,
    /// Whether the node already [needed a floor](RestartGuard::needs_floor) when the other nodes
    /// were probed. If not, those probes came too early to compute its floor, and could miss tokens
    /// that it has lost.
    pub(crate) was_due: bool,
    /// Whether the clock guard trusts this clock.
    pub(crate) is_trusted: bool,
    /// Whether the clock is too far from the others for fencing tokens.
    pub(crate) is_too_far: bool,
    /// The nodes, including this one, that are not admitted and whose clocks are
    /// [far ahead](RestartGuard::is_far_ahead).
    pub(crate) far_ahead: NodeMask,
    /// The lowest floor that the node may get. If its clock was set back, this covers the values
    /// that its fencing counters may have reached before then.
    pub(crate) min_floor: u64,
}

impl RestartGuard {
    /// Creates the guard for the node set with this `number`. The id `fleet` is only used if the
    /// nodes do not belong to a fleet yet.
    pub(crate) fn new(
        fleet: u64,
        number: u64,
        quorum: Quorum,
        max_ttl: Ttl,
        drift: DriftFactor,
        protections: Protections,
    ) -> Self {
        // Markers store whole milliseconds.
        let stored_max_ttl = Duration::from_millis(millis_up(max_ttl.get()));
        let (nodes, size) = quorum.as_stored();
        let wanted = NodeSetConfig::new(fleet, number, nodes, size, stored_max_ttl);

        let quarantine = stored_max_ttl.saturating_add(drift.allowance(max_ttl));
        Self { quorum, wanted, quarantine, protections }
    }

    /// Combines the counter bound from a probe with the node's status, which was read both `before`
    /// and `after` the probe.
    pub(crate) fn observed(
        &self,
        before: MemoryStatus,
        counter_bound: Option<u64>,
        after: MemoryStatus,
    ) -> ObservedNode {
        let status = self.effective(after);
        if status != self.effective(before) {
            // The status changed during the probe, so discard the counter bound. It may date from
            // before a restart or an admission.
            return ObservedNode { status, counter_bound: None };
        }

        ObservedNode { status, counter_bound }
    }

    /// The status that the rules use. Without the safeguard `provisional_floor`, every floor counts
    /// as final.
    pub(crate) fn effective(&self, status: MemoryStatus) -> MemoryStatus {
        if self.protections.provisional_floor() {
            return status;
        }

        match status {
            MemoryStatus::Marked(marker) => MemoryStatus::Marked(Marker { provisional: false, ..marker }),
            other => other,
        }
    }

    /// Whether the node is ready for a floor: either its quarantine has ended and it is not
    /// admitted yet, or its floor is only provisional. `time` is the node's own time.
    pub(crate) fn needs_floor(&self, status: MemoryStatus, time: Option<u64>) -> bool {
        let Some(marker) = self.effective(status).marker() else { return false };
        let Some(time) = time else { return false };

        let awaits_admission = marker.floor.is_none() && time >= marker.until;
        awaits_admission || marker.provisional
    }

    /// The marker update that carries out the node's action. `fresh` generates a new incarnation.
    pub(crate) fn next_mark(
        &self,
        node: usize,
        status: MemoryStatus,
        judgement: &Judgement,
        timing: NodeTiming,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<MarkRequest> {
        match judgement.actions[node] {
            Action::Rest | Action::Foreign(_) => None,
            Action::Quarantine(config) => {
                let lasts = if self.protections.quarantine() { self.quarantine } else { Duration::ZERO };
                Some(MarkRequest::new(config, Mark::Quarantine { incarnation: fresh(), lasts }))
            }
            Action::Join(config) => Some(MarkRequest::new(config, Mark::Join)),
            Action::Wait | Action::Confirm => {
                let marker = status.marker()?;
                let mark = self.mark_for_waiting_node(node, marker, judgement, timing, fresh)?;
                Some(MarkRequest::new(marker.node_set, mark))
            }
        }
    }

    /// The marker update for a node that is waiting for its floor. This normally admits the node
    /// once it is ready. If its quarantine would end implausibly late, the quarantine is restarted
    /// instead.
    fn mark_for_waiting_node(
        &self,
        node: usize,
        marker: Marker,
        judgement: &Judgement,
        timing: NodeTiming,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<Mark> {
        // A client whose node set is being replaced must not admit nodes.
        let may_write_markers = judgement.agreed.marks.is_some();
        if !may_write_markers {
            return None;
        }

        // Restart a quarantine that ends implausibly late, which means that the node's clock was
        // set back. A client with the same `max_ttl` never starts a quarantine twice as long as
        // ours, even with the largest drift factor.
        let latest_plausible_end = timing.time?.saturating_add(micros(2 * self.quarantine));
        if judgement.actions[node] == Action::Wait && marker.until > latest_plausible_end {
            return Some(Mark::Quarantine { incarnation: fresh(), lasts: self.quarantine });
        }

        self.admission(node, marker, judgement, timing)
    }

    /// The marker update that raises an admitted node's floor above the tokens of the client's
    /// previous fleet.
    pub(crate) fn raise_floor(status: MemoryStatus, floor: u64) -> Option<MarkRequest> {
        let marker = status.marker()?;
        let present_floor = marker.floor?;
        if present_floor >= floor {
            return None;
        }

        Some(MarkRequest::new(marker.node_set, Mark::Raise { floor }))
    }

    /// The marker update that ends a quarantine, or makes a provisional floor final. `None` if the
    /// node must wait.
    fn admission(
        &self,
        node: usize,
        marker: Marker,
        judgement: &Judgement,
        timing: NodeTiming,
    ) -> Option<Mark> {
        // The quarantine must have ended before the other nodes reported their counters, and the
        // node's clock must be trusted.
        let is_due = timing.was_due && self.needs_floor(MemoryStatus::Marked(marker), timing.time);
        if !is_due || !timing.is_trusted {
            return None;
        }

        // Keep a node in quarantine while its clock is far ahead. It could not vote anyway, and
        // once admitted, its time would enter the floor of every node that restarts.
        if timing.far_ahead.contains(node) {
            return None;
        }

        let seen = without_times(&judgement.seen, timing.far_ahead);
        let final_floor = if self.protections.fence_floor() {
            floor(node, &seen, self.quorum, judgement.agreed)
        } else {
            seen.get(node)?.counter_bound
        };
        if let Some(floor) = final_floor {
            return Some(Mark::Admit { floor: floor.max(timing.min_floor) });
        }

        self.provisional_admission(node, marker, judgement, timing)
    }

    /// Admits a node with a floor derived from its clock, once it has waited an extra `max_ttl` for
    /// a final floor.
    fn provisional_admission(
        &self,
        node: usize,
        marker: Marker,
        judgement: &Judgement,
        timing: NodeTiming,
    ) -> Option<Mark> {
        // The node is admitted already, and waits only for its final floor.
        if marker.provisional {
            return None;
        }

        let after = if self.protections.late_admission() { self.wanted.max_ttl } else { Duration::ZERO };
        if timing.time? < marker.until.saturating_add(micros(after)) {
            return None;
        }

        // Admit the node even while the node set is changing, or it could wait forever for a dead
        // node that is being removed. Only tests switch this off.
        let is_set_changing = judgement.agreed.marks != Some(judgement.agreed.ours);
        if is_set_changing && !self.protections.late_admission_in_change() {
            return None;
        }

        // Refuse if the node's clock is far from the others, because the floor would be derived
        // from that clock.
        if timing.is_too_far {
            return None;
        }

        let seen = without_times(&judgement.seen, timing.far_ahead);
        let floor = provisional_floor(node, &seen, judgement.agreed)?;
        Some(Mark::AdmitProvisionally { floor: floor.max(timing.min_floor), after })
    }

    /// Returns the marker update for a node whose clock has jumped. If it jumped back, also raises
    /// [`NodeTiming::min_floor`].
    pub(crate) fn after_clock_move(
        &self,
        status: MemoryStatus,
        moved: Moved,
        now: Instant,
        min_floor: &mut u64,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<MarkRequest> {
        // Leave the node alone if its `max_ttl` differs from ours, because our quarantine would
        // have the wrong length.
        let marker = status.marker()?;
        if marker.node_set.max_ttl != self.wanted.max_ttl {
            return None;
        }

        // Quarantine a node whose clock jumped forward. It may have expired keys early, which is as
        // bad as losing data.
        if moved.by > 0 {
            let quarantine = Mark::Quarantine { incarnation: fresh(), lasts: self.quarantine };
            return Some(MarkRequest::new(marker.node_set, quarantine));
        }

        // The clock was set back, so the node's counters may now be ahead of it. Base the floor on
        // the time that the clock would show had it not moved: our time plus its earlier offset,
        // `moved.before`.
        let unmoved_time = now.as_micros().saturating_add_signed(moved.before);
        *min_floor = unmoved_time.saturating_add(MAX_COUNTER_LEAD).max(*min_floor);

        // If the node is still in quarantine, write nothing now. `min_floor` is applied when it is
        // admitted.
        let is_admitted = marker.floor.is_some();
        if !is_admitted {
            return None;
        }

        // A slight setback needs no floor, because new locks wait until the clock has caught up.
        // Each client would write its own, and each new marker makes the others' renewals fail once.
        if moved.caught_up_at.is_some() {
            return None;
        }

        Some(MarkRequest::new(marker.node_set, Mark::Raise { floor: *min_floor }))
    }

    /// The time to take off every validity after a quorum of clocks has moved. Only tests switch
    /// this safeguard off.
    pub(crate) fn lost_time(&self, clocks: &Clocks) -> Option<Duration> {
        self.protections.own_clock().then(|| clocks.gain())
    }

    /// Lets the clocks renew locks again, once `lost_time` has been taken off every validity. They
    /// grant no new locks and end no quarantine until all earlier validities have ended.
    pub(crate) fn after_own_clock_move(
        &self,
        clocks: &mut Clocks,
        lost_time: Option<Duration>,
        now: Instant,
    ) {
        let Some(lost_time) = lost_time else {
            // With the safeguard switched off, treat the jump as if it had happened long ago.
            clocks.forget_all(Instant::from_nanos(0));
            return;
        };

        // A clock that has jumped further in the meantime needs another turn.
        if clocks.gain() <= lost_time {
            clocks.forget_all(now);
        }
    }

    /// Whether the clock guard applies to a node, so that its replies count only while its clock is
    /// trusted. It applies only to clocks that can be set.
    pub(crate) fn watches(&self, is_settable: bool) -> bool {
        is_settable && self.protections.clock_guard()
    }

    /// Whether a node that is not admitted has a clock so far ahead that no fencing token can come
    /// from it. Its time then stays out of all floors. `offset` is the least offset of that clock
    /// from ours, `others` has the greatest offset of each clock that can be set, and `wall` is the
    /// offset of this machine's wall clock.
    ///
    /// An admitted node never qualifies, because it may have granted while most clocks were as
    /// wrong as its own.
    pub(crate) fn is_far_ahead(
        &self,
        status: MemoryStatus,
        offset: i64,
        others: impl Iterator<Item = i64>,
        wall: i64,
    ) -> bool {
        if status.may_grant() || !self.protections.near_clocks() {
            return false;
        }

        // The clocks of a round's votes are within `max_ttl` of their median, and so within twice
        // that of each other. Each round includes a node of the quorum that this clock is ahead of.
        let limit = offset.saturating_sub_unsigned(micros(2 * self.wanted.max_ttl));
        let is_ahead_of_quorum = others.filter(|&other| other < limit).count() >= self.quorum.size();

        // The quorum may be behind instead, as after a power cut. This clock then keeps tokens from
        // falling.
        is_ahead_of_quorum && wall < limit
    }

    /// Returns how far a node's clock is from the median, if it is too far for the node to issue
    /// fencing tokens safely.
    pub(crate) fn clock_too_far(&self, clocks: &Clocks, node: usize, now: Instant) -> Option<i64> {
        // A floor derived from a clock keeps tokens in order only while the clocks differ by less
        // than twice `max_ttl`. So each clock may be `max_ttl` from the median.
        let distance = clocks.distance_if_above(node, now, self.wanted.max_ttl)?;
        if !self.protections.near_clocks() {
            return None;
        }

        Some(distance)
    }
}
