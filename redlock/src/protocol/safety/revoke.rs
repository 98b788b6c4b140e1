//! Decides whom a revocation stops, which tombstones it writes, and when the lock has ended.
//!
//! The owner token on the nodes is replaced by its tombstone. The holder finds the tombstone with its next renewal, and
//! others find a lock that is taken until the holder's validity has ended (docs/protocol.md, "Revoking").
//! Each reader of a shared lock is revoked in this way. Only replies show the end; time alone never does.

#[cfg(test)]
mod tests;

use std::time::Duration;

use super::admit::Rejection;
use super::query::{Content, Key, NodeReply, Snapshot};
use crate::id::{Incarnation, Instant, OwnerId, OwnerToken};

/// The number of snapshots that must show the end. The nodes are not read at one instant, so one can miss a late renewal.
const CONFIRMATIONS: usize = 2;
/// A node without a key gets no tombstone for less than this time.
const MIN_TOMBSTONE: Duration = Duration::from_millis(50);

/// The owners to revoke.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Targets {
    Nobody,
    Writer(OwnerId),
    Readers(Vec<OwnerId>),
    /// The nodes that have replied cannot stop each owner and confirm its end. Nothing must be written.
    TooFewNodes,
}

/// Selects the owners to revoke. `has_writer` says whether one writer has a quorum for certain.
pub(crate) fn targets(snapshot: &Snapshot, has_writer: bool) -> Targets {
    if snapshot.is_held_by_nobody() {
        return Targets::Nobody;
    }
    let (mut writers, mut readers) = (Vec::new(), Vec::new());
    for node in &snapshot.nodes {
        let owners = if matches!(node.content, Content::Writer(_)) { &mut writers } else { &mut readers };
        owners.extend(node.keys().iter().map(|key| key.owner));
    }
    // Sort tombstones last: one represents its owner only if no node names the owner itself.
    let (tombstones, mut readers): (Vec<_>, Vec<_>) = readers.into_iter().partition(OwnerId::is_tombstone);
    readers.extend(tombstones);
    let mut owners: Vec<OwnerId> = Vec::new();
    for reader in readers.into_iter().filter(|&reader| !has_writer && snapshot.could_hold(Some(reader))) {
        if !owners.iter().any(|known| known.is_same_lease(reader)) {
            owners.push(reader);
        }
    }
    let is_shared = !owners.is_empty();
    if !is_shared {
        let votes = |owner| snapshot.count(|node| node.key_of(owner).is_some());
        owners.extend(writers.into_iter().max_by_key(|&owner| (votes(owner), !owner.is_tombstone())));
    }
    let has_room = |node: &NodeReply| match node.content {
        Content::Vacant => node.rejection.is_none(),
        Content::Readers(_) => node.rejection.is_none() && is_shared,
        _ => false,
    };
    let can_be_stopped = |&owner: &OwnerId| {
        snapshot.quorum.blocked_by(snapshot.count(|node| node.key_of(owner).is_some() || has_room(node)))
    };
    // The holder of another node set is revoked with the list of that set.
    let may_be_in_this_set =
        |&owner: &OwnerId| snapshot.possible_votes(Some(owner)) >= snapshot.quorum.size();
    let may_miss_reader = is_shared && snapshot.could_hold(None);
    if may_miss_reader || !owners.iter().all(can_be_stopped) || !owners.iter().any(may_be_in_this_set) {
        return Targets::TooFewNodes;
    }
    if is_shared { Targets::Readers(owners) } else { Targets::Writer(owners[0]) }
}

/// The result of one snapshot for a [`Revocation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevocationState {
    /// The owner may be valid, or its tombstones keep others out.
    Open,
    /// The snapshot shows the end, and another one must confirm it.
    Unconfirmed,
    Ended,
}

