//! Decides which servers are members of a client's node set.
//!
//! A fleet is the nodes that vote together. A node set is a numbered version of their list, and
//! `epoch` is its number. A node's marker names both in its `node_set`. A node is admitted once a
//! client has ended its quarantine.
//!
//! The proofs assume that each address is one distinct server with continuous data. These rules
//! check that:
//! * A server without a valid marker becomes a member only at an address in the [`Roster`].
//!   Otherwise one edited address gives two lists whose quorums do not intersect. An admitted
//!   server votes under any address.
//! * During a change, the marker of the added or removed server is valid for both sets. Its roster
//!   records which set it does not belong to, and it never votes in that set.
//! * A server that returns to an address, after another one has served there, gets a quarantine. It
//!   lacks the locks that were granted in the meantime.
//! * A server with two addresses counts once for floors. `validate_reply` does the same for votes.
//! * A node of another fleet means that our fleet is divided, that one member has strayed, or that
//!   the client's list mixes two fleets ([`strays`]).
//! * Each node set number identifies exactly one list ([`plan`]). [`change`] has the steps from one
//!   set to the next.
//!
//! [`rosters`] decides what a client writes to the roster.

pub(crate) mod change;
pub(crate) mod plan;
mod rosters;
mod servers;
mod strays;
#[cfg(test)]
mod tests;

use super::restart::{self, Action, Agreed, ConfigMismatch, NodeSets, ObservedNode};
use crate::id::{Marker, Members, MemoryStatus, NodeSetConfig, Roster, Stage};
use crate::protections::Protections;
pub(crate) use rosters::{overfull_set, pending_plan, roster_to_spread};
pub(crate) use servers::{ServerHistory, same_server};
use strays::Stray;
pub(crate) use strays::is_suspect;

/// A node's copy of the roster, as it was last read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum RosterCopy {
    /// The node has not replied yet.
    #[default]
    Unread,
    /// The node does not keep a roster, or keeps one that this client must not change.
    NotKept,
    /// The raw text that the node stores, and the parsed roster if the text is valid.
    Stored(Vec<u8>, Option<Roster>),
}

impl RosterCopy {
    /// Parses the text in a node's reply.
    pub(crate) fn of(text: Option<&[u8]>) -> Self {
        let Some(text) = text else { return Self::NotKept };

        // This client must not overwrite a format that it does not know.
        if Roster::is_of_a_later_version(text) {
            return Self::NotKept;
        }

        Self::Stored(text.to_vec(), Roster::parse(text))
    }

    pub(crate) fn roster(&self) -> Option<&Roster> {
        match self {
            Self::Stored(_, roster) => roster.as_ref(),
            Self::Unread | Self::NotKept => None,
        }
    }

    /// Whether the server's own roster says that it is not a member of this set.
    pub(crate) fn is_outside(&self, fleet: u64, number: u64) -> bool {
        self.roster().is_some_and(|roster| roster.fleet == fleet && roster.outside == Some(number))
    }

    /// Whether the server's roster describes just this node set: its latest set has this `number`
    /// and exactly this `list`, no change is planned, and the server itself is not excluded.
    ///
    /// The roster's fleet id is ignored. When several clients create a fleet concurrently, a node
    /// keeps the first client's marker but the last client's roster.
    pub(crate) fn is_only(&self, number: u64, list: &Members) -> bool {
        self.roster().is_some_and(|roster| roster.is_only(number, list))
    }

    /// Whether the node's stored roster is missing any part of the `known` one.
    pub(crate) fn lacks(&self, known: &Roster) -> bool {
        let Self::Stored(_, stored) = self else { return false };

        let complete = known.added_to(stored.as_ref());
        stored.as_ref() != Some(&complete)
    }
}

/// One entry of a client's list of nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) address: &'a str,
    pub(crate) seen: ObservedNode,
    pub(crate) copy: &'a RosterCopy,
    pub(crate) history: &'a ServerHistory,
    /// The marker in the latest probe.
    pub(crate) probed: Option<Marker>,
    /// Whether this client has seen a member of its fleet at this address.
    pub(crate) was_member: bool,
}

