//! Decides the steps of a change by one node: open, closed, settled (docs/protocol.md, "Changing the node set").
//!
//! Majorities of two sets that differ by one node intersect, so their clients may work side by side. The next change
//! may begin only when no client of the old set can hold a lock.

mod finish;
#[cfg(test)]
pub(super) mod tests;

use std::cmp::Ordering;
use std::time::Duration;

use super::{RosterCopy, same_server};
use crate::id::{Incarnation, Mark, MarkRequest, Members, MemoryStatus, NodeSetConfig, Stage};
use crate::protocol::Quorum;
use crate::protocol::safety::restart::{RestartGuard, most_frequent};
pub(crate) use finish::Quarantines;

/// How far a change of the node set has come, according to the markers of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// Nothing has been changed yet. Continue with [`open`](crate::NodeSetChange::open).
    NotBegun,
    /// Too few nodes serve clients of the new set. Call [`open`](crate::NodeSetChange::open) again.
    Opening,
    /// Clients of both sets work. Restart them with the new list one by one, then call [`finish`](crate::NodeSetChange::finish).
    Open,
    /// Clients of the old set are being shut out. Call [`finish`](crate::NodeSetChange::finish) again to continue.
    Closing,
    /// The new set is in force, and may be changed again.
    Done,
}

/// The reason why a change cannot go on. [`NodeSetError`](crate::NodeSetError) explains each. Nodes are indices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    Unguarded(usize),
    MaxTtl(Duration),
    /// No old node has shown a marker.
    NoFleet,
    SameServer(usize, usize),
    InUse(u64),
    OtherSet(u64),
    NotOpen,
    AlreadyOpen,
    StillServing(Vec<usize>),
    TooFew {
        needed: usize,
        found: usize,
    },
    OtherPlan(Members),
    OtherChange(Option<Members>),
    OtherList(Option<Members>),
    Unfinished,
    Mistyped,
}

pub(super) fn require(needed: usize, found: usize) -> Result<(), Refusal> {
    if found >= needed { Ok(()) } else { Err(Refusal::TooFew { needed, found }) }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Stays,
    Joins,
    Leaves,
}

/// The old and the new set of one change. Both quorums are majorities.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    /// The node that belongs to only one of the sets, and its role.
    pub(crate) changed: (usize, Role),
    pub(crate) before: Quorum,
    /// The settings of the new set, without its fleet.
    pub(crate) new: RestartGuard,
}

impl Plan {
    /// The number of the new set.
    pub(crate) fn number(&self) -> u64 {
        self.new.wanted.epoch
    }

    pub(crate) fn role(&self, node: usize) -> Role {
        if node == self.changed.0 { self.changed.1 } else { Role::Stays }
    }

    /// The stage at which a node serves both sets.
    pub(crate) fn open(&self) -> Stage {
        let (nodes, quorum) = self.before.as_stored();
        Stage::Open { nodes, quorum }
    }
}

/// One node at one look.
#[derive(Debug, Clone)]
pub(crate) struct SeenNode<'a> {
    pub(crate) index: usize,
    pub(crate) address: &'a str,
    pub(crate) role: Role,
    /// The operator states that the node never comes back with its data.
    pub(crate) is_given_up: bool,
    pub(crate) status: MemoryStatus,
    /// No fencing counter on the node exceeds this value.
    pub(crate) counter_bound: Option<u64>,
    pub(crate) copy: RosterCopy,
    pub(crate) instance: Option<String>,
}

impl SeenNode<'_> {
    /// Whether the node is unreachable, and assumed to stay so.
    pub(super) fn is_gone(&self) -> bool {
        self.status == MemoryStatus::Unknown && self.is_given_up
    }

    pub(super) fn is_dead_leaver(&self) -> bool {
        self.status == MemoryStatus::Unknown && self.role == Role::Leaves
    }
}

/// The nodes of both sets at one look.
#[derive(Debug)]
pub(crate) struct View<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) nodes: Vec<SeenNode<'a>>,
    /// The fleet of most old nodes.
    fleet: Option<u64>,
}

impl<'a> View<'a> {
    /// Fails if a node cannot refuse clients of another set, or if their locks may outlast the wait of this change.
    pub(crate) fn new(plan: &'a Plan, nodes: Vec<SeenNode<'a>>) -> Result<Self, Refusal> {
        if let Some(node) = nodes.iter().find(|node| node.status == MemoryStatus::Unguarded) {
            return Err(Refusal::Unguarded(node.index));
        }
        let old = nodes.iter().filter(|node| node.role != Role::Joins);
        let configs: Vec<_> = old.filter_map(|node| Some(node.status.marker()?.charter)).collect();
        match configs.iter().find(|config| config.max_ttl != plan.new.wanted.max_ttl) {
            Some(theirs) => Err(Refusal::MaxTtl(theirs.max_ttl)),
            None => Ok(Self { plan, nodes, fleet: most_frequent(&configs) }),
        }
    }

    pub(crate) fn fleet(&self) -> Result<u64, Refusal> {
        self.fleet.ok_or(Refusal::NoFleet)
    }