/// The revocation of one owner.
#[derive(Debug)]
pub(crate) struct Revocation {
    pub(crate) token: OwnerToken,
    /// The latest expiry of the owner's key that was seen. Tombstones last until then.
    pub(crate) expires: Instant,
    /// For each node, the incarnation in which the owner's key was seen. That one has not lost it, even in quarantine.
    had_key: Vec<Option<Incarnation>>,
    confirmations: usize,
}

impl Revocation {
    pub(crate) fn new(token: OwnerToken, nodes: usize, now: Instant) -> Self {
        Self { token, expires: now, had_key: vec![None; nodes], confirmations: 0 }
    }

    /// The owner's key on this node, unless a tombstone has replaced it.
    pub(crate) fn key(&self, node: &NodeReply) -> Option<Key> {
        node.key_of((&self.token).into()).filter(|key| !key.owner.is_tombstone())
    }

    pub(crate) fn tombstone(&self, node: &NodeReply) -> Option<Key> {
        node.key_of((&self.token).into()).filter(|key| key.owner.is_tombstone())
    }

    /// Records a snapshot that has ended by `now`.
    pub(crate) fn observe(
        &mut self,
        snapshot: &Snapshot,
        now: Instant,
        max_ttl: Duration,
    ) -> RevocationState {
        for (index, node) in snapshot.nodes.iter().enumerate() {
            let Some(key) = self.key(node) else { continue };
            // The first snapshot may have seen only the tombstones of an earlier revocation.
            self.token = key.owner.token().unwrap_or(self.token);
            self.had_key[index] = node.status.incarnation();
            // A foreign client may have removed the expiry of the key.
            self.expires =
                self.expires.max(now.saturating_add(key.remaining.unwrap_or(max_ttl).min(max_ttl)));
        }
        if self.has_ended(snapshot) {
            self.confirmations += 1;
            return if self.confirmations < CONFIRMATIONS {
                RevocationState::Unconfirmed
            } else {
                RevocationState::Ended
            };
        }
        if snapshot.nodes.iter().any(|node| self.key(node).is_some()) {
            self.confirmations = 0;
        }
        RevocationState::Open
    }

    /// Whether the owner cannot be valid any more, and nothing of it keeps others out.
    fn has_ended(&self, snapshot: &Snapshot) -> bool {
        let is_unknown = |node: &NodeReply| matches!(node.content, Content::Unknown);
        let is_clear = |node: &NodeReply| !is_unknown(node) && node.key_of((&self.token).into()).is_none();
        let confirming = snapshot.nodes.iter().zip(&self.had_key).filter(|&(node, &had_key)| {
            let has_not_lost_key = had_key.is_some() && had_key == node.status.incarnation();
            is_clear(node) && node.rejection.is_none_or(|why| why == Rejection::Forgetful && has_not_lost_key)
        });
        // Half of an even number of nodes can stop the owner, while the other half still keeps others out.
        confirming.count() >= snapshot.witnesses
            && snapshot.count(is_clear) >= snapshot.quorum.size()
            && (snapshot.count(|node| is_clear(node) && node.status.may_grant()) >= snapshot.quorum.size()
                || snapshot.nodes.iter().all(|node| is_clear(node) || is_unknown(node)))
    }

    /// The nodes that need a tombstone, and its TTL. A tombstone that was seen is left alone: stores that count in
    /// seconds would prolong it with each write.
    pub(crate) fn missing_tombstones(&self, snapshot: &Snapshot, now: Instant) -> (Vec<usize>, Duration) {
        let left = self.expires.saturating_since(now);
        let needs_one = |node: &NodeReply| match (&node.content, node.key_of((&self.token).into())) {
            (_, Some(key)) => !key.owner.is_tombstone(),
            (Content::Writer(_), None) => false,
            _ => node.rejection.is_none_or(Rejection::keeps_keys) && left >= MIN_TOMBSTONE,
        };
        ((0..snapshot.nodes.len()).filter(|&node| needs_one(&snapshot.nodes[node])).collect(), left)
    }
}
