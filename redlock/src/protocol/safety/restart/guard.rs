//! Decides which marker a node gets: when a quarantine begins, when it ends, and with which floor.

use std::time::Duration;

use super::{ObservedNode, Step, floor, provisional_floor};
use crate::id::{
    Incarnation, Instant, Mark, MarkRequest, Marker, MemoryStatus, NodeSetConfig, Ttl, millis_up,
};
use crate::protections::Protections;
use crate::protocol::safety::membership::Judgement;
use crate::protocol::{Clocks, DriftFactor, Moved, Quorum};

/// Fencing counters are at most one second ahead of their node's time, unless the node has recorded a higher
/// value. In microseconds.
const MAX_COUNTER_LEAD: u64 = 1_000_000;

/// The settings by which the clients of one node set guard their nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RestartGuard {
    pub(crate) quorum: Quorum,
    /// The expected content of the markers, except for the fleet if there is one already.
    pub(crate) wanted: NodeSetConfig,
    /// The longest TTL plus its drift allowance. Every lock has ended after this time.
    pub(crate) quarantine: Duration,
    pub(crate) on: Protections,
}

/// The clock of a node, by which its quarantine ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeTiming {
    /// The node's time in microseconds.
    pub(crate) time: Option<u64>,
    /// Whether the node [needed a floor](RestartGuard::needs_floor) before the others were asked. Only then had they
    /// stored every token that it may have forgotten.
    pub(crate) was_due: bool,
    pub(crate) is_trusted: bool,
    pub(crate) is_too_far: bool,
    /// The value that its counters may have reached before its clock was set back.
    pub(crate) min_floor: u64,
}

impl RestartGuard {
    pub(crate) fn new(
        fleet: u64,
        number: u64,
        quorum: Quorum,
        max_ttl: Ttl,
        drift: DriftFactor,
        protections: Protections,
    ) -> Self {
        let whole = Duration::from_millis(millis_up(max_ttl.get()));
        let (nodes, size) = quorum.as_stored();
        let wanted = NodeSetConfig::new(fleet, number, nodes, size, whole);
        Self { quorum, wanted, quarantine: whole.saturating_add(drift.allowance(max_ttl)), on: protections }
    }

    /// The state of a node that was probed between two readings of its status. After a change, the counter bound may
    /// concern an earlier incarnation, or the time before its admission.
    pub(crate) fn observed(
        &self,
        before: MemoryStatus,
        counter_bound: Option<u64>,
        after: MemoryStatus,
    ) -> ObservedNode {
        let status = self.effective(after);
        ObservedNode { status, counter_bound: counter_bound.filter(|_| status == self.effective(before)) }
    }

    /// With the switch off, a provisional floor counts like a final one.
    pub(crate) fn effective(&self, status: MemoryStatus) -> MemoryStatus {
        let marker = status.marker().filter(|_| !self.on.provisional_floor());
        marker.map_or(status, |marker| MemoryStatus::Marked(Marker { provisional: false, ..marker }))
    }

    /// Whether the quarantine of a node is over by its own `time`, or its floor is only provisional.
    pub(crate) fn needs_floor(&self, status: MemoryStatus, time: Option<u64>) -> bool {
        let Some((marker, time)) = self.effective(status).marker().zip(time) else { return false };
        marker.provisional || (marker.floor.is_none() && time >= marker.until)
    }

