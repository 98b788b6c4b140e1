//! Decides which holders to revoke, which tombstones to write, and when the lock has ended.
//!
//! A revocation replaces the owner token on the nodes with a *tombstone*. The holder finds the
//! tombstone at its next renewal. To other clients, the lock stays taken until the holder's
//! validity has ended (docs/internals/protocol.md, "Revoking"). Each reader of a shared lock is
//! revoked in this way. The end of the lock is always confirmed by replies, never inferred from
//! elapsed time.

pub(crate) mod force;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::query::{Content, Key, NodeReply, Snapshot};
use super::validation::Rejection;
use crate::id::{Incarnation, Instant, OwnerId, OwnerToken};

/// How many snapshots must show that the lock has ended. The nodes are not all read at the same
/// instant, so a single snapshot can miss a late renewal.
const CONFIRMATIONS: usize = 2;
/// The shortest TTL for which it is worth writing a tombstone to a node that lacks the owner's key.
const MIN_TOMBSTONE: Duration = Duration::from_millis(50);

/// The owners to revoke.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Targets {
    /// The replies rule out every holder.
    Nobody,
    /// The writer with the most keys.
    Writer(OwnerId),
    /// Every reader that may have a quorum.
    Readers(Vec<OwnerId>),
    /// Too few nodes replied to stop every owner and confirm that its lock ended. The caller must
    /// not write anything.
    TooFewNodes,
}

/// Selects the owners to revoke. `has_writer` says whether one writer has a quorum for certain.
pub(crate) fn targets(snapshot: &Snapshot, has_writer: bool) -> Targets {
    if snapshot.is_held_by_nobody() {
        return Targets::Nobody;
    }

    // If a writer has a quorum, readers cannot have one.
    if !has_writer {
        let readers = possible_readers(snapshot);
        if !readers.is_empty() {
            return target_readers(snapshot, readers);
        }
    }

    target_writer(snapshot)
}

/// The readers that may have a quorum, each once.
fn possible_readers(snapshot: &Snapshot) -> Vec<OwnerId> {
    let shared = snapshot.nodes.iter().filter(|node| matches!(node.content, Content::Readers(_)));
    let named = shared.flat_map(NodeReply::keys).map(|key| key.owner);

    // Prefer the owner token, and use a tombstone only if none of the nodes still has the token
    // itself.
    let (tombstones, owners): (Vec<_>, Vec<_>) = named.partition(OwnerId::is_tombstone);

    let mut readers: Vec<OwnerId> = Vec::new();
    for reader in owners.into_iter().chain(tombstones) {
        let is_known = readers.iter().any(|known| known.is_same_lease(reader));
        if !is_known && snapshot.could_hold(Some(reader)) {
            readers.push(reader);
        }
    }

    readers
}

/// Selects all these readers, or none if a holder could survive the revocation.
///
/// It also selects none unless at least one reader may have a quorum in our node set. Readers that
/// hold the lock in the previous or next set must be revoked with that set's list of nodes.
///
/// `can_stop` only rules out a quorum in our set. `Revocation::has_ended` later checks the previous
/// and next sets too.
fn target_readers(snapshot: &Snapshot, readers: Vec<OwnerId>) -> Targets {
    // We cannot write a tombstone for a reader that does not appear in any reply.
    let may_miss_reader = snapshot.could_hold(None);
    let can_stop_all = readers.iter().all(|&reader| can_stop(snapshot, reader, accepts_reader));
    let is_any_in_our_set = readers.iter().any(|&reader| may_hold_in_our_set(snapshot, reader));
    if may_miss_reader || !can_stop_all || !is_any_in_our_set {
        return Targets::TooFewNodes;
    }

    Targets::Readers(readers)
}

/// Selects the writer with the most keys, if it can be stopped.
fn target_writer(snapshot: &Snapshot) -> Targets {
    let exclusive = snapshot.nodes.iter().filter(|node| matches!(node.content, Content::Writer(_)));
    let writers = exclusive.flat_map(NodeReply::keys).map(|key| key.owner);

    // If an earlier revocation replaced some of a writer's keys, the writer appears both as its
    // owner token and as its tombstone, with equal counts. Prefer the owner token, because a
    // tombstone contains only part of it.
    let leading = writers.max_by_key(|&writer| {
        let votes = snapshot.count(|node| node.key_of(writer).is_some());
        (votes, !writer.is_tombstone())
    });
    let Some(writer) = leading else { return Targets::TooFewNodes };

    if !can_stop(snapshot, writer, accepts_writer) || !may_hold_in_our_set(snapshot, writer) {
        return Targets::TooFewNodes;
    }

    Targets::Writer(writer)
}

