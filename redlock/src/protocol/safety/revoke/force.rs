//! Decides when a forced revocation may release its tombstones.
//!
//! Keys can outlast `maxExpiration`, but a validity cannot. A node grants nothing to an owner while
//! it has that owner's tombstone. So once it has had the tombstone for `maxExpiration`, every
//! validity that relied on this node has ended. Such a node proves as much as one without the key.
//! The same goes for a node whose key has a [stamp](crate::protocol::safety::stamp) of that age, unless
//! the node's clock can be set. A step of that clock would fake the age.

use std::ops::Range;
use std::time::Duration;

use super::{CONFIRMATIONS, Revocation};
use crate::id::{Incarnation, Instant, MemoryStatus, OwnerId, Ttl};
use crate::protections::Protections;
use crate::protocol::DriftFactor;
use crate::protocol::safety::long_keys::is_long;
use crate::protocol::safety::query::{Content, Key, NodeReply, Snapshot};
use crate::protocol::safety::stamp::UNKNOWN_VALIDITY;
use crate::protocol::safety::validation::Rejection;

/// The tombstones that earlier revocations have left, each once, and whether each is a reader's.
pub(crate) fn leftovers(snapshot: &Snapshot) -> Vec<(OwnerId, bool)> {
    snapshot.owners_of(|key| key.owner.is_tombstone())
}

/// The owners whose keys outlast `max_ttl`, each once, and whether each is a reader. Half of the nodes
/// can keep such a key, which is too many for a [stray](crate::protocol::safety::strays) one.
pub(crate) fn long_keys(snapshot: &Snapshot, max_ttl: Duration) -> Vec<(OwnerId, bool)> {
    snapshot.owners_of(|key| is_long(key, max_ttl) && !key.owner.is_tombstone())
}

/// Whether the reply of every node counts, and shows nothing but long keys.
pub(crate) fn has_only_long_keys(snapshot: &Snapshot, max_ttl: Duration) -> bool {
    let is_known = |node: &NodeReply| {
        node.rejection.is_none() && !matches!(node.content, Content::Unknown | Content::Anonymous)
    };
    snapshot.nodes.iter().all(|node| is_known(node) && node.keys().iter().all(|key| is_long(key, max_ttl)))
}

/// Whether the replies rule out every holder that was not revoked already. Tombstones on half of
/// the nodes are too few for a quorum, but still keep others out.
pub(crate) fn has_only_leftovers(snapshot: &Snapshot) -> bool {
    if snapshot.may_be_held_elsewhere() || snapshot.could_hold(None) {
        return false;
    }

    let mut keys = snapshot.nodes.iter().flat_map(NodeReply::keys);
    keys.all(|key| key.owner.is_tombstone() || !snapshot.could_hold(Some(key.owner)))
}

/// The longest time for which the owner may rely on a grant. Zero if its last validity had ended
/// before the nodes were read, which took `read_time`. `None` if the nodes do not show it.
///
/// The revoker's own `max_ttl` proves nothing, unless a marker binds the owner to the same value.
pub(crate) fn max_validity(
    snapshot: &Snapshot,
    owner: OwnerId,
    read_time: Duration,
    drift: DriftFactor,
) -> Option<Duration> {
    let stamps = || snapshot.keys_of(owner).filter_map(|key| key.stamp);
    let Some(longest) = stamps().map(|stamp| stamp.max_validity).max() else {
        return max_ttl_in_force(snapshot);
    };
    if stamps().any(|stamp| stamp.has_unknown_validity()) {
        return None;
    }

    // Allow for the read, so that the nodes had all been silent for that long at the same instant.
    // The owner may have renewed between a revoker's read and its tombstone.
    let is_old =
        |key: Key| !key.owner.is_tombstone() && key.certain_age(drift) >= longest.saturating_add(read_time);
    let is_trusted = |node: &NodeReply| node.rejection.is_none() && !node.has_settable_clock;
    let old = snapshot.count(|node| is_trusted(node) && node.key_of(owner).is_some_and(is_old));

    let has_ended = old >= snapshot.witnesses || stamps().any(|stamp| stamp.proves_end());
    Some(if has_ended { Duration::ZERO } else { longest })
}

/// The `maxExpiration` that binds holders with the restart guard. A marker in quarantine does not
/// show it: the revoker may just have written that marker, to a node that was used without one.
fn max_ttl_in_force(snapshot: &Snapshot) -> Option<Duration> {
    let accepted = snapshot.nodes.iter().filter(|node| node.rejection.is_none());
    accepted.filter_map(|node| node.status.admitted()).map(|node_set| node_set.max_ttl).max()
}

