//! Decides which servers are members of a client's node set.
//!
//! The proofs assume that each address is one distinct server with a continuous memory. These rules check that:
//! * A server without a valid marker becomes a member only at an address in the [`Roster`]. Otherwise one edited
//!   address gives two lists whose quorums do not intersect. An admitted server votes under any address.
//! * The marker of a server that a change adds or removes serves both sets. Its roster names the one that it is
//!   outside of, and it never votes there.
//! * A server that returns to an address, after another one has served there, gets a quarantine. It knows no lock
//!   that was granted meanwhile.
//! * A server with two addresses counts once for floors. `admit` does the same for votes.
//! * A node of another fleet is divided from the others, has gone astray, or shows a mixed list ([`strays`]).
//! * Each number of a node set has one list ([`plan`]), and follows the one before it by the steps of [`change`].

pub(crate) mod change;
pub(crate) mod plan;
mod servers;
mod strays;
#[cfg(test)]
mod tests;

use super::restart::{self, Agreed, ConfigMismatch, NodeSets, ObservedNode, Step};
use crate::id::{Marker, Members, MemoryStatus, NodeSetConfig, Roster};
use crate::protections::Protections;
pub(crate) use servers::{ServerHistory, same_server};
use strays::Stray;
pub(crate) use strays::is_suspect;

/// A node's copy of the roster, as it was last read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum RosterCopy {
    /// The node has not replied yet.
    #[default]
    Unread,
    /// The node keeps no roster that this client may change.
    NotKept,
    /// The stored text, and its content if it is a roster.
    Stored(Vec<u8>, Option<Roster>),
}

impl RosterCopy {
    /// From the text in a node's reply.
    pub(crate) fn of(text: Option<&[u8]>) -> Self {
        match text.filter(|text| !Roster::is_of_a_later_version(text)) {
            Some(text) => Self::Stored(text.to_vec(), Roster::parse(text)),
            None => Self::NotKept,
        }
    }

    pub(crate) fn roster(&self) -> Option<&Roster> {
        match self {
            Self::Stored(_, roster) => roster.as_ref(),
            Self::Unread | Self::NotKept => None,
        }
    }

    /// Whether the server itself says that it is no member of this set.
    pub(crate) fn is_outside(&self, fleet: u64, number: u64) -> bool {
        self.roster().is_some_and(|roster| roster.fleet == fleet && roster.outside == Some(number))
    }

    /// Whether the server knows no other list than this one. The fleet of the roster does not matter: of several
    /// clients that found one together, the first marker stays, but the last roster.
    pub(crate) fn is_only(&self, number: u64, list: &Members) -> bool {
        self.roster().is_some_and(|roster| roster.is_only(number, list))
    }

    /// Whether the node stores a text that lacks some of `known`.
    pub(crate) fn lacks(&self, known: &Roster) -> bool {
        matches!(self, Self::Stored(_, stored) if stored.as_ref() != Some(&known.added_to(stored.as_ref())))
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
        self.probed.filter(|_| self.seen.status == MemoryStatus::Unknown).map(MemoryStatus::Marked)
    }

    /// Whether `copy` was not read from the present incarnation and fleet. Unlike a verdict, a roster stays valid when
    /// only the node set changes.
    fn has_stale_roster(&self) -> bool {
        let memory = |marker: Marker| (marker.incarnation, marker.charter.fleet);
        self.seen.status.marker().is_some_and(|marker| self.probed.map(memory) != Some(memory(marker)))
    }
}

/// The decisions about all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Judgement {
    /// The state of the members. Every other node appears as unreachable.
    pub(crate) seen: Vec<ObservedNode>,
    pub(crate) agreed: Agreed,
    pub(crate) steps: Vec<Step>,
    /// For each node, why its replies must not count.
    pub(crate) exclusions: Vec<Option<ConfigMismatch>>,
    /// A node that shows that the list mixes two fleets. No reply counts then.
    pub(crate) mixed: Option<usize>,
}

const UNREACHABLE: ObservedNode = ObservedNode { status: MemoryStatus::Unknown, counter_bound: None };