/// Whether enough nodes can store the owner's tombstone to keep its renewals from reaching a
/// quorum.
fn can_stop(snapshot: &Snapshot, owner: OwnerId, accepts_new_key: fn(&NodeReply) -> bool) -> bool {
    let tombstones = snapshot.count(|node| node.key_of(owner).is_some() || accepts_new_key(node));
    snapshot.quorum.blocked_by(tombstones)
}

/// Whether the node can store the tombstone of a writer that has no key there.
fn accepts_writer(node: &NodeReply) -> bool {
    node.rejection.is_none() && matches!(node.content, Content::Vacant)
}

/// Whether the node can store the tombstone of a reader that has no entry there.
fn accepts_reader(node: &NodeReply) -> bool {
    node.rejection.is_none() && matches!(node.content, Content::Vacant | Content::Readers(_))
}

/// Whether the owner may have a quorum among our nodes. An owner that holds the lock in another
/// node set must be revoked with that set's list of nodes instead.
fn may_hold_in_our_set(snapshot: &Snapshot, owner: OwnerId) -> bool {
    snapshot.possible_votes(Some(owner)) >= snapshot.quorum.size()
}

/// The result of one snapshot for a [`Revocation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevocationState {
    /// The owner may still hold the lock, or its tombstones still block others.
    Open,
    /// The lock appears to have ended, but another snapshot must confirm that.
    Unconfirmed,
    /// Enough snapshots have confirmed that the lock ended.
    Ended,
}

/// The revocation of one owner.
#[derive(Debug)]
pub(crate) struct Revocation {
    pub(crate) token: OwnerToken,
    /// The latest expiry of the owner's key that was seen. Tombstones last until then.
    pub(crate) expires: Instant,
    /// For each node, the incarnation that it had when we saw the owner's key there. If the key
    /// disappears while the incarnation stays the same, we know that data loss was not the cause,
    /// even if the node is in quarantine.
    had_key: Vec<Option<Incarnation>>,
    confirmations: usize,
}

impl Revocation {
    pub(crate) fn new(token: OwnerToken, nodes: usize, now: Instant) -> Self {
        Self { token, expires: now, had_key: vec![None; nodes], confirmations: 0 }
    }

    /// The owner's key on this node, unless a tombstone has replaced it.
    pub(crate) fn key(&self, node: &NodeReply) -> Option<Key> {
        self.key_or_tombstone(node).filter(|key| !key.owner.is_tombstone())
    }

    /// The owner's tombstone on this node.
    pub(crate) fn tombstone(&self, node: &NodeReply) -> Option<Key> {
        self.key_or_tombstone(node).filter(|key| key.owner.is_tombstone())
    }

    fn key_or_tombstone(&self, node: &NodeReply) -> Option<Key> {
        node.key_of(OwnerId::from(&self.token))
    }

    /// Records a snapshot that was complete by `now`, and decides whether the revocation has ended.
    pub(crate) fn observe(
        &mut self,
        snapshot: &Snapshot,
        now: Instant,
        max_ttl: Duration,
    ) -> RevocationState {
        self.record_keys(snapshot, now, max_ttl);

        if !self.has_ended(snapshot) {
            // Start counting again if the owner's key is seen, but not if replies are merely
            // missing.
            if snapshot.nodes.iter().any(|node| self.key(node).is_some()) {
                self.confirmations = 0;
            }
            return RevocationState::Open;
        }

        self.confirmations += 1;
        if self.confirmations < CONFIRMATIONS {
            return RevocationState::Unconfirmed;
        }

        RevocationState::Ended
    }

