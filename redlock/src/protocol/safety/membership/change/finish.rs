//! Decides when the old set's locks have all expired, and which floors the nodes of the new set
//! get.
//!
//! A floor is the minimum for a node's fencing counters. A node gets it when it is admitted after
//! its quarantine. An incarnation is the id of a node's data, and changes when the node may have
//! lost locks.

use std::collections::BTreeMap;

use super::{Refusal, Role, SeenNode, View, refuses_old_set, require};
use crate::id::{Incarnation, Instant, Marker, MemoryStatus, NodeSetConfig};
use crate::protocol::safety::restart::{self, Agreed, ObservedNode};

/// Evidence that clients of the old set can no longer reach a quorum.
#[derive(Debug)]
pub(crate) struct Closure {
    /// The old nodes that refuse clients of the old set, each with its incarnation.
    closed: Vec<(usize, Option<Incarnation>)>,
    /// The old nodes that were still serving clients of the old set when the wait for their locks
    /// began, each with its incarnation.
    serving: Vec<(usize, Option<Incarnation>)>,
    /// The time by which all validities of the old set have ended.
    pub(crate) ends: Instant,
}

impl Closure {
    /// Fails if a node has served the old set at the `earlier` attempt too. It replies but cannot
    /// be closed, so the wait would be repeated forever.
    pub(crate) fn validate_after(&self, earlier: &Self) -> Result<(), Refusal> {
        let stuck = self.serving.iter().filter(|node| earlier.serving.contains(node));
        let stuck: Vec<_> = stuck.map(|&(index, _)| index).collect();

        if stuck.is_empty() { Ok(()) } else { Err(Refusal::StillServing(stuck)) }
    }
}

/// Tracks when the quarantine of each node in the new set ends, measured by our clock. We do not
/// rely on the node's own clock, because it may have jumped.
#[derive(Debug, Default)]
pub(crate) struct Quarantines(BTreeMap<(usize, Incarnation), Instant>);

impl Quarantines {
    /// Returns the new nodes that are in quarantine now, each with its marker and the end of that
    /// quarantine.
    pub(crate) fn observe(&mut self, view: &View<'_>, now: Instant) -> Vec<(usize, Marker, Instant)> {
        let end_if_new = now.saturating_add(view.plan.new.quarantine);

        let mut quarantined = Vec::new();
        for node in view.new_nodes() {
            let Some(marker) = node.status.marker() else { continue };
            let is_admitted = marker.floor.is_some();
            if is_admitted || marker.node_set.epoch != view.plan.number() {
                continue;
            }

            // Count the quarantine from when we first saw this incarnation.
            let end = *self.0.entry((node.index, marker.incarnation)).or_insert(end_if_new);
            quarantined.push((node.index, marker, end));
        }

        quarantined
    }
}