/// Decides what to do about each node. `wanted` is the client's own configuration, and `home` its fleet so far.
pub(crate) fn judge(
    wanted: NodeSetConfig,
    home: Option<u64>,
    list: &[Entry<'_>],
    protections: &Protections,
) -> Judgement {
    let sets = NodeSets::of(protections);
    let has_returned =
        |entry: &Entry<'_>| entry.history.has_returned(entry.seen.status.incarnation(), protections);
    let mut seen: Vec<_> =
        list.iter().map(|entry| if has_returned(entry) { UNREACHABLE } else { entry.seen }).collect();
    let strays = strays::find(wanted, home, list, &seen, protections);
    let mixed = strays
        .iter()
        .position(|stray| matches!(stray, Some(Stray::Mixed(_))))
        .filter(|_| protections.mixed_list());
    for node in (0..list.len()).filter(|&node| strays[node].is_some()) {
        seen[node] = UNREACHABLE;
    }
    let with_strangers = restart::agree(wanted, &seen, sets);
    let own_steps = restart::steps(&seen, with_strangers, sets);

    let needs_roster = protections.roster() && own_steps.iter().any(|&step| step != Step::Rest);
    let roster = needs_roster.then(|| merged(with_strangers.ours.fleet, list));
    let members = roster.as_ref().and_then(|roster| roster.set(wanted.epoch));
    // A client behind proxies shares no address with the roster. Its restarted nodes could never return.
    let applying = members.filter(|members| list.iter().any(|entry| members.has(entry.address)));
    let is_unlisted = |entry: &Entry<'_>| applying.is_some_and(|members| !members.has(entry.address));
    let is_outside = |entry: &Entry<'_>| {
        let is_reached = entry.seen.status != MemoryStatus::Unknown;
        protections.roster() && is_reached && entry.copy.is_outside(with_strangers.ours.fleet, wanted.epoch)
    };
    let is_stranger =
        |entry: &Entry<'_>| is_outside(entry) || (is_unlisted(entry) && lacks_admission(entry.seen.status));
    for (node, entry) in list.iter().enumerate() {
        if is_stranger(entry) || (protections.distinct_servers() && is_duplicate(node, &seen)) {
            seen[node] = UNREACHABLE;
        }
    }

    let mut agreed = restart::agree(wanted, &seen, sets);
    if mixed.is_some()
        || (needs_roster && members.is_none() && may_have_unread_roster(agreed.ours.fleet, list))
    {
        agreed.marks = None;
    }
    let steps = restart::steps(&seen, agreed, sets);
    let decide = |(node, entry): (usize, &Entry<'_>)| {
        let step = match (entry.seen.status, strays[node], own_steps[node]) {
            (_, Some(Stray::Mixed(mismatch)), _) => Step::Foreign(mismatch),
            (MemoryStatus::Unknown, ..) => Step::Rest,
            (_, Some(Stray::Member { fleet }), _) => Step::Foreign(ConfigMismatch::Astray { fleet }),
            (_, Some(Stray::Divided), _) => {
                let config = agreed.marks.filter(|config| may_unite(node, config, list));
                return (config.map_or(Step::Wait, Step::Quarantine), Some(ConfigMismatch::Divided));
            }
            (MemoryStatus::Marked(marker), ..) if has_returned(entry) => {
                // A quarantine of this client would have the wrong length for clients with another `max_ttl`.
                let is_ours = marker.charter.max_ttl == wanted.max_ttl;
                let step = if is_ours { Step::Quarantine(marker.charter) } else { Step::Wait };
                return (step, Some(ConfigMismatch::Returned));
            }
            (_, _, Step::Foreign(mismatch)) if is_stranger(entry) => Step::Foreign(mismatch),
            _ if is_stranger(entry) => Step::Foreign(ConfigMismatch::Stranger { ours: wanted.epoch }),
            _ if steps[node] == Step::Confirm && is_unlisted(entry) => Step::Rest,
            _ => steps[node],
        };
        (step, if let Step::Foreign(mismatch) = step { Some(mismatch) } else { None })
    };
    let (steps, exclusions) = list.iter().enumerate().map(decide).unzip();
    Judgement { seen, agreed, steps, exclusions, mixed }
}

