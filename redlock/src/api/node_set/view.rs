//! What the markers say about a change, and what must be done to each node.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{Members, Memories, Plan, Progress};
use crate::api::node_set::NodeSetError;
use crate::id::{Marker, MemoryStatus, NodeSetConfig, Stage};
use crate::node::{Node, NodeError};
use crate::protocol::safety::membership::RosterCopy;

/// The state of all nodes at one look.
pub(super) struct View<'a> {
    plan: &'a Plan,
    pub(super) standings: Vec<MemoryStatus>,
    /// No fencing counter on the node exceeds this value; `None` if the node has not said.
    pub(super) ceilings: Vec<Option<u64>>,
    pub(super) rosters: Vec<RosterCopy>,
    /// The id of each server process.
    pub(super) instances: Vec<Option<String>>,
    pub(super) failed: Vec<NodeError>,
}

/// What must be done to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// It gets a new configuration and keeps its memory.
    Advance,
    /// It starts with an empty memory: it is new, has lost its data, or has missed more than one change.
    Anew,
}

impl<'a> View<'a> {
    pub(super) fn new(plan: &'a Plan, nodes: &[Arc<dyn Node>]) -> Self {
        let standings = nodes.iter().map(|node| node.standing()).collect();
        let (rosters, instances) = (vec![RosterCopy::Unread; nodes.len()], vec![None; nodes.len()]);
        Self { plan, standings, ceilings: vec![None; nodes.len()], rosters, instances, failed: Vec::new() }
    }

    pub(super) fn marker(&self, node: usize) -> Option<Marker> {
        match self.standings[node] {
            MemoryStatus::Marked(marker) => Some(marker),
            _ => None,
        }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = usize> + '_ {
        0..self.standings.len()
    }