impl View<'_> {
    /// Fails if a node that belongs to both sets is unreachable, because it would serve old clients
    /// again when it comes back. Together with nodes that lose their data, it could give those
    /// clients a quorum.
    ///
    /// The node to be removed may be unreachable. So may a node that the operator has declared
    /// permanently gone.
    pub(crate) fn validate_presence(&self) -> Result<(), Refusal> {
        if !self.plan.new.protections.node_set_closed() {
            return Ok(());
        }

        let mut absent = Vec::new();
        for node in &self.nodes {
            let may_come_back = node.status == MemoryStatus::Unknown && !node.is_gone();
            if node.role == Role::Stays && may_come_back {
                absent.push(node.index);
            }
        }

        if absent.is_empty() { Ok(()) } else { Err(Refusal::StillServing(absent)) }
    }

    /// The old nodes that refuse clients of the old set, each with its incarnation.
    fn closed(&self) -> Vec<(usize, Option<Incarnation>)> {
        let closed = self.old_nodes().filter(|node| self.is_closed(node));
        closed.map(|node| (node.index, node.status.incarnation())).collect()
    }

    /// The old nodes whose markers this change has not closed yet, each with its incarnation.
    fn serving(&self) -> Vec<(usize, Option<Incarnation>)> {
        let serving = self.old_nodes().filter(|node| self.serves_old_set(node));
        serving.map(|node| (node.index, node.status.incarnation())).collect()
    }

    fn serves_old_set(&self, node: &SeenNode<'_>) -> bool {
        let Some(config) = self.config(node) else { return false };
        config.epoch < self.plan.number() || !refuses_old_set(config.stage)
    }

    /// Begins the wait for the locks of the old set. Fails unless its clients are shut out.
    pub(crate) fn closure(&self, now: Instant) -> Result<Closure, Refusal> {
        let closed = self.closed();

        // Every quorum of the old set must include a closed node.
        require(self.plan.before.blocking(), closed.len())?;
        self.validate_presence()?;

        // No lock of the old set can be renewed from now on, so each validity ends within the
        // length of a quarantine.
        let guard = &self.plan.new;
        let ends = if guard.protections.node_set_wait() { now.saturating_add(guard.quarantine) } else { now };
        Ok(Closure { closed, serving: self.serving(), ends })
    }

    /// The floor that the nodes get when the new set is settled. This view must have been taken
    /// after the wait in `closure` ended.
    ///
    /// Returns `None` if the wait must be repeated, because too many nodes lost their data during
    /// it, or because a node was still serving the old set.
    pub(crate) fn floor_after(&self, closure: &Closure) -> Result<Option<u64>, Refusal> {
        let protections = &self.plan.new.protections;
        let has_served = !closure.serving.is_empty() || !self.serving().is_empty();
        if protections.node_set_closed() && has_served {
            return Ok(None);
        }

        // Count the nodes that were closed throughout the wait. That is only certain if their
        // incarnation is unchanged.
        let always_closed = self.closed().iter().filter(|node| closure.closed.contains(node)).count();
        if !self.plan.before.blocked_by(always_closed) {
            return Ok(None);
        }

        // If a node of the new set is silent, require a quorum of the new set to vouch for past
        // tokens (see `is_witness`). That quorum overlaps every quorum of either set, so its
        // counter bounds cover all tokens. If every node of the new set has replied, accept fewer,
        // because there is nobody else to ask.
        if self.new_nodes().any(|node| node.status == MemoryStatus::Unknown) {
            let witnesses = self.new_nodes().filter(|node| is_witness(node)).count();
            require(self.plan.new.quorum.size(), witnesses)?;
        }

        let floor = if protections.node_set_floor() { self.counter_bound() } else { 0 };
        Ok(Some(floor))
    }

    /// The highest counter bound of the nodes that have reported one. None of their fencing
    /// counters exceeds it.
    pub(crate) fn counter_bound(&self) -> u64 {
        self.nodes.iter().filter_map(|node| node.counter_bound).max().unwrap_or(0)
    }

    /// The floor for the added node, or `None` until a quorum of admitted old nodes has reported
    /// its counters. That is enough to cover every token: the added node has not voted yet, so any
    /// quorum that stored a token overlaps the reporting nodes.
    pub(crate) fn floor_of_joining(&self) -> Option<u64> {
        let reporting =
            self.old_nodes().filter(|node| node.counter_bound.is_some() && node.status.may_grant());
        if reporting.count() < self.plan.before.size() {
            return None;
        }

        Some(self.counter_bound())
    }

    /// The floor of a node of the settled new set, as its clients would compute it.
    pub(crate) fn floor_in_new_set(&self, node: usize) -> Option<u64> {
        let seen: Vec<_> = self
            .new_nodes()
            .map(|new| ObservedNode { status: new.status, counter_bound: new.counter_bound })
            .collect();
        let index_in_new_set = self.new_nodes().position(|new| new.index == node)?;

        let ours = NodeSetConfig { fleet: self.fleet?, ..self.plan.new.wanted };
        restart::floor(index_in_new_set, &seen, self.plan.new.quorum, Agreed { ours, marks: Some(ours) })
    }
}

/// Whether the node can vouch for past tokens: it reported a counter bound, and has a final floor
/// that covers any tokens it lost.
fn is_witness(node: &SeenNode<'_>) -> bool {
    let has_final_floor =
        node.status.marker().is_some_and(|marker| marker.floor.is_some() && !marker.provisional);
    has_final_floor && node.counter_bound.is_some()
}
