//! Ensures that each number of a node set has one list.
//!
//! A change first stores its plan on a quorum of old nodes, so that a second change finds it. Then it adds the
//! new list to the roster, and opens the nodes. From then on the roster decides, and the plan cannot be abandoned.

use super::RosterCopy;
use crate::id::{Members, MemoryStatus, Roster, Stage};
use crate::protocol::Quorum;

/// A change from one list to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Proposal {
    pub(crate) fleet: u64,
    /// The number of the new set.
    pub(crate) number: u64,
    pub(crate) old: Members,
    pub(crate) new: Members,
}

/// A node of the old list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OldNode<'a> {
    pub(crate) address: &'a str,
    pub(crate) standing: MemoryStatus,
    pub(crate) copy: &'a RosterCopy,
}

/// Why a change must not go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// Another list is planned for the new number.
    Planned(Members),
    /// The new number already has other members. They are unknown if the roster lacks them.
    Opened(Option<Members>),
    /// The old list is not that of the old set.
    OldList(Option<Members>),
}

impl Proposal {
    fn old_number(&self) -> u64 {
        self.number.saturating_sub(1)
    }

    fn known(&self, nodes: &[OldNode<'_>]) -> Roster {
        Roster::merged(self.fleet, nodes.iter().filter_map(|node| node.copy.roster()))
    }

    /// Whether the roster knows the members of the old set.
    pub(crate) fn knows_old_set(&self, nodes: &[OldNode<'_>]) -> bool {
        self.known(nodes).set(self.old_number()).is_some()
    }

    /// Whether any set in the roster has this address.
    pub(crate) fn had(&self, nodes: &[OldNode<'_>], address: &str) -> bool {
        let known = self.known(nodes);
        known.latest().is_some() && !known.excludes(address)
    }

    /// Whether the roster goes back two changes, as far as a replacement does, and never had this address.
    pub(crate) fn never_had(&self, nodes: &[OldNode<'_>], address: &str) -> bool {
        let known = self.known(nodes);
        let before_replacement = known.latest().and_then(|latest| known.set(latest.checked_sub(2)?));
        before_replacement.is_some() && known.excludes(address)
    }

    /// Whether any list has been opened under the new number.
    pub(crate) fn is_open(&self, nodes: &[OldNode<'_>]) -> bool {
        let is_marked = |node: &OldNode<'_>| {
            matches!(node.standing, MemoryStatus::Marked(marker)
                if marker.charter.fleet == self.fleet && marker.charter.epoch >= self.number)
        };
        nodes.iter().any(is_marked) || self.known(nodes).latest().is_some_and(|latest| latest >= self.number)
    }

    /// Compares both lists with everything that the old nodes store.
    pub(crate) fn validate(&self, nodes: &[OldNode<'_>]) -> Result<(), Conflict> {
        let known = self.known(nodes);
        let (old_set, new_set) = (known.set(self.old_number()), known.set(self.number));
        let is_open = self.is_open(nodes);
        let has_other_size = |number: u64, list: &Members| {
            nodes.iter().filter_map(|node| self.size_by_marker(node, number)).any(|size| size != list.nodes)
        };
        let is_member = |members: &Members, node: &OldNode<'_>| {
            // An admitted server is a member under any address. A removed one may look admitted after the opening.
            members.has(node.address) || (!is_open && self.is_admitted(node))
        };
        // An operator behind proxies shares no address with the roster.
        let is_other_list = |members: &Members| {
            members.nodes != self.old.nodes
                || (members.shares_address_with(&self.old)
                    && !nodes.iter().all(|node| is_member(members, node)))
        };
        if has_other_size(self.number, &self.new) || new_set.is_some_and(|members| !members.covers(&self.new))
        {
            return Err(Conflict::Opened(new_set.cloned()));
        }
        let has_outsider = nodes.iter().any(|node| node.copy.is_outside(self.fleet, self.old_number()));
        if has_outsider || has_other_size(self.old_number(), &self.old) || old_set.is_some_and(is_other_list)
        {
            return Err(Conflict::OldList(old_set.cloned()));
        }
        match nodes.iter().find_map(|node| self.other_plan(node.copy.roster()?)) {
            Some(other) if !is_open => Err(Conflict::Planned(other.clone())),
            _ => Ok(()),
        }
    }

    /// The size of a set, if the marker of this node shows it.
    fn size_by_marker(&self, node: &OldNode<'_>, number: u64) -> Option<usize> {
        let MemoryStatus::Marked(marker) = node.standing else { return None };
        let size = match marker.charter.stage {
            _ if marker.charter.fleet != self.fleet => return None,
            _ if marker.charter.epoch == number => marker.charter.nodes,
            Stage::Open { nodes, .. } if marker.charter.serves(number) => nodes,
            _ => return None,
        };
        usize::try_from(size).ok()
    }

    /// Whether the node counts for a plan. One in quarantine may have forgotten another plan.
    pub(crate) fn is_admitted(&self, node: &OldNode<'_>) -> bool {
        matches!(node.standing, MemoryStatus::Marked(marker)
            if marker.floor.is_some() && marker.charter.fleet == self.fleet && marker.charter.serves(self.old_number()))
    }

    fn other_plan<'a>(&self, stored: &'a Roster) -> Option<&'a Members> {
        let (number, list) = stored.plan.as_ref().filter(|_| stored.fleet == self.fleet)?;
        (*number == self.number && *list != self.new).then_some(list)
    }

    /// The roster before the opening: all that the old nodes know, and the old list.
    pub(crate) fn roster_before(&self, nodes: &[OldNode<'_>]) -> Roster {
        let mut roster = self.known(nodes);
        roster.add(self.old_number(), &self.old);
        roster
    }

    /// The roster of a node that stores this plan. `before` is from [`Proposal::roster_before`].
    pub(crate) fn planned(&self, before: &Roster, stored: Option<&Roster>) -> Result<Roster, Conflict> {
        let mut roster = before.added_to(stored);
        if let Some(other) = self.other_plan(&roster) {
            return Err(Conflict::Planned(other.clone()));
        }
        if roster.set(self.number).is_some() {
            return self.opened(before, stored);
        }
        roster.plan = Some((self.number, self.new.clone()));
        Ok(roster)
    }

    /// The roster of a node that is opened.
    pub(crate) fn opened(&self, before: &Roster, stored: Option<&Roster>) -> Result<Roster, Conflict> {
        match before.added_to(stored).set(self.number) {
            Some(other) if !other.covers(&self.new) => Err(Conflict::Opened(Some(other.clone()))),
            _ => Ok(self.added_to(before, stored)),
        }
    }

    /// As [`Proposal::opened`], whatever list the node has for the new number.
    pub(crate) fn added_to(&self, before: &Roster, stored: Option<&Roster>) -> Roster {
        let mut roster = before.clone();
        roster.add(self.number, &self.new);
        roster.added_to(stored)
    }

    /// The roster of a node without any plan for the new number.
    pub(crate) fn abandoned(&self, stored: Option<&Roster>) -> Result<Roster, Conflict> {
        let mut roster = Roster::empty(self.fleet).added_to(stored);
        if let Some(members) = roster.set(self.number) {
            return Err(Conflict::Opened(Some(members.clone())));
        }
        roster.plan.take_if(|(number, _)| *number == self.number);
        Ok(roster)
    }
}

/// Whether every other plan must meet this one: a quorum stores it, or every node that is not gone for good.
///
/// Gone nodes cannot count towards a quorum. Two operators could then each use one of two remaining nodes.
pub(crate) fn is_decided(quorum: Quorum, storing: usize, gone: usize) -> bool {
    storing >= quorum.size() || (storing > 0 && storing + gone >= quorum.nodes())
}
