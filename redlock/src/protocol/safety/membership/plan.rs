//! Ensures that each number of a node set has one list.
//!
//! A change first stores its plan on a quorum of old nodes, so that a second change finds it. Then it adds the
//! new list to the roster, and opens the nodes. From then on the roster decides, and the plan cannot be abandoned.

use super::change::{Refusal, Role, SeenNode, View, require};
use crate::compact::SortFew as _;
use crate::id::{Members, MemoryStatus, Roster, Stage};
use crate::protocol::Quorum;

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
    pub(crate) known: Roster,
    /// The roster before the opening: all that the old nodes know, and the old list.
    before: Roster,
}

impl<'a> Proposal<'a> {
    pub(crate) fn new(view: &'a View<'a>) -> Result<Self, Refusal> {
        let (fleet, number) = (view.fleet()?, view.plan.number());
        let old = Members::of(view.old_nodes().map(|node| node.address));
        let new = Members::of(view.new_nodes().map(|node| node.address));
        let known = Roster::merged(fleet, view.old_nodes().filter_map(|node| node.copy.roster()));
        let (old_number, mut before) = (number.saturating_sub(1), known.clone());
        before.add(old_number, &old);
        Ok(Self { view, fleet, number, old_number, old, new, known, before })
    }

    /// Whether any list has been opened under the new number.
    fn is_open(&self) -> bool {
        self.view.old_configs().any(|config| config.epoch >= self.number)
            || self.known.latest() >= Some(self.number)
    }