    pub(crate) fn old_nodes(&self) -> impl Iterator<Item = &SeenNode<'a>> {
        self.nodes.iter().filter(|node| node.role != Role::Joins)
    }

    pub(crate) fn new_nodes(&self) -> impl Iterator<Item = &SeenNode<'a>> {
        self.nodes.iter().filter(|node| node.role != Role::Leaves)
    }

    /// The configuration in a node's marker, if it belongs to the fleet.
    pub(crate) fn config(&self, node: &SeenNode<'_>) -> Option<NodeSetConfig> {
        node.status.marker().map(|marker| marker.charter).filter(|config| Some(config.fleet) == self.fleet)
    }

    pub(crate) fn old_configs(&self) -> impl Iterator<Item = NodeSetConfig> {
        self.old_nodes().filter_map(|node| self.config(node))
    }

    /// The stage of a node whose marker names the new set.
    fn stage(&self, node: &SeenNode<'_>) -> Option<Stage> {
        self.config(node).filter(|config| config.epoch == self.plan.number()).map(|config| config.stage)
    }

    /// The number of new nodes that are open to the new set.
    pub(crate) fn opened(&self) -> usize {
        self.new_nodes().filter(|node| self.stage(node).is_some()).count()
    }

    /// The number of new nodes that are settled, with fencing counters above those of the old set.
    pub(crate) fn settled(&self) -> usize {
        self.new_nodes()
            .filter(|node| self.stage(node) == Some(Stage::Settled) && node.status.may_grant())
            .count()
    }

    /// Fails if one server has two addresses.
    pub(crate) fn validate_servers(&self) -> Result<(), Refusal> {
        let ids: Vec<_> =
            self.nodes.iter().map(|node| (node.instance.as_deref(), node.status.incarnation())).collect();
        let same = same_server(&ids).filter(|_| self.plan.new.on.node_set_plan());
        same.map_or(Ok(()), |(first, second)| Err(Refusal::SameServer(first, second)))
    }

    /// How far the change has come. Fails unless enough nodes show that the previous change was finished.
    pub(crate) fn progress(&self) -> Result<Progress, Refusal> {
        let (number, size) = (self.plan.number(), self.plan.new.quorum.size());
        self.fleet()?;
        let stages = || self.nodes.iter().filter_map(|node| self.stage(node));
        let is_ready = |node: &&SeenNode<'_>| {
            self.config(node)
                .is_some_and(|ours| ours.epoch == number.saturating_sub(1) && ours.stage == Stage::Settled)
        };
        let ready = || self.old_nodes().filter(is_ready);
        match self.nodes.iter().filter_map(|node| self.config(node)).map(|config| config.epoch).max() {
            Some(found) if found > number => Err(Refusal::OtherSet(found)),
            _ if self.settled() >= size => Ok(Progress::Done),
            _ if stages().any(|stage| rank(stage) > 0) => Ok(Progress::Closing),
            _ if self.opened() >= size => Ok(Progress::Open),
            _ if stages().next().is_some() => Ok(Progress::Opening),
            _ if ready().count() >= self.plan.before.size() => Ok(Progress::NotBegun),
            // A quorum of the new set is enough too. For example one of two nodes is removed because it is dead.
            _ if ready().filter(|node| node.role == Role::Stays).count() >= size => Ok(Progress::NotBegun),
            _ => Err(Refusal::TooFew { needed: self.plan.before.size(), found: ready().count() }),
        }
    }

    /// Fails if the node to be added cannot be reached, or serves another fleet.
    pub(crate) fn validate_joining(&self) -> Result<(), Refusal> {
        let Some(node) = self.nodes.iter().find(|node| node.role == Role::Joins) else { return Ok(()) };
        match node.status.admitted() {
            Some(theirs) if Some(theirs.fleet) != self.fleet => Err(Refusal::InUse(theirs.fleet)),
            _ => require(1, usize::from(node.status != MemoryStatus::Unknown)),
        }
    }

    /// The request that brings a node to this stage. `None` if nothing needs to or can be done.
    pub(crate) fn next_mark(
        &self,
        node: &SeenNode<'_>,
        stage: Stage,
        floor: u64,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<MarkRequest> {
        let ours = NodeSetConfig { fleet: self.fleet?, stage, ..self.plan.new.wanted };
        let advance = MarkRequest::new(ours, Mark::Raise { floor });
        let quarantine = || Mark::Quarantine { incarnation: fresh(), lasts: self.plan.new.quarantine };
        let anew = || (node.role != Role::Leaves).then(|| MarkRequest::new(ours, quarantine()));
        let theirs = match node.status {
            MemoryStatus::Marked(marker) => marker.charter,
            MemoryStatus::Unmarked(_) => return anew(),
            MemoryStatus::Unguarded | MemoryStatus::Unknown => return None,
        };
        if theirs.fleet != ours.fleet {
            // A node in quarantine may be left over from clients that founded the fleet at the same time.
            return if node.role == Role::Joins || !node.status.may_grant() { anew() } else { None };
        }
        match (theirs.epoch.cmp(&ours.epoch), node.role) {
            (Ordering::Greater, _) => None,
            (Ordering::Equal, _) => (rank(theirs.stage) < rank(stage)).then_some(advance),
            // A node that is removed serves clients of the old set until they are shut out.
            (Ordering::Less, Role::Leaves) => (rank(stage) > 0).then_some(advance),
            (Ordering::Less, Role::Stays) if theirs.epoch + 1 == ours.epoch => Some(advance),
            // The node has missed a change, or its data is from before it joins.
            (Ordering::Less, _) => anew(),
        }
    }
}

/// The order of the stages. From 1 on, a node refuses clients of the old set.
fn rank(stage: Stage) -> u8 {
    match stage {
        Stage::Open { .. } => 0,
        Stage::Closed => 1,
        Stage::Settled => 2,
    }
}
