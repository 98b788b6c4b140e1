//! Decides whether a node of another fleet is a member, or shows that the client's list is mixed. The first row that
//! applies decides.
//!
//! | the address of the node | result |
//! |---|---|
//! | is in a list that all admitted nodes have as their whole roster, with equal settings | divided: it gets a quarantine, unless its fleet may have a quorum |
//! | led to a member while this client ran | astray |
//! | is in its own fleet's roster, beside members that ours lacks | mixed: two lists claim it |
//! | is in our fleet's roster | astray |
//! | is not, or there is no roster | mixed |

use super::{Entry, is_duplicate, members_of, merged};
use crate::id::{Members, NodeSetConfig, Roster};
use crate::protections::Protections;
use crate::protocol::safety::restart::{self, Agreed, ConfigMismatch, NodeSets, ObservedNode, Step};

/// A node of another fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stray {
    /// The same list has founded both fleets. A quarantine brings the node back, as after a loss of its data.
    Divided,
    /// The node has no vote, and the others serve.
    Member { fleet: u64 },
    /// Other clients may hold the same locks in that node's fleet, so no node has a vote.
    Mixed(ConfigMismatch),
}

/// Classifies each node. `None` leaves it to the rules of `restart`.
pub(super) fn find(
    wanted: NodeSetConfig,
    home: Option<u64>,
    list: &[Entry<'_>],
    seen: &[ObservedNode],
    protections: &Protections,
) -> Vec<Option<Stray>> {
    let mut strays = vec![None; list.len()];
    // A list stays mixed while the node that has shown it is unreachable.
    let remember = |(entry, seen): (&Entry<'_>, &ObservedNode)| {
        entry.remembered().map_or(*seen, |status| ObservedNode { status, counter_bound: None })
    };
    let known: Vec<_> = list.iter().zip(seen).map(remember).collect();
    let prevailing = prevailing_in_division(wanted, list, seen, &known, protections);
    let Some(fleet) = prevailing.or_else(|| deciding_fleet(wanted, home, &known, protections)) else {
        return strays;
    };
    let ours = NodeSetConfig { fleet, ..wanted };
    let steps = restart::steps(&known, Agreed { ours, marks: Some(ours) }, NodeSets::of(protections));
    for (node, entry) in list.iter().enumerate() {
        let Some(theirs) = known[node].status.stored().filter(|theirs| theirs.fleet != fleet) else {
            continue;
        };
        let roster = merged(fleet, list);
        let members = roster.set(wanted.epoch).filter(|set| list.iter().any(|entry| set.has(entry.address)));
        let is_member = entry.was_member
            || members.is_some_and(|set| set.has(entry.address) && !has_rival_list(entry, &theirs, set));
        let other_fleet = ConfigMismatch::Fleet { theirs: theirs.fleet, ours: fleet };
        strays[node] = match steps[node] {
            Step::Foreign(ConfigMismatch::Fleet { .. }) if prevailing.is_some() => Some(Stray::Divided),
            // A later set shows that this client may have missed a change of the node set.
            Step::Foreign(later @ ConfigMismatch::Replaced { .. }) => {
                (!entry.was_member).then_some(Stray::Mixed(later))
            }
            Step::Foreign(mismatch) if !mismatch.is_tolerable() && is_member => {
                protections.stray_member().then_some(Stray::Member { fleet: theirs.fleet })
            }
            Step::Foreign(mismatch) if !mismatch.is_tolerable() => Some(Stray::Mixed(mismatch)),
            // The node is in quarantine or has an earlier set. That is harmless only at a member's address.
            _ if entry.was_member || known[node].status.marker().is_none() => None,
            _ => members.filter(|set| !set.has(entry.address)).map(|_| Stray::Mixed(other_fleet)),
        };
    }
    // Without a quorum beside them, the advice to empty these nodes may be wrong.
    if list.len() - strays.iter().flatten().count() < wanted.quorum as usize {
        for stray in &mut strays {
            stray.take_if(|stray| matches!(stray, Stray::Member { .. }));
        }
    }
    strays
}

/// Whether a start must wait for this address of its `list`, because only its server can show that the list is mixed.
///
/// A client behind proxies shares no address with the roster, which then says nothing about its list.
pub(crate) fn is_suspect(address: &str, list: &[&str], roster: &Roster) -> bool {
    roster.excludes(address) && !list.iter().all(|other| roster.excludes(other))
}

/// The fleet that goes on, if the client's list has founded several. Only the nodes that reply decide, so that old and
/// new clients agree.
fn prevailing_in_division(
    wanted: NodeSetConfig,
    list: &[Entry<'_>],
    seen: &[ObservedNode],
    known: &[ObservedNode],
    protections: &Protections,
) -> Option<u64> {
    let admitted =
        || list.iter().zip(known).filter_map(|(entry, known)| Some((entry, known.status.admitted()?)));
    let (_, first) = admitted().next()?;
    let has_our_list = |entry: &Entry<'_>| entry.copy.is_only(wanted.epoch, &members_of(list));
    // A server that awaits its probe has no vote yet, and no marker is changed before that probe.
    let is_divided = admitted().any(|(_, theirs)| theirs.fleet != first.fleet)
        && admitted().any(|(entry, _)| has_our_list(entry))
        && admitted().all(|(entry, theirs)| {
            theirs.has_settings_of(&wanted) && (has_our_list(entry) || entry.has_stale_roster())
        });
    if !is_divided {
        return None;
    }
    let replying: Vec<_> = seen.iter().filter_map(|seen| seen.status.admitted()).collect();
    deciding_fleet(wanted, None, seen, protections).or_else(|| restart::most_frequent(&replying))
}

/// The fleet whose roster decides. It has an admitted node with the client's settings. Of several such fleets it is
/// the one with a quorum of markers, or else the client's home.
fn deciding_fleet(
    wanted: NodeSetConfig,
    home: Option<u64>,
    known: &[ObservedNode],
    protections: &Protections,
) -> Option<u64> {
    let fits = |theirs: &NodeSetConfig| {
        restart::mismatch_except_fleet(theirs, &wanted, NodeSets::of(protections)).is_none()
    };
    let fleets =
        || known.iter().filter_map(|seen| seen.status.admitted()).filter(fits).map(|theirs| theirs.fleet);
    let has_quorum = |&fleet: &u64| {
        let is_in = |&node: &usize| {
            known[node].status.marker().is_some_and(|marker| marker.charter.fleet == fleet)
                && !is_duplicate(node, known)
        };
        (0..known.len()).filter(is_in).count() >= wanted.quorum as usize
    };
    let only = fleets().next().filter(|&first| fleets().all(|fleet| fleet == first));
    only.or_else(|| fleets().find(has_quorum)).or_else(|| fleets().find(|&fleet| Some(fleet) == home))
}

/// Whether the node's own fleet knows it under this address, beside members that `ours` lacks.
fn has_rival_list(entry: &Entry<'_>, theirs: &NodeSetConfig, ours: &Members) -> bool {
    let roster = entry.copy.roster().filter(|roster| roster.fleet == theirs.fleet);
    let set = roster.and_then(|roster| roster.set(theirs.epoch));
    set.is_some_and(|set| set.has(entry.address) && set.shared_addresses(ours) < set.nodes)
}
