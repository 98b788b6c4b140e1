//! Classifies a node whose marker names another fleet. Our fleet may be divided, one of our members
//! may have strayed into the other fleet, or the client's list may wrongly mix two fleets. The
//! first row that applies decides.
//!
//! | the address of the node | result |
//! |---|---|
//! | is in the client's list, and all admitted nodes have exactly that list and the same settings | divided: it gets a quarantine, unless its fleet may have a quorum |
//! | led to a member while this client ran | a stray member |
//! | is in its own fleet's roster, together with members that our roster lacks | mixed: two lists claim it |
//! | is in our fleet's roster | a stray member |
//! | is not in our roster, or there is no roster | mixed |
//!
//! The table does not apply if the node's marker names a later node set. In that case the list
//! counts as mixed, unless this client has previously seen a member at that address. Either way,
//! the node is not classified as a stray member.

#[cfg(test)]
mod tests;

use super::{Entry, comparable_members, fleet_of, is_duplicate, members_of, merged};
use crate::id::{Members, NodeSetConfig, Roster};
use crate::protections::Protections;
use crate::protocol::safety::restart::{self, Action, Agreed, ConfigMismatch, NodeSets, ObservedNode};

/// A node of another fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stray {
    /// Both fleets were created from the same list. The node rejoins ours through a quarantine, as
    /// if it had lost its data.
    Divided,
    /// One of our members has joined another fleet. It loses its vote, but the other nodes keep
    /// working.
    Member { fleet: u64 },
    /// The client's list mixes two fleets. Other clients may hold the same locks in the other
    /// fleet, so this client rejects the votes of all nodes.
    Mixed(ConfigMismatch),
}

/// Finds the nodes that belong to another fleet, and classifies them. A node whose entry is `None`
/// is left to the ordinary rules in `restart`.
pub(super) fn find(
    wanted: NodeSetConfig,
    home: Option<u64>,
    list: &[Entry<'_>],
    seen: &[ObservedNode],
    protections: &Protections,
) -> Vec<Option<Stray>> {
    let mut strays = vec![None; list.len()];
    let known: Vec<_> = list.iter().zip(seen).map(|(entry, seen)| last_known_state(entry, seen)).collect();

    // First choose our own fleet, because strays are defined relative to it.
    let prevailing = prevailing_in_division(wanted, list, seen, &known, protections);
    let Some(fleet) = prevailing.or_else(|| deciding_fleet(wanted, home, &known, protections)) else {
        return strays;
    };
    let ours = NodeSetConfig { fleet, ..wanted };
    let our_fleet = OurFleet { config: ours, is_divided: prevailing.is_some(), list, protections };

    let actions = restart::actions(&known, Agreed { ours, marks: Some(ours) }, NodeSets::of(protections));
    for (node, entry) in list.iter().enumerate() {
        strays[node] = our_fleet.classify(entry, &known[node], actions[node]);
    }

    // Report stray members only if the remaining nodes form a quorum. The report advises the
    // operator to empty the stray server, which would be unsafe without that quorum.
    let remaining = strays.iter().filter(|stray| stray.is_none()).count();
    if remaining < wanted.quorum as usize {
        for stray in &mut strays {
            if matches!(stray, Some(Stray::Member { .. })) {
                *stray = None;
            }
        }
    }

    strays
}

/// The state of a node, or its last probed marker if it is unreachable, so that an outage does not
/// hide a mixed list.
fn last_known_state(entry: &Entry<'_>, seen: &ObservedNode) -> ObservedNode {
    match entry.remembered() {
        Some(status) => ObservedNode { status, counter_bound: None },
        None => *seen,
    }
}

/// The fleet with which each node is compared.
struct OurFleet<'a> {
    config: NodeSetConfig,
    /// Whether other fleets were also created from the client's list.
    is_divided: bool,
    list: &'a [Entry<'a>],
    protections: &'a Protections,
}

impl OurFleet<'_> {
    /// Classifies one node by the table at the top of this module. `action` is the action that
    /// `restart::actions` chose for the node.
    fn classify(&self, entry: &Entry<'_>, known: &ObservedNode, action: Action) -> Option<Stray> {
        let theirs = known.status.stored()?;
        if theirs.fleet == self.config.fleet {
            return None;
        }

        let roster = merged(self.config.fleet, self.list);
        let members = comparable_members(&roster, self.config.epoch, self.list);
        if let Action::Foreign(mismatch) = action
            && !mismatch.is_tolerable()
        {
            return self.classify_conflict(entry, &theirs, mismatch, members);
        }

        // At this point the node has no valid marker, is in quarantine, or is in an earlier node
        // set. It makes the list mixed only if it has a valid marker, we never saw a member at its
        // address, and we have a roster to compare with that lacks the address.
        if entry.was_member || known.status.marker().is_none() {
            return None;
        }
        if members.is_none_or(|members| members.has(entry.address)) {
            return None;
        }

        Some(Stray::Mixed(ConfigMismatch::OtherFleet { theirs: theirs.fleet, ours: self.config.fleet }))
    }

    /// Classifies a node of another fleet when its `mismatch` suggests that this client is
    /// misconfigured.
    ///
    /// Returning `Mixed` stops all nodes from voting. Returning `None` leaves the decision to
    /// `restart`, which excludes only this node.
    fn classify_conflict(
        &self,
        entry: &Entry<'_>,
        theirs: &NodeSetConfig,
        mismatch: ConfigMismatch,
        members: Option<&Members>,
    ) -> Option<Stray> {
        if self.is_divided && matches!(mismatch, ConfigMismatch::OtherFleet { .. }) {
            return Some(Stray::Divided);
        }

        // A later set shows that this client may have missed a change of the node set.
        if matches!(mismatch, ConfigMismatch::LaterNodeSet { .. }) {
            if entry.was_member {
                return None;
            }
            return Some(Stray::Mixed(mismatch));
        }

        let is_ours_by_roster =
            members.is_some_and(|ours| ours.has(entry.address) && !has_rival_list(entry, theirs, ours));
        if !entry.was_member && !is_ours_by_roster {
            return Some(Stray::Mixed(mismatch));
        }
        // Only tests switch this safeguard off.
        if !self.protections.stray_member() {
            return None;
        }

        Some(Stray::Member { fleet: theirs.fleet })
    }
}