/// The validity for the stamp of the owner's tombstones, given its [`max_validity`]. `None` if they
/// get no stamp.
pub(crate) fn validity_to_store(
    snapshot: &Snapshot,
    owner: OwnerId,
    max_validity: Option<Duration>,
) -> Option<Duration> {
    if snapshot.keys_of(owner).any(|key| key.stamp.is_some()) {
        return Some(max_validity.unwrap_or(UNKNOWN_VALIDITY));
    }

    // The value of a marker is never stored, because it does not bind an owner without the restart
    // guard. A revoker with that owner's settings would take it for the owner's own.
    if snapshot.nodes.iter().any(|node| node.status.admitted().is_some()) {
        return None;
    }

    // These nodes will be admitted after the owner got the lock. Keep a later revoker from trusting
    // their markers then.
    let awaits_admission =
        |node: &NodeReply| matches!(node.status, MemoryStatus::Marked(_) | MemoryStatus::Unmarked(_));
    snapshot.nodes.iter().any(awaits_admission).then_some(UNKNOWN_VALIDITY)
}

/// The wait for the end of one revoked owner's validity.
#[derive(Debug)]
pub(crate) struct Countdown {
    /// The owner's [`max_validity`], or the `maxExpiration` of a marker if that is greater.
    max_ttl: Duration,
    drift: DriftFactor,
    /// The tombstone on each node, if the latest snapshot has shown it.
    tombstones: Vec<Option<Sighting>>,
    confirmations: usize,
    protections: Protections,
}

/// A tombstone that a node has had without a gap.
#[derive(Debug, Clone, Copy)]
struct Sighting {
    /// The end of the first snapshot that showed it.
    since: Instant,
    /// When it can expire, according to the latest snapshot.
    expires: Instant,
    incarnation: Option<Incarnation>,
}

impl Countdown {
    pub(crate) fn new(nodes: usize, max_ttl: Duration, drift: DriftFactor, protections: Protections) -> Self {
        let confirmations = if max_ttl.is_zero() { CONFIRMATIONS } else { 0 };
        Self { max_ttl, drift, tombstones: vec![None; nodes], confirmations, protections }
    }

    /// How long a node must have had the tombstone.
    pub(crate) fn length(&self) -> Duration {
        self.max_ttl.saturating_add(self.drift.share(self.max_ttl))
    }

    /// Whether the owner's validity is known to be over. An owner never regains it.
    pub(crate) fn is_over(&self) -> bool {
        self.confirmations >= CONFIRMATIONS || !self.protections.revoke_wait()
    }

    /// Records a snapshot that `revocation` has seen too. The nodes were read during `read`.
    pub(crate) fn observe(&mut self, revocation: &Revocation, snapshot: &Snapshot, read: &Range<Instant>) {
        if self.is_over() {
            return;
        }

        self.record_tombstones(revocation, snapshot, read);
        let proves_end = |&(index, node): &(usize, &NodeReply)| {
            revocation.confirms_end(node, revocation.had_key[index]) || self.is_old(index, read.start)
        };
        let confirming = snapshot.nodes.iter().enumerate().filter(proves_end).count();

        // Require enough confirming nodes to overlap every quorum that the owner could have.
        if confirming < snapshot.witnesses {
            self.confirmations = 0;
            return;
        }
        self.confirmations += 1;
    }

    /// Records which nodes have had the tombstone without a gap.
    pub(crate) fn record_tombstones(
        &mut self,
        revocation: &Revocation,
        snapshot: &Snapshot,
        read: &Range<Instant>,
    ) {
        for (index, node) in snapshot.nodes.iter().enumerate() {
            // The owner may have a greater `maxExpiration` than this client.
            if let Some(marker) = node.status.marker() {
                self.max_ttl = self.max_ttl.max(marker.node_set.max_ttl.min(Ttl::MAX));
            }
            self.tombstones[index] = sighting(self.tombstones[index], revocation, node, read);
        }
    }

    /// The nodes on which no validity of the owner can rely any more, whatever the others have.
    pub(crate) fn nodes_past_validity(&self, now: Instant) -> Vec<usize> {
        (0..self.tombstones.len()).filter(|&node| self.is_old(node, now)).collect()
    }

    fn is_old(&self, node: usize, now: Instant) -> bool {
        self.tombstones[node].is_some_and(|tombstone| now.saturating_since(tombstone.since) >= self.length())
    }
}

/// The owner's tombstone in this reply, which continues the `previous` one if there was no gap.
fn sighting(
    previous: Option<Sighting>,
    revocation: &Revocation,
    node: &NodeReply,
    read: &Range<Instant>,
) -> Option<Sighting> {
    // A loss of data before the first sighting does not matter. Any other doubt about the node
    // does.
    if !matches!(node.rejection, None | Some(Rejection::Forgetful)) {
        return None;
    }

    let tombstone = revocation.tombstone(node)?;
    let expires = read.start.saturating_add(tombstone.remaining.unwrap_or(Ttl::MAX));
    let incarnation = node.status.incarnation();

    // After a restart or an expiry, the owner may have restored its key before somebody wrote the
    // tombstone again.
    let since = match previous {
        Some(previous) if previous.incarnation == incarnation && read.end < previous.expires => {
            previous.since
        }
        _ => read.end,
    };
    Some(Sighting { since, expires, incarnation })
}