impl Entry<'_> {
    /// The last known status of a node that is unreachable.
    fn remembered(&self) -> Option<MemoryStatus> {
        if self.is_reachable() {
            return None;
        }

        self.probed.map(MemoryStatus::Marked)
    }

    fn is_reachable(&self) -> bool {
        self.seen.status != MemoryStatus::Unknown
    }

    /// Whether the server is no member of set `number`, although its marker may serve that set.
    fn is_outside(&self, fleet: u64, number: u64) -> bool {
        self.copy.is_outside(fleet, number) || self.is_changed_server(fleet, number)
    }

    /// Whether an open change adds this server to set `number`, or removes it to give that set.
    ///
    /// Such a server forgets that it is outside if it loses its data during the change. Clients of
    /// the other set then admit it again, with a marker that serves both sets.
    fn is_changed_server(&self, fleet: u64, number: u64) -> bool {
        let Some(config) = self.seen.status.marker().map(|marker| marker.node_set) else { return false };
        let Some(roster) = self.copy.roster().filter(|roster| roster.fleet == fleet) else { return false };
        if !matches!(config.stage, Stage::Open { .. }) {
            return false;
        }

        let sets = [config.epoch.saturating_sub(1), config.epoch];
        sets.contains(&number) && sets.iter().any(|&other| roster.is_only_in(self.address, other, number))
    }

    /// Whether the server at this address was here earlier, was replaced by another server, and has
    /// now come back.
    fn has_returned(&self, protections: &Protections) -> bool {
        self.history.has_returned(self.seen.status.incarnation(), protections)
    }

    /// Whether our copy of the node's roster may be outdated, because the node's incarnation or
    /// fleet has changed since we read it. A change of the node set number alone does not make the
    /// copy stale.
    fn has_stale_roster(&self) -> bool {
        let Some(present) = self.seen.status.marker() else { return false };
        let Some(probed) = self.probed else { return true };

        !is_same_member(&probed, &present)
    }
}

/// The decisions about all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Judgement {
    /// The state of the members. Every other node appears as unreachable.
    pub(crate) seen: Vec<ObservedNode>,
    pub(crate) agreed: Agreed,
    pub(crate) actions: Vec<Action>,
    /// For each node, why its replies must not count.
    pub(crate) exclusions: Vec<Option<ConfigMismatch>>,
    /// Set if the client's list mixes two fleets, to the index of the node that revealed it. All
    /// replies are then rejected.
    pub(crate) mixed: Option<usize>,
}

/// The state substituted for a non-member, so that it cannot influence the choice of fleet or a
/// floor.
const UNREACHABLE: ObservedNode = ObservedNode { status: MemoryStatus::Unknown, counter_bound: None };