/// Whether startup must wait for this address to reply. That is the case if the roster does not
/// list the address, because its server may then reveal that `list` mixes two fleets.
///
/// A client behind proxies has no address in common with the roster, so none of its addresses count
/// as suspect.
pub(crate) fn is_suspect(address: &str, list: &[&str], roster: &Roster) -> bool {
    roster.excludes(address) && !list.iter().all(|other| roster.excludes(other))
}

/// Chooses the fleet to keep if several were created from the client's list. Only current replies
/// are used, so that long-running and newly started clients agree.
fn prevailing_in_division(
    wanted: NodeSetConfig,
    list: &[Entry<'_>],
    seen: &[ObservedNode],
    known: &[ObservedNode],
    protections: &Protections,
) -> Option<u64> {
    if !is_divided(wanted, list, known) {
        return None;
    }
    if let Some(fleet) = deciding_fleet(wanted, None, seen, protections) {
        return Some(fleet);
    }

    let replying: Vec<_> = seen.iter().filter_map(|node| node.status.admitted()).collect();
    restart::most_frequent(&replying)
}

/// Whether the fleet is divided: the admitted nodes belong to several fleets, but all of those
/// fleets have the client's settings and exactly its list of nodes.
fn is_divided(wanted: NodeSetConfig, list: &[Entry<'_>], known: &[ObservedNode]) -> bool {
    let mut fleets = known.iter().filter_map(|node| node.status.admitted()).map(|theirs| theirs.fleet);
    let Some(first) = fleets.next() else { return false };
    if fleets.all(|fleet| fleet == first) {
        return false;
    }

    let our_list = members_of(list);
    let mut has_found_our_list = false;
    for (entry, node) in list.iter().zip(known) {
        let Some(theirs) = node.status.admitted() else { continue };
        if !theirs.has_settings_of(&wanted) {
            return false;
        }

        // A roster that differs from our list rules out a divided fleet, unless our copy of it is
        // stale. Ignoring a stale copy is safe: until its server is probed again, that server
        // cannot vote and markers are left unchanged.
        if entry.copy.is_only(wanted.epoch, &our_list) {
            has_found_our_list = true;
        } else if !entry.has_stale_roster() {
            return false;
        }
    }

    has_found_our_list
}

/// Chooses the fleet whose roster is authoritative. It must have an admitted node with the client's
/// settings. If several fleets do, prefer the one with a quorum of markers, and then the one that
/// the client already uses.
fn deciding_fleet(
    wanted: NodeSetConfig,
    home: Option<u64>,
    known: &[ObservedNode],
    protections: &Protections,
) -> Option<u64> {
    let sets = NodeSets::of(protections);
    let admitted = known.iter().filter_map(|node| node.status.admitted());
    let fitting = admitted.filter(|theirs| restart::mismatch_except_fleet(theirs, &wanted, sets).is_none());
    let mut fleets = fitting.map(|theirs| theirs.fleet);

    let first = fleets.clone().next()?;
    if fleets.clone().all(|fleet| fleet == first) {
        return Some(first);
    }

    for fleet in fleets.clone() {
        if count_servers(fleet, known) >= wanted.quorum as usize {
            return Some(fleet);
        }
    }

    fleets.find(|&fleet| Some(fleet) == home)
}

/// The number of distinct servers with a marker of this fleet.
fn count_servers(fleet: u64, known: &[ObservedNode]) -> usize {
    let distinct = (0..known.len()).filter(|&node| !is_duplicate(node, known));
    distinct.filter(|&node| fleet_of(&known[node]) == Some(fleet)).count()
}

/// Whether the other fleet also claims this address as part of a different list. That is the case
/// if its roster has the address, and also has members that `ours` lacks.
fn has_rival_list(entry: &Entry<'_>, theirs: &NodeSetConfig, ours: &Members) -> bool {
    let Some(roster) = entry.copy.roster() else { return false };
    if roster.fleet != theirs.fleet {
        return false;
    }
    let Some(their_members) = roster.set(theirs.epoch) else { return false };

    // Their list has members that ours lacks if we share fewer addresses with it than it has
    // servers. Its number of addresses would be misleading, because a roster can list one server
    // under several.
    their_members.has(entry.address) && their_members.shared_addresses(ours) < their_members.nodes
}
