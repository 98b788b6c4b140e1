//! Keeps the fleet's roster up to date, and finds the conflicts and pending changes that it
//! reveals.

use super::{Entry, Judgement, is_duplicate, members_of, merged};
use crate::id::{Members, Roster};

/// The roster that this client should write to the member nodes, or `None` if it must not write
/// one.
///
/// The client adds its own list to the roster in three cases. First, it is creating the fleet.
/// Second, another client overwrote the roster while creating a fleet from the same list. Third,
/// all its addresses are distinct, admitted members. The last case lets a node with a new address
/// be readmitted after a restart.
pub(crate) fn roster_to_spread(list: &[Entry<'_>], judgement: &Judgement) -> Option<Roster> {
    let Judgement { seen, agreed, exclusions, .. } = judgement;

    // A client that must not write markers must not write rosters either.
    agreed.marks?;

    let mut roster = merged(agreed.ours.fleet, list);
    let is_founding = list.iter().all(|entry| entry.seen.status.stored().is_none());
    let is_overwritten = roster.latest().is_none() && has_member_with_our_list(list, judgement);
    let are_all_members =
        seen.iter().all(|node| node.status.may_grant()) && exclusions.iter().all(Option::is_none);
    if is_founding || is_overwritten || are_all_members {
        roster.add_aliases(agreed.ours.epoch, &members_of(list));
    }

    let has_any_set = roster.latest().is_some();
    has_any_set.then_some(roster)
}

/// Whether any member with a marker has a roster that consists of exactly the client's list. The
/// fleet id in that roster is ignored.
fn has_member_with_our_list(list: &[Entry<'_>], judgement: &Judgement) -> bool {
    for (entry, member) in list.iter().zip(&judgement.seen) {
        if member.status.marker().is_none() || entry.has_stale_roster() {
            continue;
        }
        if entry.copy.is_only(judgement.agreed.ours.epoch, &members_of(list)) {
            return true;
        }
    }

    false
}

/// Detects two different changes that used the same node set number. If the latest set has more
/// servers than its recorded size, returns its number and those servers.
pub(crate) fn overfull_set<'a>(fleet: u64, list: &[Entry<'a>]) -> Option<(u64, Vec<&'a str>)> {
    let roster = merged(fleet, list);
    let number = roster.latest()?;
    let members = roster.set(number)?;
    let seen: Vec<_> = list.iter().map(|entry| entry.seen).collect();

    let mut servers = Vec::new();
    for (node, entry) in list.iter().enumerate() {
        let Some(config) = entry.seen.status.admitted() else { continue };

        let is_marked_for_set = config.fleet == fleet && config.epoch == number;
        let is_listed = members.has(entry.address) && !entry.copy.is_outside(fleet, number);
        if is_marked_for_set && is_listed && !is_duplicate(node, &seen) {
            servers.push(entry.address);
        }
    }

    if servers.len() <= members.nodes {
        return None;
    }

    Some((number, servers))
}

/// The planned set that has not been opened yet, if any. It blocks all other changes.
pub(crate) fn pending_plan<'a>(fleet: u64, list: &[Entry<'a>]) -> Option<&'a (u64, Members)> {
    let latest_open = merged(fleet, list).latest();

    for roster in list.iter().filter_map(|entry| entry.copy.roster()) {
        let Some((number, _)) = &roster.plan else { continue };

        // Ignore a plan whose set is already open according to any node's roster. A node that
        // missed the opening still stores such a plan.
        if roster.fleet == fleet && Some(*number) > latest_open {
            return roster.plan.as_ref();
        }
    }

    None
}