    /// Records the incarnations that have the owner's key, and its latest expiry.
    fn record_keys(&mut self, snapshot: &Snapshot, now: Instant, max_ttl: Duration) {
        for (index, node) in snapshot.nodes.iter().enumerate() {
            let Some(key) = self.key(node) else { continue };
            self.had_key[index] = node.status.incarnation();

            // Pick up the real owner token. Earlier snapshots may have shown only tombstones from a
            // previous revocation.
            if let Some(token) = key.owner.token() {
                self.token = token;
            }

            // Cap the remaining time at `max_ttl`, which covers every validity, because a foreign
            // client may have removed the key's expiry. A node with a longer key keeps the
            // tombstone for that long anyway.
            let remaining = key.remaining.unwrap_or(max_ttl).min(max_ttl);
            self.expires = self.expires.max(now.saturating_add(remaining));
        }
    }

    /// Whether the owner can no longer hold the lock, and its keys and tombstones no longer block
    /// others.
    fn has_ended(&self, snapshot: &Snapshot) -> bool {
        let nodes = snapshot.nodes.iter().zip(&self.had_key);
        let confirming = nodes.filter(|&(node, &had_key)| self.confirms_end(node, had_key)).count();

        // Require enough confirming nodes to overlap every quorum that the owner could have.
        if confirming < snapshot.witnesses {
            return false;
        }

        // Also require a full quorum of nodes without the key or its tombstone. For example, two of
        // four nodes are enough to stop the owner, but another client needs three to acquire the
        // lock.
        let quorum = snapshot.quorum.size();
        if snapshot.count(|node| self.is_clear(node)) < quorum {
            return false;
        }

        // Wait until a quorum of nodes is both clear and admitted, so that the next holder can
        // acquire the lock. If no key or tombstone is left, however, waiting is pointless.
        let can_grant = snapshot.count(|node| self.is_clear(node) && node.status.may_grant()) >= quorum;
        let is_nothing_left = snapshot.nodes.iter().all(|node| self.key_or_tombstone(node).is_none());
        can_grant || is_nothing_left
    }

    /// Whether the node has replied, and has neither the owner's key nor its tombstone.
    fn is_clear(&self, node: &NodeReply) -> bool {
        !matches!(node.content, Content::Unknown) && self.key_or_tombstone(node).is_none()
    }

    /// Whether the node proves that the owner's key and tombstone are gone. A node that may merely
    /// have lost its data proves nothing.
    fn confirms_end(&self, node: &NodeReply, had_key: Option<Incarnation>) -> bool {
        if !self.is_clear(node) {
            return false;
        }

        match node.rejection {
            None => true,
            // We saw the key in this same incarnation, so it did not disappear through data loss.
            Some(Rejection::Forgetful) => had_key.is_some() && had_key == node.status.incarnation(),
            Some(_) => false,
        }
    }

    /// The nodes that need a tombstone, and its TTL.
    pub(crate) fn missing_tombstones(&self, snapshot: &Snapshot, now: Instant) -> (Vec<usize>, Duration) {
        let ttl = self.expires.saturating_since(now);
        let nodes =
            (0..snapshot.nodes.len()).filter(|&node| self.needs_tombstone(&snapshot.nodes[node], ttl));
        (nodes.collect(), ttl)
    }

    /// The nodes that still have the owner's own key.
    pub(crate) fn nodes_with_key(&self, snapshot: &Snapshot) -> Vec<usize> {
        (0..snapshot.nodes.len()).filter(|&node| self.key(&snapshot.nodes[node]).is_some()).collect()
    }

    /// Whether a node's reply shows that it has neither the owner's key nor its tombstone.
    pub(crate) fn is_gone_from(&self, node: &NodeReply) -> bool {
        !matches!(node.content, Content::Unknown | Content::Anonymous)
            && self.key_or_tombstone(node).is_none()
    }

    fn needs_tombstone(&self, node: &NodeReply, ttl: Duration) -> bool {
        // Do not rewrite an existing tombstone, because stores that round to seconds would prolong
        // it each time.
        if let Some(key) = self.key_or_tombstone(node) {
            return !key.owner.is_tombstone();
        }

        // The key of another writer must stay.
        if matches!(node.content, Content::Writer(_)) {
            return false;
        }

        // Write a tombstone even though the node lacks the key, because a renewal could otherwise
        // restore it.
        node.rejection.is_none_or(Rejection::keeps_keys) && ttl >= MIN_TOMBSTONE
    }
}