    /// Compares both lists with everything that the old nodes store.
    pub(crate) fn validate(&self) -> Result<(), Refusal> {
        if !self.view.plan.new.on.node_set_plan() {
            return Ok(());
        }
        let (old_set, new_set) = (self.known.set(self.old_number), self.known.set(self.number));
        let (is_open, nodes) = (self.is_open(), || self.view.old_nodes());
        let has_other_size = |number: u64, list: &Members| {
            self.view.old_configs().any(|config| match config.stage {
                _ if config.epoch == number => config.nodes as usize != list.nodes,
                Stage::Open { nodes, .. } if config.serves(number) => nodes as usize != list.nodes,
                _ => false,
            })
        };
        // An admitted server is a member under any address. A removed one may look admitted after the opening.
        let is_member = |members: &Members, node: &SeenNode<'_>| {
            members.has(node.address) || (!is_open && self.is_admitted(node))
        };
        // An operator behind proxies shares no address with the roster.
        let is_other_list = |members: &Members| {
            members.nodes != self.old.nodes
                || (members.shares_address_with(&self.old) && !nodes().all(|node| is_member(members, node)))
        };
        if has_other_size(self.number, &self.new) || new_set.is_some_and(|set| !set.covers(&self.new)) {
            return Err(Refusal::OtherChange(new_set.cloned()));
        }
        let has_outsider = nodes().any(|node| node.copy.is_outside(self.fleet, self.old_number));
        if has_outsider || has_other_size(self.old_number, &self.old) || old_set.is_some_and(is_other_list) {
            return Err(Refusal::OtherList(old_set.cloned()));
        }
        match nodes().find_map(|node| self.plan_in(node.copy.roster()?).filter(|list| **list != self.new)) {
            Some(other) if !is_open => Err(Refusal::OtherPlan(other.clone())),
            _ => Ok(()),
        }
    }

    /// Whether the node counts for a plan. One in quarantine may have forgotten another plan.
    fn is_admitted(&self, node: &SeenNode<'_>) -> bool {
        node.status
            .admitted()
            .is_some_and(|config| config.fleet == self.fleet && config.serves(self.old_number))
    }

    /// The list that is planned for the new number.
    fn plan_in<'r>(&self, stored: &'r Roster) -> Option<&'r Members> {
        let (number, list) = stored.plan.as_ref()?;
        (stored.fleet == self.fleet && *number == self.number).then_some(list)
    }

    /// The nodes that must store the plan. `None` if the new set is open already.
    pub(crate) fn keepers(&self) -> Option<Vec<&'a SeenNode<'a>>> {
        let mut nodes: Vec<_> = self.view.old_nodes().filter(|node| self.is_admitted(node)).collect();
        // In the same order for all operators, so that one of two usually wins.
        nodes.sort_few_by_key(|node| node.address);
        (!self.is_open() && self.view.plan.new.on.node_set_plan()).then_some(nodes)
    }

    /// Fails unless a plan on this many nodes excludes every other one.
    pub(crate) fn validate_keepers(&self, found: usize) -> Result<(), Refusal> {
        let before = self.view.plan.before;
        let gone = self.view.old_nodes().filter(|node| node.is_gone() || node.is_dead_leaver()).count();
        if is_decided(before, found, gone) {
            Ok(())
        } else {
            Err(Refusal::TooFew { needed: before.size(), found })
        }
    }

    /// The roster of a node that stores this plan.
    pub(crate) fn planned(&self, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        let mut roster = self.before.added_to(stored);
        if let Some(other) = self.plan_in(&roster).filter(|list| **list != self.new) {
            return Err(Refusal::OtherPlan(other.clone()));
        }
        roster.plan = Some((self.number, self.new.clone()));
        if roster.set(self.number).is_some() { self.with_new_list(stored) } else { Ok(roster) }
    }

    fn with_new_list(&self, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        if let Some(other) = self.before.added_to(stored).set(self.number)
            && !other.covers(&self.new)
            && self.view.plan.new.on.node_set_plan()
        {
            return Err(Refusal::OtherChange(Some(other.clone())));
        }
        let mut roster = self.before.clone();
        roster.add(self.number, &self.new);
        Ok(roster.added_to(stored))
    }

    /// Whether the node gets the new list, and a marker after it. A member of another fleet is left alone.
    pub(crate) fn takes_list(&self, node: &SeenNode<'_>) -> bool {
        let is_foreign = node.status.admitted().is_some_and(|config| config.fleet != self.fleet);
        node.status != MemoryStatus::Unknown && (node.role == Role::Joins || !is_foreign)
    }

    /// The roster that must precede a marker of the new set. It names the set that the node is outside of.
    pub(crate) fn opened(&self, role: Role, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        let mut roster = self.with_new_list(stored)?;
        match role {
            Role::Stays => {}
            Role::Joins => roster.outside = Some(self.old_number),
            Role::Leaves => roster.outside = Some(self.number),
        }
        Ok(roster)
    }

    /// The roster of an added node that gets its marker first. It lacks the new list, so the plan can be abandoned.
    pub(crate) fn before_opening(&self, stored: Option<&Roster>) -> Roster {
        let mut roster = self.before.added_to(stored);
        roster.outside = Some(self.old_number);
        roster
    }

    /// The nodes with any plan for the new number. Fails unless every old node shows that it is not open.
    pub(crate) fn to_abandon(&self) -> Result<Vec<&'a SeenNode<'a>>, Refusal> {
        if self.is_open() {
            return Err(Refusal::AlreadyOpen);
        }
        let nodes = || self.view.old_nodes().filter(|node| !node.is_gone());
        require(nodes().count(), nodes().filter(|node| node.status != MemoryStatus::Unknown).count())?;
        Ok(nodes()
            .filter(|node| node.copy.roster().and_then(|stored| self.plan_in(stored)).is_some())
            .collect())
    }

    /// The roster of a node without any plan for the new number.
    pub(crate) fn abandoned(&self, stored: Option<&Roster>) -> Result<Roster, Refusal> {
        let mut roster = Roster::empty(self.fleet).added_to(stored);
        roster.plan.take_if(|(number, _)| *number == self.number);
        if roster.set(self.number).is_some() { Err(Refusal::AlreadyOpen) } else { Ok(roster) }
    }
}

/// Whether every other plan must meet this one: a quorum stores it, or every node that is not permanently gone.
///
/// Gone nodes cannot count towards a quorum. Two operators could then each use one of two remaining nodes.
pub(super) fn is_decided(quorum: Quorum, storing: usize, gone: usize) -> bool {
    storing >= quorum.size() || (storing > 0 && storing + gone >= quorum.nodes())
}