    /// The change of a node's marker that its step asks for. `fresh` draws an incarnation.
    pub(crate) fn next_mark(
        &self,
        node: usize,
        status: MemoryStatus,
        judgement: &Judgement,
        timing: NodeTiming,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<MarkRequest> {
        let quarantine = |lasts| Mark::Quarantine { incarnation: fresh(), lasts };
        let (config, mark) = match judgement.steps[node] {
            Step::Rest | Step::Foreign(_) => return None,
            Step::Quarantine(config) if !self.on.quarantine() => (config, quarantine(Duration::ZERO)),
            Step::Quarantine(config) => (config, quarantine(self.quarantine)),
            Step::Join(config) => (config, Mark::Join),
            step @ (Step::Wait | Step::Confirm) => {
                // A client whose node set is being replaced must not admit nodes.
                let marker = judgement.agreed.marks.and(status.marker())?;
                // The clock was set back if more time is left than any quarantine lasts. Twice our quarantine covers
                // the largest drift factor, 0.5.
                let is_endless = marker.until > timing.time?.saturating_add(micros(2 * self.quarantine));
                if step == Step::Wait && is_endless {
                    (marker.charter, quarantine(self.quarantine))
                } else {
                    (marker.charter, self.admission(node, marker, judgement, timing)?)
                }
            }
        };
        Some(MarkRequest::new(config, mark))
    }

    /// The change that lifts an admitted node above the tokens of the client's earlier fleet.
    pub(crate) fn raise_floor(status: MemoryStatus, floor: u64) -> Option<MarkRequest> {
        let marker = status.marker()?;
        (marker.floor? < floor).then(|| MarkRequest::new(marker.charter, Mark::Raise { floor }))
    }

    /// The mark that ends a quarantine, or makes a provisional floor final. `None` if the node must wait.
    fn admission(
        &self,
        node: usize,
        marker: Marker,
        judgement: &Judgement,
        timing: NodeTiming,
    ) -> Option<Mark> {
        let (seen, agreed) = (&judgement.seen, judgement.agreed);
        if !(timing.was_due
            && timing.is_trusted
            && self.needs_floor(MemoryStatus::Marked(marker), timing.time))
        {
            return None;
        }
        let final_floor = if self.on.fence_floor() {
            floor(node, seen, self.quorum, agreed)
        } else {
            seen.get(node)?.counter_bound
        };
        if let Some(floor) = final_floor {
            return Some(Mark::Admit { floor: floor.max(timing.min_floor) });
        }
        let after = if self.on.late_admission() { self.wanted.max_ttl } else { Duration::ZERO };
        let is_late = timing.time? >= marker.until.saturating_add(micros(after));
        let is_allowed = agreed.marks == Some(agreed.ours) || self.on.late_admission_in_change();
        // A floor that is derived from the time is only as good as the clock.
        if marker.provisional || !is_late || !is_allowed || timing.is_too_far {
            return None;
        }
        let floor = provisional_floor(node, seen, agreed)?.max(timing.min_floor);
        Some(Mark::AdmitProvisionally { floor, after })
    }

    /// The change of a node's marker after its clock has moved. Raises the node's [`NodeTiming::min_floor`].
    pub(crate) fn after_clock_move(
        &self,
        status: MemoryStatus,
        moved: Moved,
        now: Instant,
        min_floor: &mut u64,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<MarkRequest> {
        // A quarantine of this client would have the wrong length for clients with another `max_ttl`.
        let marker = status.marker().filter(|marker| marker.charter.max_ttl == self.wanted.max_ttl)?;
        let mark = if moved.by > 0 {
            // Keys on the node may have expired too early, which has the same effect as a loss of memory.
            Mark::Quarantine { incarnation: fresh(), lasts: self.quarantine }
        } else {
            // Its counters may have reached the time that the node would have without the move.
            let unmoved = (now.as_nanos() / 1_000).saturating_add_signed(moved.before);
            *min_floor = unmoved.saturating_add(MAX_COUNTER_LEAD).max(*min_floor);
            marker.floor.map(|_| Mark::Raise { floor: *min_floor })?
        };
        Some(MarkRequest::new(marker.charter, mark))
    }

    /// Distrusts all clocks, because our own was wrong. Returns whether every lock of this client is lost.
    pub(crate) fn after_own_clock_move(&self, clocks: &mut Clocks, now: Instant) -> bool {
        clocks.forget_all(if self.on.own_clock() { now } else { Instant::from_nanos(0) });
        self.on.own_clock()
    }

    /// Whether a clock must be trusted before the replies of its node count.
    pub(crate) fn watches(&self, is_settable: bool) -> bool {
        is_settable && self.on.clock_guard()
    }

    /// The distance of a node's clock from the others, if that is too far for fencing tokens.
    pub(crate) fn clock_too_far(&self, clocks: &Clocks, node: usize, now: Instant) -> Option<i64> {
        clocks.distance_if_above(node, now, self.wanted.max_ttl).filter(|_| self.on.near_clocks())
    }
}

pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
