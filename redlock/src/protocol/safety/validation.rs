//! Decides whether the reply of a node counts, for votes and for queries.

#[cfg(test)]
mod tests;

use std::time::Duration;

use smallvec::SmallVec;

use super::eviction::EvictionRisk;
use super::restart::ConfigMismatch;
use crate::id::{Incarnation, MemoryStatus};
use crate::protections::Protections;
use crate::protocol::{Quorum, Trust};

/// What a reply is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A vote in a round, or the reply to a release.
    Vote,
    /// The state of a lock, or a list of locks.
    Query,
    /// Reading or writing a period record of `once_per`. Unlike a lock, a record is valid whatever
    /// the node's incarnation, and its period does not depend on a single node's clock.
    Record,
}

/// Whether a node counts as a member, given the marker that it had when it replied. See
/// `verdict::Verdicts::of`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Membership {
    /// The client has no verdict on this marker yet.
    Unjudged,
    /// The server is not a member of the client's node set, for this reason.
    Excluded(ConfigMismatch),
    /// The node with this index shows that the client's list mixes two fleets.
    MixedList(usize),
    /// The node does not keep a marker, or the restart guard is off.
    Unguarded,
    /// The node does not keep a marker, so this client times its quarantine. But the marker of
    /// another node shows that holders may rely on a longer `maxExpiration`.
    ShortQuarantine(ConfigMismatch),
    /// The server is a member, but its quarantine was shorter than this client's TTL. A lock that it
    /// has lost may be valid for this much longer.
    LongerQuarantine(Duration),
    /// The server belongs to the client's fleet and node set.
    Member {
        /// After the client has switched fleets, how much longer the locks of its previous fleet
        /// may be valid.
        wait: Duration,
        /// No token of an earlier fleet exceeds this value.
        token_floor: u64,
    },
}

/// The known facts about a reply and its node. There are deliberately no defaults, so callers must
/// supply every fact.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Evidence {
    /// Identifies the server that replied: its incarnation, or its process id if it does not keep a
    /// marker.
    pub(crate) server: Option<Incarnation>,
    pub(crate) facts: Facts,
}

/// The facts needed to validate a reply, which depend on the kind of reply.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Facts {
    /// A reply that does not give the lock more time, and so needs no further facts. Refusals and
    /// releases are of this kind, as are replies to requests that raise a fencing counter.
    NoValidity,
    /// A granted acquire or extension.
    Grant(GrantFacts),
    /// The state of a lock, or a list of locks.
    Query(QueryFacts),
    /// A period record.
    Record(QueryFacts),
}

/// The known state of a node that has granted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GrantFacts {
    pub(crate) membership: Membership,
    /// Whether the granting process passed the preflight checks.
    pub(crate) is_checked: bool,
    /// Set if a later check found that the server evicts keys.
    pub(crate) eviction: Option<EvictionRisk>,
    pub(crate) is_extension: bool,
    /// The node's fencing counter, if the grant has one.
    pub(crate) counter: Option<u64>,
    pub(crate) clock: Trust,
    /// The distance of the clock from the others in microseconds, if it is too large for a fencing
    /// token.
    pub(crate) clock_too_far: Option<i64>,
}

/// The known state of a node that has replied to a query.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueryFacts {
    pub(crate) membership: Membership,
    /// The identity of the server that was at this address before the request was sent.
    pub(crate) earlier_server: Option<Incarnation>,
    pub(crate) clock: Trust,
    /// Whether the node may have lost locks that are still valid.
    pub(crate) may_have_forgotten: bool,
    /// Set if a check found that the server evicts keys.
    pub(crate) eviction: Option<EvictionRisk>,
}

impl Evidence {
    pub(crate) fn purpose(&self) -> Purpose {
        match self.facts {
            Facts::NoValidity | Facts::Grant(_) => Purpose::Vote,
            Facts::Query(_) => Purpose::Query,
            Facts::Record(_) => Purpose::Record,
        }
    }
}

/// The reason why a reply does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The node serves clients with another configuration.
    Foreign(ConfigMismatch),
    /// The server was already counted for the node with this index.
    SameServer(usize),
    /// The server at the address has changed during the request, so the sender of the reply is
    /// unknown.
    ServerChanged,
    /// The clock has moved by this many microseconds.
    ClockMoved(i64),
    /// The clock was not watched for long enough. Contains its distance from the others, if that is
    /// known.
    ClockUnwatched(Option<i64>),
    /// The node's clock or ours has recently moved, and locks granted before the move may still be
    /// held.
    ClockSettling,
    /// The clock is too far from the others for fencing tokens.
    ClockTooFar(i64),
    /// The process has not passed the preflight checks.
    Unchecked,
    /// The lock may have been free only because the server had evicted it.
    Eviction(EvictionRisk),
    /// The client has not yet decided whether the server, with its current marker, is a member.
    Unjudged,
    /// The client's list mixes two fleets. Contains the index of the node that belongs to the other
    /// fleet.
    MixedList(usize),
    /// The client has switched to another fleet. Locks of the old one may be valid for this long.
    NewFleet(Duration),
    /// The node's quarantine was shorter than this client's TTL, which ends after this time.
    LongerQuarantine(Duration),
    /// The counter is not above the tokens of the client's earlier fleet.
    LowToken,
    /// The node may have lost locks that are still valid.
    Forgetful,
}

