//! Decides whether the reply of a node counts, for votes and for queries.

#[cfg(test)]
mod tests;

use smallvec::SmallVec;

use super::restart::{ConfigMismatch, mismatch_except_fleet};
use crate::id::{Incarnation, MemoryStatus, NodeSetConfig};
use crate::protections::Protections;
use crate::protocol::{Quorum, Trust};

/// The use of a reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A vote in a round, or the reply to a release.
    Vote,
    /// The state of a lock, or a list of locks.
    Query,
    /// A period record. A record is valid in any memory, and does not expire by the clock of one node.
    Record,
}

/// The known facts about a reply and its node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence {
    pub(crate) purpose: Purpose,
    /// The memory that has replied, or its process if it keeps no marker.
    pub(crate) server: Option<Incarnation>,
    /// The server at the same address before the request was sent.
    pub(crate) earlier_server: Option<Incarnation>,
    /// The configuration in the node's marker, and that of the client.
    pub(crate) configs: Option<(NodeSetConfig, NodeSetConfig)>,
    /// A mismatch that only the markers of all nodes together show.
    pub(crate) mismatch: Option<ConfigMismatch>,
    pub(crate) clock: Trust,
    /// The distance of the clock from the others in microseconds, if it is too large for a fencing token.
    pub(crate) clock_too_far: Option<i64>,
    /// Whether the node may have lost locks that are still valid.
    pub(crate) may_have_forgotten: bool,
    /// Whether the node has yet to pass the preflight checks.
    pub(crate) is_unchecked: bool,
}

impl Evidence {
    /// A reply about which only its server is known.
    pub(crate) fn new(purpose: Purpose, server: Option<Incarnation>) -> Self {
        Self {
            purpose,
            server,
            earlier_server: None,
            configs: None,
            mismatch: None,
            clock: Trust::Trusted,
            clock_too_far: None,
            may_have_forgotten: false,
            is_unchecked: false,
        }
    }
}

/// The reason why a reply does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Objection {
    /// The node serves clients with another configuration.
    Foreign(ConfigMismatch),
    /// The server was already counted for the node with this index.
    SameServer(usize),
    /// The server at the address has changed during the request, so the sender of the reply is unknown.
    ServerChanged,
    /// The clock has moved by this many microseconds.
    ClockMoved(i64),
    /// The clock was not watched for long enough. Contains its distance from the others, if that is known.
    ClockUnwatched(Option<i64>),
    /// The clock is too far from the others for fencing tokens.
    ClockTooFar(i64),
    Unchecked,
    Forgetful,
}

impl Objection {
    /// Whether the keys in the reply to a query still count. The reply then only fails to rule out other keys.
    pub(crate) fn keeps_keys(self) -> bool {
        matches!(self, Self::Forgetful | Self::ClockMoved(_) | Self::ClockUnwatched(_))
    }
}

/// The servers that one round or query has counted, each with its node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Servers(SmallVec<[(Incarnation, usize); 5]>);

impl Servers {
    /// Counts a server for a node. Returns the other node for which it was counted before, if there is one.
    fn insert(&mut self, server: Incarnation, node: usize) -> Option<usize> {
        let first = self.0.iter().find(|&&(known, _)| known == server).map(|&(_, first)| first);
        if first.is_none() {
            self.0.push((server, node));
        }
        first.filter(|&first| first != node)
    }
}

/// Decides whether the reply of `node` counts, and adds its server to those that were `counted`.
pub(crate) fn admit(
    node: usize,
    reply: &Evidence,
    counted: &mut Servers,
    on: &Protections,
) -> Result<(), Objection> {
    let by_marker = |(theirs, ours)| mismatch_except_fleet(&theirs, &ours, on.node_set_epoch());
    let compares_sets = reply.purpose == Purpose::Vote || on.query_sets();
    if let Some(mismatch) = reply.mismatch.or(reply.configs.and_then(by_marker)).filter(|_| compares_sets) {
        return Err(Objection::Foreign(mismatch));
    }
    if reply.earlier_server.zip(reply.server).is_some_and(|(before, after)| before != after) {
        return Err(Objection::ServerChanged);
    }
    let objection = match (reply.purpose, reply.clock) {
        (Purpose::Vote, Trust::Moved(moved)) => return Err(Objection::ClockMoved(moved.by)),
        (Purpose::Vote, Trust::Unwatched(distance)) => return Err(Objection::ClockUnwatched(distance)),
        (Purpose::Vote, Trust::Trusted) => match reply.clock_too_far {
            Some(distance) => return Err(Objection::ClockTooFar(distance)),
            None if reply.is_unchecked => return Err(Objection::Unchecked),
            None => None,
        },
        // Only a clock that was set forward expires keys early.
        (Purpose::Query, Trust::Moved(moved)) if moved.by > 0 => Some(Objection::ClockMoved(moved.by)),
        (Purpose::Query, Trust::Unwatched(ahead @ Some(1..))) => Some(Objection::ClockUnwatched(ahead)),
        (Purpose::Query, _) => reply.may_have_forgotten.then_some(Objection::Forgetful),
        (Purpose::Record, _) => None,
    };
    if let Some(first) =
        reply.server.filter(|_| on.distinct_servers()).and_then(|server| counted.insert(server, node))
    {
        return Err(Objection::SameServer(first));
    }
    objection.map_or(Ok(()), Err)
}

/// Whether a node may have lost locks that are still valid. `clock` is its own time in microseconds.
///
/// Those locks have all expired when its quarantine is over, even if no client has admitted the node yet.
pub(crate) fn may_have_forgotten(status: MemoryStatus, clock: Option<u64>) -> bool {
    match status {
        MemoryStatus::Unguarded => false,
        MemoryStatus::Marked(marker) => marker.floor.is_none() && clock.is_none_or(|now| now < marker.until),
        MemoryStatus::Unmarked(_) | MemoryStatus::Unknown => true,
    }
}

/// The number of a client's nodes that must lack an owner to rule out that it holds a lock.
///
/// If the node set can change, the holder may have the set before or after, with one node more or less. Its quorum
/// then needs only half of an even number of our nodes. No marker rules that out: a node can miss a change.
pub(crate) fn witnesses(quorum: Quorum, has_markers: bool, on: &Protections) -> usize {
    let majority = quorum.nodes() / 2 + 1;
    let can_change = has_markers && quorum.size() == majority && on.query_sets();
    if can_change { majority } else { quorum.blocking() }
}
