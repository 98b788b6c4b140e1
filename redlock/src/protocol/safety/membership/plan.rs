//! Ensures that each node set number identifies exactly one list of nodes.
//!
//! A change first stores its *plan* (the new set's number and list) on a quorum of old nodes, where
//! a competing change will find it. Then it adds the new list to the roster, and opens the nodes to
//! clients of the new set. From then on the roster is authoritative, and the plan cannot be
//! abandoned.

#[cfg(test)]
mod tests;

use super::change::{Role, SeenNode, View, require};
use crate::id::{Members, MemoryStatus, NodeSetConfig, Roster, Stage};
use crate::protocol::{Quorum, Refusal};

/// The lists before and after a change, and the rosters of the old nodes.
#[derive(Debug)]
pub(crate) struct Proposal<'a> {
    view: &'a View<'a>,
    fleet: u64,
    /// The number of the new set.
    number: u64,
    old_number: u64,
    old: Members,
    new: Members,
    /// The union of the rosters of the old nodes.
    pub(crate) known: Roster,
    /// The roster before the new set is opened: `known` plus the old list.
    before: Roster,
}

impl<'a> Proposal<'a> {
    pub(crate) fn new(view: &'a View<'a>) -> Result<Self, Refusal> {
        let fleet = view.fleet()?;
        let number = view.plan.number();
        let old_number = number.saturating_sub(1);
        let old = Members::of(view.old_nodes().map(|node| node.address));
        let new = Members::of(view.new_nodes().map(|node| node.address));

        let known = Roster::merged(fleet, view.old_nodes().filter_map(|node| node.copy.roster()));
        let mut before = known.clone();
        before.add(old_number, &old);

        Ok(Self { view, fleet, number, old_number, old, new, known, before })
    }

    /// Whether any change has already opened a set with the new number.
    fn is_open(&self) -> bool {
        self.view.old_configs().any(|config| config.epoch >= self.number)
            || self.known.latest() >= Some(self.number)
    }

    /// Compares both lists with everything that the old nodes store.
    pub(crate) fn validate(&self) -> Result<(), Refusal> {
        if !self.view.plan.new.protections.node_set_plan() {
            return Ok(());
        }

        self.validate_new_list()?;
        self.validate_old_list()?;

        // Once the set is open, the roster is authoritative and competing plans no longer matter.
        if self.is_open() {
            return Ok(());
        }
        for stored in self.view.old_nodes().filter_map(|node| node.copy.roster()) {
            self.validate_plan_in(stored)?;
        }

        Ok(())
    }

    /// Fails if another change has already opened a set with the same number but a different list.
    fn validate_new_list(&self) -> Result<(), Refusal> {
        let stored = self.known.set(self.number);

        // A roster may list a server under several addresses, so it only has to contain the new
        // list, not equal it.
        let has_other_members = stored.is_some_and(|members| !members.covers(&self.new));
        if has_other_members || self.has_other_size(self.number, &self.new) {
            return Err(Refusal::OtherChange(stored.cloned()));
        }

        Ok(())
    }

    /// Fails if the operator's old list is not the one that the nodes know.
    fn validate_old_list(&self) -> Result<(), Refusal> {
        let stored = self.known.set(self.old_number);

        // Check whether the list includes a server whose own roster says that it is not in the old
        // set.
        let has_outsider =
            self.view.old_nodes().any(|node| node.copy.is_outside(self.fleet, self.old_number));
        let has_other_members = stored.is_some_and(|members| !self.matches_old_list(members));
        if has_outsider || has_other_members || self.has_other_size(self.old_number, &self.old) {
            return Err(Refusal::OtherList(stored.cloned()));
        }

        Ok(())
    }

    /// Fails if this roster contains a competing plan: one with the same set number but a different
    /// list.
    fn validate_plan_in(&self, stored: &Roster) -> Result<(), Refusal> {
        if let Some(planned) = self.plan_in(stored)
            && *planned != self.new
        {
            return Err(Refusal::OtherPlan(planned.clone()));
        }

        Ok(())
    }

    /// Whether any marker records a size for set `number` that differs from the size of `list`.
    fn has_other_size(&self, number: u64, list: &Members) -> bool {
        let mut sizes = self.view.old_configs().filter_map(|config| size_of_set(&config, number));
        sizes.any(|size| size as usize != list.nodes)
    }

    /// Whether the old list given by the operator is consistent with the `members` stored in the
    /// roster. The same server may have a different address in each.
    fn matches_old_list(&self, members: &Members) -> bool {
        if members.nodes != self.old.nodes {
            return false;
        }

        // Accept a list that has no address in common with the roster, as when the operator
        // connects through proxies.
        if !members.shares_address_with(&self.old) {
            return true;
        }

        // Accept an address that the roster lacks if its server is admitted. Stop doing so once the
        // new set is open, because a removed server may still look admitted.
        let admission_counts = !self.is_open();
        self.view
            .old_nodes()
            .all(|node| members.has(node.address) || (admission_counts && self.is_admitted(node)))
    }

    /// Whether the node counts towards the quorum that stores a plan. A quarantined node does not,
    /// because it may have lost a competing plan.
    fn is_admitted(&self, node: &SeenNode<'_>) -> bool {
        node.status
            .admitted()
            .is_some_and(|config| config.fleet == self.fleet && config.serves(self.old_number))
    }

