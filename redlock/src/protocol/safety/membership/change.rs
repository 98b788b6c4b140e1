//! Decides the steps for adding or removing one node. The new set is first *open* (clients of both
//! sets work), then *closed* (old clients are refused), and finally *settled* (their locks have
//! expired). See docs/internals/protocol.md, "Changing the node set".
//!
//! Majorities of two sets that differ by one node intersect, so their clients may work
//! concurrently. The next change may begin only when no client of the old set can hold a lock.
//!
//! A node's marker stores its configuration as `node_set`. There, `epoch` is the number of the node
//! set.

mod finish;
#[cfg(test)]
pub(super) mod tests;

use std::cmp::Ordering;

use super::{RosterCopy, same_server};
use crate::id::{Incarnation, Mark, MarkRequest, MemoryStatus, NodeSetConfig, Stage};
use crate::protocol::safety::restart::{RestartGuard, most_frequent};
use crate::protocol::{Progress, Quorum, Refusal};
pub(crate) use finish::Quarantines;

/// Fails if fewer nodes were found than are needed.
pub(super) fn require(needed: usize, found: usize) -> Result<(), Refusal> {
    if found >= needed { Ok(()) } else { Err(Refusal::TooFew { needed, found }) }
}

/// The role of a node in a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The node is in both sets.
    Stays,
    /// The node is only in the new set.
    Joins,
    /// The node is only in the old set.
    Leaves,
}

/// The old and the new set of one change. Both quorums are majorities.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Plan {
    /// The index of the node that is being added or removed, and its role.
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

/// The state of one node in a [`View`].
#[derive(Debug, Clone)]
pub(crate) struct SeenNode<'a> {
    pub(crate) index: usize,
    pub(crate) address: &'a str,
    pub(crate) role: Role,
    /// Whether the operator has declared that this node will never come back with its data.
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

    /// Whether this is the node to be removed, and it is unreachable.
    pub(super) fn is_dead_leaver(&self) -> bool {
        self.status == MemoryStatus::Unknown && self.role == Role::Leaves
    }
}

/// The state of the nodes of both sets, from one round of probes.
#[derive(Debug)]
pub(crate) struct View<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) nodes: Vec<SeenNode<'a>>,
    /// The fleet that most of the old nodes belong to.
    fleet: Option<u64>,
}

impl<'a> View<'a> {
    /// Builds the view. Fails if a node does not keep markers, because it could not refuse old
    /// clients. Also fails if the nodes have a different `maxExpiration`, because their locks could
    /// outlast our wait.
    pub(crate) fn new(plan: &'a Plan, nodes: Vec<SeenNode<'a>>) -> Result<Self, Refusal> {
        if let Some(node) = nodes.iter().find(|node| node.status == MemoryStatus::Unguarded) {
            return Err(Refusal::Unguarded(node.index));
        }

        // Only look at the old nodes, because the node being added may have a marker from earlier
        // use.
        let old_nodes = nodes.iter().filter(|node| node.role != Role::Joins);
        let configs: Vec<_> = old_nodes.filter_map(|node| Some(node.status.marker()?.node_set)).collect();
        if let Some(theirs) = configs.iter().find(|config| config.max_ttl != plan.new.wanted.max_ttl) {
            return Err(Refusal::MaxTtl(theirs.max_ttl));
        }

        Ok(Self { plan, nodes, fleet: most_frequent(&configs) })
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
        let config = node.status.marker()?.node_set;
        if Some(config.fleet) != self.fleet {
            return None;
        }

        Some(config)
    }

    pub(crate) fn old_configs(&self) -> impl Iterator<Item = NodeSetConfig> {
        self.old_nodes().filter_map(|node| self.config(node))
    }

    /// The stage of a node whose marker names the new set.
    fn stage(&self, node: &SeenNode<'_>) -> Option<Stage> {
        let config = self.config(node)?;
        if config.epoch != self.plan.number() {
            return None;
        }

        Some(config.stage)
    }

    /// Whether this change has made the node refuse clients of the old set.
    fn is_closed(&self, node: &SeenNode<'_>) -> bool {
        self.stage(node).is_some_and(refuses_old_set)
    }

    /// Whether the node shows that the previous change was finished.
    fn is_settled_in_old_set(&self, node: &SeenNode<'_>) -> bool {
        let old_number = self.plan.number().saturating_sub(1);
        self.config(node).is_some_and(|config| config.epoch == old_number && config.stage == Stage::Settled)
    }

    /// How many nodes of the new set already have a marker for that set, at any stage.
    pub(crate) fn opened(&self) -> usize {
        self.new_nodes().filter(|node| self.stage(node).is_some()).count()
    }

    /// How many nodes of the new set are settled and admitted. Their fencing counters are above
    /// those of the old set.
    pub(crate) fn settled(&self) -> usize {
        self.new_nodes()
            .filter(|node| self.stage(node) == Some(Stage::Settled) && node.status.may_grant())
            .count()
    }

    /// Fails if one server has two addresses.
    pub(crate) fn validate_servers(&self) -> Result<(), Refusal> {
        if !self.plan.new.protections.node_set_plan() {
            return Ok(());
        }

        let ids: Vec<_> =
            self.nodes.iter().map(|node| (node.instance.as_deref(), node.status.incarnation())).collect();
        match same_server(&ids) {
            Some((first, second)) => Err(Refusal::SameServer(first, second)),
            None => Ok(()),
        }
    }