/// Decides what to do about each node. `wanted` is the client's own configuration, and `home` is
/// the fleet that it has used so far.
pub(crate) fn judge(
    wanted: NodeSetConfig,
    home: Option<u64>,
    list: &[Entry<'_>],
    protections: &Protections,
) -> Judgement {
    let sets = NodeSets::of(protections);

    // First hide nodes of other fleets, and servers that are back at an address after being
    // replaced. They must not influence the steps below.
    let mut seen = without_returned_servers(list, protections);
    let strays = strays::find(wanted, home, list, &seen, protections);
    let mixed = find_mixed(&strays, protections);
    hide_strays(&mut seen, &strays);

    // Make a preliminary choice of fleet, because we need its roster to tell which servers are
    // members. Non-members can still influence this choice, so it is repeated below.
    let preliminary = restart::agree(wanted, &seen, sets);
    let preliminary_actions = restart::actions(&seen, preliminary, sets);
    let roster = RosterCheck::new(preliminary.ours, &preliminary_actions, list, protections);
    hide_non_members(&mut seen, list, &roster, protections);

    // Repeat the agreement with members only, so that other servers cannot influence new markers.
    let mut agreed = restart::agree(wanted, &seen, sets);
    let awaits_roster = roster.is_missing && may_have_unread_roster(agreed.ours.fleet, list);

    // Do not write markers while the client's list may be wrong: either it mixes two fleets, or we
    // have yet to read the roster, which may exclude one of its addresses.
    if mixed.is_some() || awaits_roster {
        agreed.marks = None;
    }
    let member_actions = restart::actions(&seen, agreed, sets);

    let findings =
        Findings { list, protections, strays, roster, agreed, preliminary_actions, member_actions };
    let decisions = (0..list.len()).map(|node| findings.decide(node));
    let (actions, exclusions) = decisions.unzip();
    Judgement { seen, agreed, actions, exclusions, mixed }
}

/// The state of each node. A server that is back at its address after being replaced there is
/// reported as unreachable.
fn without_returned_servers(list: &[Entry<'_>], protections: &Protections) -> Vec<ObservedNode> {
    list.iter().map(|entry| if entry.has_returned(protections) { UNREACHABLE } else { entry.seen }).collect()
}

/// The first node that shows that the client's list mixes two fleets.
fn find_mixed(strays: &[Option<Stray>], protections: &Protections) -> Option<usize> {
    if !protections.mixed_list() {
        return None;
    }

    strays.iter().position(|stray| matches!(stray, Some(Stray::Mixed(_))))
}

/// Makes the nodes of other fleets appear as unreachable.
fn hide_strays(seen: &mut [ObservedNode], strays: &[Option<Stray>]) {
    for (node, stray) in seen.iter_mut().zip(strays) {
        if stray.is_some() {
            *node = UNREACHABLE;
        }
    }
}

/// Makes servers that the roster excludes appear unreachable. The same goes for duplicate addresses
/// of one server.
fn hide_non_members(
    seen: &mut [ObservedNode],
    list: &[Entry<'_>],
    roster: &RosterCheck,
    protections: &Protections,
) {
    for (node, entry) in list.iter().enumerate() {
        let is_counted_already = protections.distinct_servers() && is_duplicate(node, seen);
        if roster.excludes(entry, protections) || is_counted_already {
            seen[node] = UNREACHABLE;
        }
    }
}

/// Compares the entries of the client's list with the roster of its fleet.
struct RosterCheck {
    ours: NodeSetConfig,
    /// The members that the roster lists for the client's node set. `None` if the client's
    /// addresses are not checked against the roster.
    members: Option<Members>,
    /// Set if the addresses need checking, but none of the rosters read so far contains the
    /// client's node set.
    is_missing: bool,
}

impl RosterCheck {
    fn new(ours: NodeSetConfig, actions: &[Action], list: &[Entry<'_>], protections: &Protections) -> Self {
        // Skip the check if no node needs action. Addresses do not matter then, because a server
        // that is already admitted may vote under any address.
        let are_all_at_rest = actions.iter().all(|&action| action == Action::Rest);
        if !protections.roster() || are_all_at_rest {
            return Self { ours, members: None, is_missing: false };
        }

        let roster = merged(ours.fleet, list);
        let members = comparable_members(&roster, ours.epoch, list).cloned();
        Self { ours, members, is_missing: roster.set(ours.epoch).is_none() }
    }

    fn lacks_address(&self, entry: &Entry<'_>) -> bool {
        self.members.as_ref().is_some_and(|members| !members.has(entry.address))
    }

    /// Whether the server is not a member, either because its own roster says so, or because it
    /// awaits admission at an unlisted address.
    fn excludes(&self, entry: &Entry<'_>, protections: &Protections) -> bool {
        if !protections.roster() || !entry.is_reachable() {
            return false;
        }
        if entry.is_outside(self.ours.fleet, self.ours.epoch) {
            return true;
        }

        self.lacks_address(entry) && !entry.seen.status.may_grant()
    }
}

/// The members that the roster lists for node set `number`. Returns `None` if it lacks that set, or
/// if the set has no address in common with the client's list.
fn comparable_members<'r>(roster: &'r Roster, number: u64, list: &[Entry<'_>]) -> Option<&'r Members> {
    let members = roster.set(number)?;

    // Skip the comparison if the roster has none of our addresses, as for a client behind proxies.
    // Such a client could otherwise never readmit a restarted node.
    if !list.iter().any(|entry| members.has(entry.address)) {
        return None;
    }

    Some(members)
}

/// The action for one node, and the reason why its replies must not count.
type Decision = (Action, Option<ConfigMismatch>);

/// The decision to exclude a node: this client ignores its replies and leaves its marker alone.
fn exclude(mismatch: ConfigMismatch) -> Decision {
    (Action::Foreign(mismatch), Some(mismatch))
}

/// The results of the phases of [`judge`]. Each vector has one item for each node.
struct Findings<'a> {
    list: &'a [Entry<'a>],
    protections: &'a Protections,
    strays: Vec<Option<Stray>>,
    roster: RosterCheck,
    agreed: Agreed,
    /// The actions before the roster was checked.
    preliminary_actions: Vec<Action>,
    /// The actions computed from the members alone.
    member_actions: Vec<Action>,
}

impl Findings<'_> {
    /// Decides what to do about one node, and whether to exclude its replies. The first rule that
    /// applies wins.
    fn decide(&self, node: usize) -> Decision {
        let entry = &self.list[node];
        let stray = self.strays[node];

        // Check this before reachability, because a list still counts as mixed after the node that
        // revealed it goes down.
        if let Some(Stray::Mixed(mismatch)) = stray {
            return exclude(mismatch);
        }
        if !entry.is_reachable() {
            return (Action::Rest, None);
        }

        if let Some(Stray::Member { fleet }) = stray {
            return exclude(ConfigMismatch::JoinedOtherFleet { fleet });
        }
        if stray == Some(Stray::Divided) {
            return (self.action_in_division(node), Some(ConfigMismatch::DividedFleet));
        }

        if let Some(marker) = entry.seen.status.marker()
            && entry.has_returned(self.protections)
        {
            return (self.action_after_return(marker), Some(ConfigMismatch::ReturnedServer));
        }

        if self.roster.excludes(entry, self.protections) {
            // Prefer to report a mismatch in the server's own marker, which is more specific.
            if let Action::Foreign(mismatch) = self.preliminary_actions[node] {
                return exclude(mismatch);
            }
            return exclude(ConfigMismatch::NotInRoster { ours: self.agreed.ours.epoch });
        }

        match self.member_actions[node] {
            Action::Foreign(mismatch) => exclude(mismatch),
            // Let the server keep voting, but leave its floor provisional. Only an address in the
            // roster may get a final floor.
            Action::Confirm if self.roster.lacks_address(entry) => (Action::Rest, None),
            action => (action, None),
        }
    }

    /// Moves a node of a divided fleet into ours through a quarantine, but only if that cannot cost
    /// other clients their quorum.
    fn action_in_division(&self, node: usize) -> Action {
        let Some(config) = self.agreed.marks else { return Action::Wait };
        if !may_unite(node, &config, self.list) {
            return Action::Wait;
        }

        Action::Quarantine(config)
    }

    /// Quarantines a server that has returned to its address. It lacks the locks that were granted
    /// there meanwhile.
    fn action_after_return(&self, marker: Marker) -> Action {
        // Leave the node alone if its `max_ttl` differs from ours, because our quarantine would
        // have the wrong length.
        if marker.node_set.max_ttl != self.agreed.ours.max_ttl {
            return Action::Wait;
        }

        Action::Quarantine(marker.node_set)
    }
}

/// Whether it is safe to move `node` out of its part of a divided fleet. The move costs that part a
/// vote, so the latest replies must prove that it has no quorum anyway. Silent nodes are assumed to
/// belong to it, because other clients may still reach them.
///
/// In addition, a quorum must be reachable, and our copy of each admitted node's roster must be up
/// to date.
fn may_unite(node: usize, config: &NodeSetConfig, list: &[Entry<'_>]) -> bool {
    let quorum = config.quorum as usize;
    let seen: Vec<_> = list.iter().map(|entry| entry.seen).collect();

    let fleet = fleet_of(&seen[node]);
    let possible_members = (0..seen.len()).filter(|&other| !is_outside_fleet(other, fleet, &seen)).count();
    if possible_members >= quorum {
        return false;
    }

    let replying = list.iter().filter(|entry| entry.is_reachable()).count();
    if replying < quorum {
        return false;
    }

    let awaits_probe = list.iter().any(|entry| entry.seen.status.may_grant() && entry.has_stale_roster());
    !awaits_probe
}

/// Whether the latest reply proves that this node does not vote for `fleet`. Always false for a
/// second address of the same server, so that each server is ruled out only once.
fn is_outside_fleet(node: usize, fleet: Option<u64>, seen: &[ObservedNode]) -> bool {
    let observed = &seen[node];

    // Two kinds of node cannot be ruled out. A node without a counter bound has not just replied,
    // so its status may be outdated. A node that does not keep markers votes for every fleet.
    if observed.counter_bound.is_none() || observed.status == MemoryStatus::Unguarded {
        return false;
    }

    fleet_of(observed) != fleet && !is_duplicate(node, seen)
}

/// The fleet in the node's present marker.
fn fleet_of(node: &ObservedNode) -> Option<u64> {
    node.status.marker().map(|marker| marker.node_set.fleet)
}

fn members_of(list: &[Entry<'_>]) -> Members {
    Members::of(list.iter().map(|entry| entry.address))
}

/// The union of all copies of this fleet's roster.
pub(super) fn merged(fleet: u64, list: &[Entry<'_>]) -> Roster {
    Roster::merged(fleet, list.iter().filter_map(|entry| entry.copy.roster()))
}

/// Whether some nodes have a marker of this fleet, but we have not read the roster from any of them
/// yet.
fn may_have_unread_roster(fleet: u64, list: &[Entry<'_>]) -> bool {
    let mut marked = list
        .iter()
        .filter(|entry| entry.seen.status.stored().is_some_and(|theirs| theirs.fleet == fleet))
        .peekable();
    marked.peek().is_some() && marked.all(|entry| *entry.copy == RosterCopy::Unread)
}

/// Whether two markers name the same incarnation in the same fleet.
pub(super) fn is_same_member(one: &Marker, other: &Marker) -> bool {
    one.incarnation == other.incarnation && one.node_set.fleet == other.node_set.fleet
}

/// Whether this node is the same server as one that comes earlier in the list. Servers are compared
/// by their incarnation, the random id of their data.
fn is_duplicate(node: usize, seen: &[ObservedNode]) -> bool {
    let own = seen[node].status.incarnation();
    own.is_some() && seen[..node].iter().any(|earlier| earlier.status.incarnation() == own)
}
