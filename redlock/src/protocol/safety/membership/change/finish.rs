//! Decides when the old set has ended, and with which floors the nodes of the new one grant.

use std::collections::BTreeMap;

use super::{Refusal, Role, SeenNode, View, rank, require};
use crate::id::{Incarnation, Instant, Marker, MemoryStatus, NodeSetConfig};
use crate::protocol::safety::restart::{self, Agreed, ObservedNode};

/// The evidence that no client of the old set gets a quorum any more.
#[derive(Debug)]
pub(crate) struct Closure {
    /// The old nodes that refuse those clients, each with its incarnation.
    closed: Vec<(usize, Option<Incarnation>)>,
    was_serving: bool,
    /// The time by which their locks have ended.
    pub(crate) ends: Instant,
}

/// The quarantines of new nodes, each with its end by our clock. The node's own clock may have been set.
#[derive(Debug, Default)]
pub(crate) struct Quarantines(BTreeMap<(usize, Incarnation), Instant>);

impl Quarantines {
    /// Returns the new nodes that are in quarantine now.
    pub(crate) fn observe(&mut self, view: &View<'_>, now: Instant) -> Vec<(usize, Marker, Instant)> {
        let end = now.saturating_add(view.plan.new.quarantine);
        let markers = view.new_nodes().filter_map(|node| Some((node.index, node.status.marker()?)));
        let waiting = markers
            .filter(|(_, marker)| marker.floor.is_none() && marker.charter.epoch == view.plan.number());
        waiting
            .map(|(node, marker)| (node, marker, *self.0.entry((node, marker.incarnation)).or_insert(end)))
            .collect()
    }
}

impl View<'_> {
    /// Fails if an unreachable node would serve clients of the old set again when it comes back.
    pub(crate) fn validate_presence(&self) -> Result<(), Refusal> {
        let silent = self.nodes.iter().filter(|node| node.status == MemoryStatus::Unknown && !node.is_gone());
        let away: Vec<_> = silent.filter(|node| node.role == Role::Stays).map(|node| node.index).collect();
        if away.is_empty() || !self.plan.new.on.node_set_closed() {
            Ok(())
        } else {
            Err(Refusal::StillServing(away))
        }
    }

    fn closed(&self) -> Vec<(usize, Option<Incarnation>)> {
        let closed = self.old_nodes().filter(|node| self.stage(node).is_some_and(|stage| rank(stage) > 0));
        closed.map(|node| (node.index, node.status.incarnation())).collect()
    }

    fn serves_old_set(&self) -> bool {
        self.old_configs().any(|config| config.epoch < self.plan.number() || rank(config.stage) == 0)
    }

    /// Begins the wait for the locks of the old set. Fails unless its clients are shut out.
    pub(crate) fn closure(&self, now: Instant) -> Result<Closure, Refusal> {
        let closed = self.closed();
        require(self.plan.before.blocking(), closed.len())?;
        self.validate_presence()?;
        let ends =
            if self.plan.new.on.node_set_wait() { now.saturating_add(self.plan.new.quarantine) } else { now };
        Ok(Closure { closed, was_serving: self.serves_old_set(), ends })
    }

    /// The floor with which the new set is settled, by a look after the end of `closure`. `None` if the wait must be
    /// repeated: too many nodes have lost their data meanwhile, or one has served the old set.
    pub(crate) fn floor_after(&self, closure: &Closure) -> Result<Option<u64>, Refusal> {
        let kept = self.closed().iter().filter(|memory| closure.closed.contains(memory)).count();
        let has_served = self.plan.new.on.node_set_closed() && (closure.was_serving || self.serves_old_set());
        if has_served || !self.plan.before.blocked_by(kept) {
            return Ok(None);
        }
        // Every quorum of either set has a node among these, so their counter bounds cover all tokens. If all
        // nodes reply and too many have forgotten, nobody knows more than they do.
        let markers = self.new_nodes().filter_map(|node| node.counter_bound.and(node.status.marker()));
        let remembering = markers.filter(|marker| marker.floor.is_some() && !marker.provisional).count();
        if self.new_nodes().any(|node| node.status == MemoryStatus::Unknown) {
            require(self.plan.new.quorum.size(), remembering)?;
        }
        Ok(Some(if self.plan.new.on.node_set_floor() { self.counter_bound() } else { 0 }))
    }

    /// The highest counter bound of all nodes. No fencing counter exceeds it.
    pub(crate) fn counter_bound(&self) -> u64 {
        self.nodes.iter().filter_map(|node| node.counter_bound).max().unwrap_or(0)
    }

    /// The floor of the added node. It was in no old quorum, so one of those knows every token.
    pub(crate) fn floor_of_joining(&self) -> Option<u64> {
        let reporting =
            self.old_nodes().filter(|node| node.counter_bound.is_some() && node.status.may_grant());
        (reporting.count() >= self.plan.before.size()).then(|| self.counter_bound())
    }

    /// The floor of a node of the settled new set, as its clients would compute it.
    pub(crate) fn floor_in_new_set(&self, node: usize) -> Option<u64> {
        let seen =
            |node: &SeenNode<'_>| ObservedNode { status: node.status, counter_bound: node.counter_bound };
        let seen: Vec<_> = self.new_nodes().map(seen).collect();
        let place = self.new_nodes().position(|new| new.index == node)?;
        let ours = NodeSetConfig { fleet: self.fleet?, ..self.plan.new.wanted };
        restart::floor(place, &seen, self.plan.new.quorum, Agreed { ours, marks: Some(ours) })
    }
}