    /// The markers of the nodes of the old set. They say which fleet the nodes belong to.
    fn old_markers(&self) -> impl Iterator<Item = Marker> + '_ {
        self.nodes().filter(|&node| self.plan.is_old(node)).filter_map(|node| self.marker(node))
    }

    /// Fails if these nodes cannot take part in a change.
    pub(super) fn check(&self, nodes: &[Arc<dyn Node>]) -> Result<(), NodeSetError> {
        if let Some(node) = self.nodes().find(|&node| self.standings[node] == MemoryStatus::Unguarded) {
            return Err(NodeSetError::Unguarded { node: nodes[node].address().to_owned() });
        }
        let theirs = self.old_markers().map(|marker| marker.charter.max_ttl);
        match theirs.into_iter().find(|&theirs| theirs != self.plan.max_ttl) {
            Some(theirs) => Err(NodeSetError::MaxTtl { theirs, ours: self.plan.max_ttl }),
            None => Ok(()),
        }
    }

    /// The fleet that most nodes belong to.
    pub(super) fn fleet(&self) -> Result<u64, NodeSetError> {
        let fleets: Vec<u64> = self.old_markers().map(|marker| marker.charter.fleet).collect();
        let count = |one: &u64| fleets.iter().filter(|other| *other == one).count();
        match fleets.iter().max_by_key(|one| (count(one), std::cmp::Reverse(**one))) {
            Some(&fleet) => Ok(fleet),
            None if self.failed.is_empty() => Err(NodeSetError::Unused),
            None => Err(self.too_few(1, 0)),
        }
    }

    /// The nodes of this fleet whose markers name the new set, at one of these stages.
    fn at(&self, is_it: impl Fn(Stage) -> bool) -> impl Iterator<Item = usize> {
        let fleet = self.fleet().ok();
        self.nodes().filter(move |&node| {
            self.marker(node).is_some_and(|Marker { charter, .. }| {
                Some(charter.fleet) == fleet && charter.epoch == self.plan.number && is_it(charter.stage)
            })
        })
    }

    /// How many nodes of the new set are open to its clients.
    pub(super) fn opened(&self) -> usize {
        self.at(|_| true).filter(|&node| self.plan.is_new(node)).count()
    }

    /// How many nodes of the new set are settled, with fencing counters above those of the old set.
    pub(super) fn settled(&self) -> usize {
        let settled = self.at(|stage| stage == Stage::Settled).filter(|&node| self.plan.is_new(node));
        settled.filter(|&node| self.marker(node).is_some_and(|marker| marker.floor.is_some())).count()
    }

    /// The nodes of the old set that refuse its clients, each with its incarnation.
    pub(super) fn closed(&self) -> Memories {
        let closed = self.at(|stage| matches!(stage, Stage::Closed | Stage::Settled));
        let closed = closed.filter(|&node| self.plan.is_old(node));
        closed.filter_map(|node| Some((node, self.marker(node)?.incarnation))).collect()
    }

    /// How many nodes of the new set have reported their ceiling and have forgotten nothing.
    pub(super) fn remembering(&self) -> usize {
        let new = self.new_nodes().filter(|&node| self.ceilings[node].is_some());
        let remembers = |marker: Marker| marker.floor.is_some() && !marker.provisional;
        new.filter(|&node| self.marker(node).is_some_and(remembers)).count()
    }

    pub(super) fn new_nodes(&self) -> impl Iterator<Item = usize> + '_ {
        self.nodes().filter(|&node| self.plan.is_new(node))
    }

    /// Whether the node is out of quarantine, and so grants to the clients that it serves.
    fn is_admitted(&self, node: usize) -> bool {
        self.marker(node).is_some_and(|marker| marker.floor.is_some())
    }

    /// Whether clients of the new set get no lock without this node, and it cannot grant yet.
    pub(super) fn needs(&self, joining: usize) -> bool {
        let others = self.new_nodes().filter(|&node| node != joining && self.is_admitted(node)).count();
        let is_there = self.marker(joining).is_some_and(|marker| marker.charter.epoch == self.plan.number);
        others < self.plan.after.size() && !(is_there && self.is_admitted(joining))
    }

    /// How many nodes of the old set have reported their ceiling.
    pub(super) fn old_nodes_with_ceiling(&self) -> usize {
        let says = |&node: &usize| self.ceilings[node].is_some() && self.is_admitted(node);
        self.nodes().filter(|&node| self.plan.is_old(node)).filter(says).count()
    }

    /// The nodes of the new set that are in quarantine.
    pub(super) fn quarantined(&self) -> impl Iterator<Item = (usize, Marker)> + '_ {
        let new = self.new_nodes().filter_map(|node| Some((node, self.marker(node)?)));
        new.filter(|(_, marker)| marker.floor.is_none() && marker.charter.epoch == self.plan.number)
    }

    /// Unreachable nodes that would serve clients of the old set again when they come back: all except the
    /// one that is removed and those that are `gone` for good.
    pub(super) fn unreachable_old_nodes(&self, gone: &[usize]) -> Vec<usize> {
        let staying = self.nodes().filter(|&node| self.plan.is_old(node) && self.plan.is_new(node));
        staying
            .filter(|node| self.standings[*node] == MemoryStatus::Unknown && !gone.contains(node))
            .collect()
    }

    /// Whether a node that answers still serves clients of the old set.
    pub(super) fn serves_the_old_set(&self) -> bool {
        let fleet = self.fleet().ok();
        self.old_markers().filter(|marker| Some(marker.charter.fleet) == fleet).any(
            |Marker { charter, .. }| {
                charter.epoch < self.plan.number || matches!(charter.stage, Stage::Open { .. })
            },
        )
    }

    /// Two nodes that are the same server.
    pub(super) fn duplicate(&self) -> Option<(usize, usize)> {
        let incarnation = |node| self.marker(node).map(|marker| marker.incarnation);
        let are_same = |&(first, second): &(usize, usize)| {
            (incarnation(first).is_some() && incarnation(first) == incarnation(second))
                || (self.instances[first].is_some() && self.instances[first] == self.instances[second])
        };
        self.nodes().flat_map(|second| (0..second).map(move |first| (first, second))).find(are_same)
    }

    /// Whether the state of any node of the new set is unknown.
    pub(super) fn has_unknown_new_nodes(&self) -> bool {
        self.nodes().any(|node| self.plan.is_new(node) && self.standings[node] == MemoryStatus::Unknown)
    }

    /// The highest ceiling of all nodes. No fencing counter exceeds it.
    pub(super) fn ceiling(&self) -> u64 {
        self.ceilings.iter().flatten().copied().max().unwrap_or(0)
    }

    pub(super) fn too_few(&self, needed: usize, found: usize) -> NodeSetError {
        NodeSetError::TooFew { needed, found, nodes: self.failed.clone() }
    }

    /// How far the change has come.
    pub(super) fn progress(&self) -> Result<Progress, NodeSetError> {
        let Plan { number, before, after, .. } = *self.plan;
        let fleet = self.fleet()?;
        let charters =
            || self.old_markers().map(|marker| marker.charter).filter(|charter| charter.fleet == fleet);
        let from = number.saturating_sub(1);
        if let Some(found) = charters().map(|charter| charter.epoch).max().filter(|&found| found > number) {
            return Err(NodeSetError::OtherSet { found, from, to: number });
        }
        let any = |is_it: fn(Stage) -> bool| self.at(is_it).next().is_some();
        if self.settled() >= after.size() {
            return Ok(Progress::Done);
        }
        if any(|stage| matches!(stage, Stage::Closed | Stage::Settled)) {
            return Ok(Progress::Closing);
        }
        if self.opened() >= after.size() {
            return Ok(Progress::Open);
        }
        if any(|_| true) {
            return Ok(Progress::Opening);
        }
        let is_from = |charter: &NodeSetConfig| charter.epoch == from;
        let is_settled = |charter: &NodeSetConfig| is_from(charter) && charter.stage == Stage::Settled;
        let settled = charters().filter(is_settled).count();
        // A quorum of the new set is enough too. For example one of two nodes may be dead, which is why it is
        // removed.
        let staying = self.nodes().filter(|&node| self.plan.is_old(node) && self.plan.is_new(node));
        let staying = staying.filter_map(|node| self.marker(node)).map(|marker| marker.charter);
        let staying = staying.filter(|charter| charter.fleet == fleet && is_settled(charter)).count();
        if settled >= before.size() || staying >= after.size() {
            return Ok(Progress::NotBegun);
        }
        // Nodes that do not answer may be settled as well.
        let silent = self.nodes().filter(|&node| self.standings[node] == MemoryStatus::Unknown);
        let may_be = settled + silent.filter(|&node| self.plan.is_old(node)).count();
        if may_be >= before.size() {
            return Err(self.too_few(before.size(), settled));
        }
        if charters().any(|charter| is_from(&charter) && charter.stage != Stage::Settled) {
            return Err(NodeSetError::Unfinished { number: from });
        }
        match charters().map(|charter| charter.epoch).max() {
            Some(found) if found != from => Err(NodeSetError::OtherSet { found, from, to: number }),
            _ => Err(self.too_few(before.size(), settled)),
        }
    }

    /// Checks whether the node to be added is available.
    pub(super) fn can_join(&self, node: usize, nodes: &[Arc<dyn Node>]) -> Result<(), NodeSetError> {
        let fleet = self.fleet()?;
        match self.standings[node] {
            MemoryStatus::Unknown => Err(self.too_few(1, 0)),
            MemoryStatus::Marked(Marker { charter, floor: Some(_), .. }) if charter.fleet != fleet => {
                Err(NodeSetError::InUse { node: nodes[node].address().to_owned(), fleet: charter.fleet })
            }
            _ => Ok(()),
        }
    }

    /// What must be done to bring a node to this configuration; `None` if nothing needs to or can be done.
    pub(super) fn step(&self, node: usize, charter: NodeSetConfig) -> Option<Step> {
        let (is_new, joins) =
            (self.plan.is_new(node), matches!(self.plan.members, Members::Joins(one) if one == node));
        let anew = is_new.then_some(Step::Anew);
        let theirs = match self.standings[node] {
            MemoryStatus::Unmarked(_) => return anew,
            MemoryStatus::Marked(marker) => marker.charter,
            _ => return None,
        };
        if theirs.fleet != charter.fleet {
            // A node in quarantine may be left over from clients that founded the fleet at the same time.
            return anew.filter(|_| joins || !self.is_admitted(node));
        }
        match theirs.epoch.cmp(&charter.epoch) {
            Ordering::Greater => None,
            Ordering::Equal => (rank(theirs.stage) < rank(charter.stage)).then_some(Step::Advance),
            // The node is about to join, so its earlier data does not matter.
            Ordering::Less if joins => anew,
            // A node that is removed serves clients of the old set until they are shut out.
            Ordering::Less if !is_new && matches!(charter.stage, Stage::Open { .. }) => None,
            Ordering::Less if !is_new || theirs.epoch.saturating_add(1) == charter.epoch => {
                Some(Step::Advance)
            }
            Ordering::Less => anew,
        }
    }
}

/// The order of the stages.
fn rank(stage: Stage) -> u8 {
    match stage {
        Stage::Open { .. } => 0,
        Stage::Closed => 1,
        Stage::Settled => 2,
    }
}