    /// How far the change has come. Fails unless enough nodes show that the previous change was
    /// finished.
    pub(crate) fn progress(&self) -> Result<Progress, Refusal> {
        if self.fleet.is_none() {
            return Err(Refusal::NoFleet);
        }

        let configs = self.nodes.iter().filter_map(|node| self.config(node));
        if let Some(latest) = configs.map(|config| config.epoch).max()
            && latest > self.plan.number()
        {
            return Err(Refusal::OtherSet(latest));
        }

        // Report the furthest stage reached. A phase has begun once one node is in it, and is
        // complete once a quorum is.
        let new_quorum = self.plan.new.quorum.size();
        if self.settled() >= new_quorum {
            return Ok(Progress::Done);
        }
        if self.nodes.iter().any(|node| self.is_closed(node)) {
            return Ok(Progress::Closing);
        }
        if self.opened() >= new_quorum {
            return Ok(Progress::Open);
        }
        if self.nodes.iter().any(|node| self.stage(node).is_some()) {
            return Ok(Progress::Opening);
        }

        self.validate_previous_change()?;
        Ok(Progress::NotBegun)
    }

    /// Fails unless the previous change has finished, which means that a quorum is settled in the
    /// old set. For example, a change from set 2 to set 3 must not begin while clients of set 1 may
    /// still hold locks.
    fn validate_previous_change(&self) -> Result<(), Refusal> {
        let settled: Vec<_> = self.old_nodes().filter(|node| self.is_settled_in_old_set(node)).collect();

        // It is also enough if the settled nodes that stay form a quorum of the new set. This
        // allows removing the dead node from a set of two, for example.
        let staying = settled.iter().filter(|node| node.role == Role::Stays).count();
        if staying >= self.plan.new.quorum.size() {
            return Ok(());
        }

        require(self.plan.before.size(), settled.len())
    }

    /// Fails if the node to be added cannot be reached, or serves another fleet. The change
    /// replaces the node's marker, so the other fleet would lose a vote. A node in quarantine
    /// passes, because it does not grant new locks.
    pub(crate) fn validate_joining(&self) -> Result<(), Refusal> {
        let Some(node) = self.nodes.iter().find(|node| node.role == Role::Joins) else { return Ok(()) };

        if let Some(theirs) = node.status.admitted()
            && Some(theirs.fleet) != self.fleet
        {
            return Err(Refusal::InUse(theirs.fleet));
        }
        if node.status == MemoryStatus::Unknown {
            return Err(Refusal::TooFew { needed: 1, found: 0 });
        }

        Ok(())
    }

    /// The marker update that brings a node to `stage`. Returns `None` if no update is needed, or
    /// none is possible. `fresh` generates a new incarnation.
    pub(crate) fn next_mark(
        &self,
        node: &SeenNode<'_>,
        stage: Stage,
        floor: u64,
        fresh: impl FnOnce() -> Incarnation,
    ) -> Option<MarkRequest> {
        let ours = NodeSetConfig { fleet: self.fleet?, stage, ..self.plan.new.wanted };

        if needs_quarantine(node, &ours) {
            let quarantine = Mark::Quarantine { incarnation: fresh(), lasts: self.plan.new.quarantine };
            return Some(MarkRequest::new(ours, quarantine));
        }

        let theirs = self.config(node)?;
        let must_advance = match theirs.epoch.cmp(&ours.epoch) {
            Ordering::Greater => false,
            Ordering::Equal => rank(theirs.stage) < rank(stage),
            // Leave the marker of a node that is being removed unchanged until the old set is
            // closed, so that it keeps serving the old clients.
            Ordering::Less => node.role != Role::Leaves || refuses_old_set(stage),
        };
        if !must_advance {
            return None;
        }

        // Use `Raise` to store the new stage along with the floor. The node keeps its incarnation,
        // so it does not need a quarantine.
        Some(MarkRequest::new(ours, Mark::Raise { floor }))
    }
}

/// Whether a node needs a quarantine as it enters the new set, because it may lack locks that are
/// still valid. `ours` is the configuration of the new set.
fn needs_quarantine(node: &SeenNode<'_>, ours: &NodeSetConfig) -> bool {
    // A node that is being removed needs no quarantine, because it never votes in the new set.
    if node.role == Role::Leaves {
        return false;
    }

    let theirs = match node.status {
        MemoryStatus::Marked(marker) => marker.node_set,
        MemoryStatus::Unmarked(_) => return true,
        MemoryStatus::Unguarded | MemoryStatus::Unknown => return false,
    };
    if theirs.fleet != ours.fleet {
        // Take over a node of another fleet only if it is being added, or is still in quarantine.
        // The latter can happen when several clients tried to create the fleet at once.
        return node.role == Role::Joins || !node.status.may_grant();
    }

    // The node has entered the new set already. A repeated call must not begin its quarantine
    // again.
    if theirs.epoch >= ours.epoch {
        return false;
    }

    // Quarantine an added node, because it lacks the locks granted before it joined. Do the same
    // for a node that missed an earlier change, which may lack locks too.
    let has_missed_change = theirs.epoch + 1 != ours.epoch;
    node.role == Role::Joins || has_missed_change
}

/// Whether a node at this stage of the new set refuses clients of the old one.
fn refuses_old_set(stage: Stage) -> bool {
    matches!(stage, Stage::Closed | Stage::Settled)
}

/// The order of the stages.
fn rank(stage: Stage) -> u8 {
    match stage {
        Stage::Open { .. } => 0,
        Stage::Closed => 1,
        Stage::Settled => 2,
    }
}
