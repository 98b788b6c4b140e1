//! Decides whether the replies to a query rule out a holder. A missing reply never means "nobody".

use std::time::Duration;

use super::stamp::Stamp;
use super::validation::Rejection;
use crate::id::{MemoryStatus, OwnerId};
use crate::protocol::{DriftFactor, Quorum};

/// The key of a writer, the entry of a reader, or the tombstone of either.
/// A tombstone replaces the owner token of a revoked lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Key {
    pub(crate) owner: OwnerId,
    pub(crate) remaining: Option<Duration>,
    pub(crate) stamp: Option<Stamp>,
}

impl Key {
    /// The time for which the node has certainly granted nothing to the owner. Zero without a stamp.
    pub(crate) fn certain_age(&self, drift: DriftFactor) -> Duration {
        self.stamp.zip(self.remaining).map_or(Duration::ZERO, |(stamp, left)| stamp.certain_age(left, drift))
    }
}

/// What a node stores for one lock name.
#[derive(Debug, Clone)]
pub(crate) enum Content {
    /// The reply is missing, or its keys [do not count](Rejection::keeps_keys).
    Unknown,
    /// The node has no key under the name.
    Vacant,
    /// Held by an owner that the node does not name.
    Anonymous,
    /// The key of an exclusive lock.
    Writer(Key),
    /// The entries of a shared lock.
    Readers(Vec<Key>),
}

impl Content {
    pub(crate) fn keys(&self) -> &[Key] {
        match self {
            Self::Writer(key) => std::slice::from_ref(key),
            Self::Readers(keys) => keys,
            Self::Unknown | Self::Vacant | Self::Anonymous => &[],
        }
    }
}

/// One node in a [`Snapshot`].
#[derive(Debug, Clone)]
pub(crate) struct NodeReply {
    pub(crate) content: Content,
    /// Whether the node reported a key, even if its reply was rejected.
    pub(crate) is_held: bool,
    /// Why the reply was rejected. A rejected reply cannot prove that a key is absent.
    pub(crate) rejection: Option<Rejection>,
    pub(crate) status: MemoryStatus,
    pub(crate) has_settable_clock: bool,
}

impl NodeReply {
    pub(crate) fn keys(&self) -> &[Key] {
        self.content.keys()
    }

    /// The key of this owner, or its tombstone.
    pub(crate) fn key_of(&self, owner: OwnerId) -> Option<Key> {
        self.keys().iter().copied().find(|key| key.owner.is_same_lease(owner))
    }

    /// Whether the node may have granted the lock to a client with a different list of nodes. Our
    /// other nodes might know nothing about such a holder.
    fn may_serve_other_list(&self) -> bool {
        match self.rejection {
            // The node serves another fleet. We only assume a holder there if the node has a key.
            Some(Rejection::Foreign(mismatch)) if mismatch.hides_holders() => self.is_held,
            // Assume a holder if the mismatch suggests that this client's own configuration is
            // wrong.
            Some(Rejection::Foreign(mismatch)) => !mismatch.is_tolerable(),
            Some(Rejection::MixedList(_)) => true,
            _ => false,
        }
    }

    /// Whether the node may have granted to this owner. `None` stands for an owner that does not
    /// appear in any reply.
    fn may_have_granted(&self, owner: Option<OwnerId>) -> bool {
        let rules_out_nobody =
            self.rejection.is_some() || matches!(self.content, Content::Unknown | Content::Anonymous);
        if rules_out_nobody {
            return true;
        }

        owner.is_some_and(|owner| self.key_of(owner).is_some())
    }
}

/// The replies of all nodes about one name.
#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    pub(crate) quorum: Quorum,
    /// The number of nodes that must lack an owner's key to prove that it does not hold the lock,
    /// from [`witnesses`](super::validation::witnesses).
    pub(crate) witnesses: usize,
    pub(crate) nodes: Vec<NodeReply>,
}

impl Snapshot {
    pub(crate) fn count(&self, is_counted: impl Fn(&NodeReply) -> bool) -> usize {
        self.nodes.iter().filter(|node| is_counted(node)).count()
    }

    /// The owners of the wanted keys, each once, and whether each is a reader.
    pub(crate) fn owners_of(&self, is_wanted: impl Fn(&Key) -> bool) -> Vec<(OwnerId, bool)> {
        let mut found = Vec::new();
        for node in &self.nodes {
            let is_reader = matches!(node.content, Content::Readers(_));
            for key in node.keys() {
                if is_wanted(key) && !found.contains(&(key.owner, is_reader)) {
                    found.push((key.owner, is_reader));
                }
            }
        }
        found
    }

    /// The keys and tombstones of this owner on all nodes.
    pub(crate) fn keys_of(&self, owner: OwnerId) -> impl Iterator<Item = Key> {
        self.nodes.iter().filter_map(move |node| node.key_of(owner))
    }

    /// The number of nodes that may have granted to this owner. `None` stands for an owner that
    /// does not appear in any reply.
    pub(crate) fn possible_votes(&self, owner: Option<OwnerId>) -> usize {
        self.count(|node| node.may_have_granted(owner))
    }

    /// Whether this owner may have a quorum, in any node set.
    pub(crate) fn could_hold(&self, owner: Option<OwnerId>) -> bool {
        let nodes_without_owner = self.quorum.nodes().saturating_sub(self.possible_votes(owner));
        nodes_without_owner < self.witnesses
    }

    /// Whether a client with an unrelated list of nodes may hold the lock.
    pub(crate) fn may_be_held_elsewhere(&self) -> bool {
        self.nodes.iter().any(NodeReply::may_serve_other_list)
    }

    /// Whether no writer and no reader can have a quorum.
    pub(crate) fn is_held_by_nobody(&self) -> bool {
        if self.may_be_held_elsewhere() {
            return false;
        }

        // An owner that we have not seen could still have keys on the nodes whose content is
        // unknown.
        if self.could_hold(None) {
            return false;
        }

        let mut keys = self.nodes.iter().flat_map(NodeReply::keys);
        keys.all(|key| !self.could_hold(Some(key.owner)))
    }
}