    /// The list that this roster plans for the new node set, if it has such a plan for our fleet.
    fn plan_in<'r>(&self, stored: &'r Roster) -> Option<&'r Members> {
        let (number, list) = stored.plan.as_ref()?;
        if stored.fleet != self.fleet || *number != self.number {
            return None;
        }

        Some(list)
    }

    /// The nodes that must store the plan. `None` if the new set is open already.
    pub(crate) fn plan_nodes(&self) -> Option<Vec<&'a SeenNode<'a>>> {
        if self.is_open() || !self.view.plan.new.protections.node_set_plan() {
            return None;
        }

        // Sort the nodes so that all operators write in the same order. One of two concurrent
        // changes then usually wins.
        let mut nodes: Vec<_> = self.view.old_nodes().filter(|node| self.is_admitted(node)).collect();
        nodes.sort_by_key(|node| node.address);
        Some(nodes)
    }

    /// Fails unless storing the plan on `found` nodes is enough to block every competing plan.
    pub(crate) fn validate_plan_nodes(&self, found: usize) -> Result<(), Refusal> {
        let before = self.view.plan.before;

        // A node is gone if it is unreachable, and the operator has given it up or is removing it.
        let gone = self.view.old_nodes().filter(|node| node.is_gone() || node.is_dead_leaver()).count();
        if is_decided(before, found, gone) {
            Ok(())
        } else {
            Err(Refusal::TooFew { needed: before.size(), found })
        }
    }

    /// Returns a node's roster with this plan added. Fails if the roster already has a different
    /// plan or list under the new set's number.
    pub(crate) fn with_plan(&self, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        let mut roster = self.before.added_to(stored);
        self.validate_plan_in(&roster)?;

        // The set was opened in the meantime, so check against its list instead of storing a plan.
        if roster.set(self.number).is_some() {
            return self.with_new_list(stored);
        }

        roster.plan = Some((self.number, self.new.clone()));
        Ok(roster)
    }

    /// Adds the old and the new list to a node's roster. Fails if the roster already has a
    /// different list under the new set's number.
    fn with_new_list(&self, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        if self.view.plan.new.protections.node_set_plan()
            && let Some(opened) = self.before.added_to(stored).set(self.number)
            && !opened.covers(&self.new)
        {
            return Err(Refusal::OtherChange(Some(opened.clone())));
        }

        let mut roster = self.before.clone();
        roster.add(self.number, &self.new);
        Ok(roster.added_to(stored))
    }

    /// Whether to write the new list and marker to this node. Old nodes that belong to another
    /// fleet are left alone, and `View::validate_joining` checks the fleet of an added node.
    pub(crate) fn takes_list(&self, node: &SeenNode<'_>) -> bool {
        let is_foreign = node.status.admitted().is_some_and(|config| config.fleet != self.fleet);
        node.status != MemoryStatus::Unknown && (node.role == Role::Joins || !is_foreign)
    }

    /// The roster to write before a node gets a marker of the new set. For an added or removed
    /// node, it records which set the node does not belong to.
    pub(crate) fn opened(&self, role: Role, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        let mut roster = self.with_new_list(stored)?;
        match role {
            Role::Stays => {}
            Role::Joins => roster.outside = Some(self.old_number),
            Role::Leaves => roster.outside = Some(self.number),
        }
        Ok(roster)
    }

    /// The roster for an added node that gets its marker before the set is opened. It omits the new
    /// list, so the plan can still be abandoned.
    pub(crate) fn before_opening(&self, stored: Option<&Roster>) -> Roster {
        let mut roster = self.before.added_to(stored);
        roster.outside = Some(self.old_number);
        roster
    }

    /// The nodes whose plan must be removed to abandon the change, whichever operator stored it.
    /// Fails unless all old nodes, except those that are permanently gone, confirm that the new set
    /// has not been opened.
    pub(crate) fn to_abandon(&self) -> Result<Vec<&'a SeenNode<'a>>, Refusal> {
        if self.is_open() {
            return Err(Refusal::AlreadyOpen);
        }

        // Require a reply from every old node that is not permanently gone. A silent node may be
        // the only one where the new set is open.
        let mut nodes: Vec<_> = self.view.old_nodes().filter(|node| !node.is_gone()).collect();
        let replying = nodes.iter().filter(|node| node.status != MemoryStatus::Unknown).count();
        require(nodes.len(), replying)?;

        nodes.retain(|node| node.copy.roster().is_some_and(|stored| self.plan_in(stored).is_some()));
        Ok(nodes)
    }

    /// Returns a node's roster with the plan for the new number removed. The plan may be that of
    /// another operator.
    ///
    /// Fails if the roster already lists the members of the new set. Somebody may have opened that
    /// set since the check in `to_abandon`.
    pub(crate) fn without_plan(&self, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        let mut roster = Roster::empty(self.fleet).added_to(stored);
        if roster.set(self.number).is_some() {
            return Err(Refusal::AlreadyOpen);
        }

        if self.plan_in(&roster).is_some() {
            roster.plan = None;
        }
        Ok(roster)
    }
}

/// Whether the plan is stored on enough nodes that any competing change will find it. That takes
/// either a quorum, or all nodes that are not permanently gone.
///
/// Nodes that are gone cannot simply be counted towards the quorum. With one of three nodes gone,
/// two operators could otherwise each store a plan on one of the other two.
pub(super) fn is_decided(quorum: Quorum, storing: usize, gone: usize) -> bool {
    storing >= quorum.size() || (storing > 0 && storing + gone >= quorum.nodes())
}

/// The size that a marker records for set `number`. An open marker also records the size of the
/// previous set.
fn size_of_set(config: &NodeSetConfig, number: u64) -> Option<u32> {
    if config.epoch == number {
        return Some(config.nodes);
    }

    match config.stage {
        Stage::Open { nodes, .. } if config.serves(number) => Some(nodes),
        _ => None,
    }
}