impl Rejection {
    /// Whether the keys in a rejected query reply still count. If so, the reply proves that those
    /// keys exist, but not that others are absent.
    pub(crate) fn keeps_keys(self) -> bool {
        matches!(
            self,
            Self::Forgetful
                | Self::Eviction(_)
                | Self::Unjudged
                | Self::NewFleet(_)
                | Self::LongerQuarantine(_)
                | Self::ClockMoved(_)
                | Self::ClockUnwatched(_)
                | Self::ClockSettling
        )
    }
}

/// The servers that one round or query has counted, each with its node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Servers(SmallVec<(Incarnation, usize), 5>);

impl Servers {
    /// Records that `server` has replied as `node`. If the same server has already replied as a
    /// different node, returns that node's index.
    fn insert(&mut self, server: Incarnation, node: usize) -> Option<usize> {
        let Some(&(_, first_node)) = self.0.iter().find(|&&(known, _)| known == server) else {
            self.0.push((server, node));
            return None;
        };

        // The same node is not a duplicate. It may reply twice in a round: once to vote, and once
        // to raise its counter.
        if first_node == node {
            return None;
        }

        Some(first_node)
    }
}

/// A value from a reply that has passed [`validate_reply`]. `Validated<()>` is just the proof of
/// validation.
///
/// Rounds and queries count only this type, and no other module can construct it. Code that skips
/// the validation therefore does not compile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Validated<T = ()>(T);

impl<T> Validated<T> {
    /// Marks `value` as validated too. It must come from the same reply as `self`.
    pub(crate) fn with<U>(&self, value: U) -> Validated<U> {
        Validated(value)
    }

    pub(crate) fn get(&self) -> &T {
        &self.0
    }

    pub(crate) fn into_inner(self) -> T {
        self.0
    }

    /// Skips the validation, for tests and models that make up their replies.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn assumed(value: T) -> Self {
        Self(value)
    }
}

/// Decides whether the reply of `node` counts, and adds its server to those that were `counted`.
pub(crate) fn validate_reply(
    node: usize,
    reply: &Evidence,
    counted: &mut Servers,
    protections: &Protections,
) -> Result<Validated, Rejection> {
    match &reply.facts {
        Facts::NoValidity => {}
        Facts::Grant(grant) => validate_grant(grant, protections)?,
        Facts::Query(query) | Facts::Record(query) => validate_sender(query, reply.server, protections)?,
    }

    // A server with two addresses would otherwise have two votes.
    if protections.distinct_servers()
        && let Some(server) = reply.server
    {
        let other_node = counted.insert(server, node);
        if let Some(other_node) = other_node {
            return Err(Rejection::SameServer(other_node));
        }
    }

    // This check must come after the one for duplicate servers. A reply that fails it still has its
    // keys counted, so a duplicate server's keys would otherwise be counted twice.
    if let Facts::Query(query) = &reply.facts {
        validate_absence(query, protections)?;
    }

    Ok(Validated(()))
}

/// Accepts a grant only from a member whose clock is trusted, and whose process has passed the
/// preflight checks.
fn validate_grant(grant: &GrantFacts, protections: &Protections) -> Result<(), Rejection> {
    validate_membership(grant, protections)?;
    validate_clock(grant)?;

    if !grant.is_checked {
        return Err(Rejection::Unchecked);
    }

    validate_eviction(grant)
}

/// Rejects a new lock from a server that may have evicted another holder's key.
fn validate_eviction(grant: &GrantFacts) -> Result<(), Rejection> {
    match grant.eviction {
        Some(risk) if !grant.is_extension => Err(Rejection::Eviction(risk)),
        _ => Ok(()),
    }
}

/// Checks that the node was a member, according to the marker that it had when it granted.
fn validate_membership(grant: &GrantFacts, protections: &Protections) -> Result<(), Rejection> {
    match grant.membership {
        Membership::Excluded(mismatch) => Err(Rejection::Foreign(mismatch)),
        Membership::MixedList(stray) => Err(Rejection::MixedList(stray)),
        // If the server is both unjudged and unchecked, report it as unchecked. That only affects
        // the error message, because either rejection makes the engine examine the server.
        Membership::Unjudged if !grant.is_checked => Err(Rejection::Unchecked),
        Membership::Unjudged if protections.judged_votes() => Err(Rejection::Unjudged),
        // A quarantine never holds up an extension.
        Membership::ShortQuarantine(mismatch) if !grant.is_extension => Err(Rejection::Foreign(mismatch)),
        Membership::LongerQuarantine(wait) if !grant.is_extension => Err(Rejection::LongerQuarantine(wait)),
        Membership::Unjudged
        | Membership::Unguarded
        | Membership::ShortQuarantine(_)
        | Membership::LongerQuarantine(_) => Ok(()),
        Membership::Member { wait, token_floor } => validate_after_earlier_fleet(grant, wait, token_floor),
    }
}