/// Whether a node of a divided fleet may lose its vote. The latest replies must show that its own fleet has no quorum.
/// A silent node counts for that fleet, because other clients may reach it.
///
/// A quorum must reply, and the rosters that show the division must be those of the present servers.
fn may_unite(node: usize, config: &NodeSetConfig, list: &[Entry<'_>]) -> bool {
    let seen: Vec<_> = list.iter().map(|entry| entry.seen).collect();
    let fleet_of = |node: usize| seen[node].status.marker().map(|marker| marker.charter.fleet);
    // Only a node that has just replied has a counter bound.
    let has_left = |other: usize| {
        seen[other].counter_bound.is_some()
            && seen[other].status != MemoryStatus::Unguarded
            && fleet_of(other) != fleet_of(node)
            && !is_duplicate(other, &seen)
    };
    let replying = || list.iter().filter(|entry| entry.seen.status != MemoryStatus::Unknown);
    (0..list.len()).filter(|&other| !has_left(other)).count() < config.quorum as usize
        && replying().count() >= config.quorum as usize
        && !replying().any(|entry| entry.seen.status.may_grant() && entry.has_stale_roster())
}

fn members_of(list: &[Entry<'_>]) -> Members {
    Members::of(list.iter().map(|entry| entry.address))
}

/// The roster that this client must copy to its members. `None` if it must write nothing.
///
/// The client adds its own list when it founds the fleet, or if another founder with that list has overwritten the
/// fleet's roster. It also does when all its addresses are admitted, distinct members.
/// Otherwise a renamed node would never return from a restart.
pub(crate) fn roster_to_spread(list: &[Entry<'_>], judgement: &Judgement) -> Option<Roster> {
    let Judgement { seen, agreed, exclusions, .. } = judgement;
    agreed.marks?;
    let mut roster = merged(agreed.ours.fleet, list);
    let is_founding = list.iter().all(|entry| entry.seen.status.stored().is_none());
    let is_overwritten = |(entry, seen): (&Entry<'_>, &ObservedNode)| {
        seen.status.marker().is_some()
            && !entry.has_stale_roster()
            && entry.copy.is_only(agreed.ours.epoch, &members_of(list))
    };
    if is_founding
        || (roster.latest().is_none() && list.iter().zip(seen).any(is_overwritten))
        || (seen.iter().all(|seen| seen.status.may_grant()) && exclusions.iter().all(Option::is_none))
    {
        roster.add_aliases(agreed.ours.epoch, &members_of(list));
    }
    roster.latest().map(|_| roster)
}

/// The number of a set and its servers, if they are more than its size. Two changes have opened that number then.
pub(crate) fn overfull_set<'a>(fleet: u64, list: &[Entry<'a>]) -> Option<(u64, Vec<&'a str>)> {
    let roster = merged(fleet, list);
    let number = roster.latest()?;
    let members = roster.set(number)?;
    let seen: Vec<_> = list.iter().map(|entry| entry.seen).collect();
    let is_member = |&(node, entry): &(usize, &Entry<'_>)| {
        entry.seen.status.admitted().is_some_and(|config| (config.fleet, config.epoch) == (fleet, number))
            && members.has(entry.address)
            && !entry.copy.is_outside(fleet, number)
            && !is_duplicate(node, &seen)
    };
    let servers: Vec<_> = list.iter().enumerate().filter(is_member).map(|(_, entry)| entry.address).collect();
    (servers.len() > members.nodes).then_some((number, servers))
}

/// The plan of a set that is not open yet. It excludes every other change.
pub(crate) fn pending_plan<'a>(fleet: u64, list: &[Entry<'a>]) -> Option<&'a (u64, Members)> {
    let latest = merged(fleet, list).latest();
    let rosters = list.iter().filter_map(|entry| entry.copy.roster()).filter(|roster| roster.fleet == fleet);
    rosters.filter_map(|roster| roster.plan.as_ref()).find(|(number, _)| Some(*number) > latest)
}

pub(super) fn merged(fleet: u64, list: &[Entry<'_>]) -> Roster {
    Roster::merged(fleet, list.iter().filter_map(|entry| entry.copy.roster()))
}

/// Whether markers of this fleet are known, but none of their nodes has shown its roster yet.
fn may_have_unread_roster(fleet: u64, list: &[Entry<'_>]) -> bool {
    let mut marked = list
        .iter()
        .filter(|entry| entry.seen.status.stored().is_some_and(|theirs| theirs.fleet == fleet))
        .peekable();
    marked.peek().is_some() && marked.all(|entry| *entry.copy == RosterCopy::Unread)
}

/// Whether the server is known to have no marker, or to be in quarantine.
fn lacks_admission(status: MemoryStatus) -> bool {
    status != MemoryStatus::Unknown && !status.may_grant()
}

/// Whether an earlier node is the same server.
fn is_duplicate(node: usize, seen: &[ObservedNode]) -> bool {
    let own = seen[node].status.incarnation();
    own.is_some() && seen[..node].iter().any(|earlier| earlier.status.incarnation() == own)
}