/// After a switch of fleets, accepts a new lock only once the old fleet's locks have expired, and
/// only with a higher token.
fn validate_after_earlier_fleet(
    grant: &GrantFacts,
    wait: Duration,
    token_floor: u64,
) -> Result<(), Rejection> {
    // Only new locks must wait. A lease that survived the switch may still be extended.
    if grant.is_extension {
        return Ok(());
    }

    if !wait.is_zero() {
        return Err(Rejection::NewFleet(wait));
    }
    if grant.counter.is_some_and(|counter| counter < token_floor) {
        return Err(Rejection::LowToken);
    }

    Ok(())
}

/// Rejects a clock that may have expired another holder's key early, or may break the order of
/// fencing tokens.
fn validate_clock(grant: &GrantFacts) -> Result<(), Rejection> {
    // The order of these checks only affects which reason is reported.
    if let Trust::Moved(moved) = grant.clock {
        return Err(Rejection::ClockMoved(moved.by));
    }
    if let Some(distance) = grant.clock_too_far {
        return Err(Rejection::ClockTooFar(distance));
    }
    if let Trust::Unwatched(distance) = grant.clock {
        return Err(Rejection::ClockUnwatched(distance));
    }

    // A jump that has been handled can have expired another holder's key, but that cannot matter
    // while our own lock is valid.
    if matches!(grant.clock, Trust::Settling(_)) && !grant.is_extension {
        return Err(Rejection::ClockSettling);
    }

    Ok(())
}

/// Rejects the reply to a query if its server is excluded, if the client's list mixes two fleets,
/// or if the server changed during the request.
fn validate_sender(
    query: &QueryFacts,
    server: Option<Incarnation>,
    protections: &Protections,
) -> Result<(), Rejection> {
    if let Membership::Excluded(mismatch) = query.membership
        && protections.query_sets()
    {
        return Err(Rejection::Foreign(mismatch));
    }
    if let Membership::MixedList(stray) = query.membership {
        return Err(Rejection::MixedList(stray));
    }

    // The server's identity is read before the request and after the reply. If it changed, we
    // cannot tell which server replied.
    if let Some(before) = query.earlier_server
        && let Some(after) = server
        && before != after
    {
        return Err(Rejection::ServerChanged);
    }

    Ok(())
}

/// Decides whether the reply can be trusted about missing keys, so that it counts as evidence that
/// nobody holds the lock.
fn validate_absence(query: &QueryFacts, protections: &Protections) -> Result<(), Rejection> {
    // Only a clock that was set forward expires keys early.
    if let Trust::Moved(moved) = query.clock
        && moved.by > 0
    {
        return Err(Rejection::ClockMoved(moved.by));
    }
    if let Trust::Unwatched(Some(ahead)) = query.clock
        && ahead > 0
    {
        return Err(Rejection::ClockUnwatched(Some(ahead)));
    }
    if let Trust::Settling(ahead) = query.clock
        && ahead > 0
    {
        return Err(Rejection::ClockSettling);
    }

    if query.may_have_forgotten {
        return Err(Rejection::Forgetful);
    }
    if let Some(risk) = query.eviction {
        return Err(Rejection::Eviction(risk));
    }

    // Reject the reply if the node is not yet known to be a member, or if the client has just
    // switched fleets. The holder may then have its keys on other servers.
    match query.membership {
        Membership::Unjudged if protections.judged_votes() => Err(Rejection::Unjudged),
        Membership::Member { wait, .. } if !wait.is_zero() => Err(Rejection::NewFleet(wait)),
        Membership::ShortQuarantine(_) => Err(Rejection::Forgetful),
        Membership::LongerQuarantine(wait) => Err(Rejection::LongerQuarantine(wait)),
        _ => Ok(()),
    }
}

/// Whether a node may have lost locks that are still valid. `clock` is its own time in
/// microseconds.
///
/// Any locks that the node lost have expired by the end of its quarantine. From then on this
/// returns false, even if no client has admitted the node yet.
pub(crate) fn may_have_forgotten(status: MemoryStatus, clock: Option<u64>) -> bool {
    match status {
        MemoryStatus::Unguarded => false,
        MemoryStatus::Marked(marker) => marker.floor.is_none() && clock.is_none_or(|now| now < marker.until),
        MemoryStatus::Unmarked(_) | MemoryStatus::Unknown => true,
    }
}

/// How many nodes must lack an owner's key to prove that it does not hold the lock.
///
/// If the node set can change, the holder may be using the previous or the next set, with one node
/// more or less. For example, suppose that we have four nodes and the holder has five. Its quorum
/// of three may include only two of ours, so three of our nodes must lack the key instead of two.
/// The markers cannot rule this out, because a node can miss a change.
pub(crate) fn witnesses(quorum: Quorum, has_markers: bool, protections: &Protections) -> usize {
    let majority = quorum.nodes() / 2 + 1;

    // A change of the node set needs markers, and a quorum that is a simple majority.
    let can_change = has_markers && quorum.size() == majority && protections.query_sets();
    if can_change { majority } else { quorum.blocking() }
}
