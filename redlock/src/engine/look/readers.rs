//! The readers of a shared lock. Each one needs its own quorum.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::{Holding, LockView, NodeView, is_same_lease};
use crate::node::{Inspection, OwnerId, ReaderEntry};

impl LockView {
    /// The readers of a [shared](crate::Lock::shared) lock that a quorum of nodes names, the oldest first. Revoked
    /// readers that still keep writers out come last.
    pub fn readers(&self) -> Vec<Holding> {
        let confirmed =
            self.named_readers().filter(|&reader| self.votes_of_reader(reader) >= self.quorum.size());
        let mut readers: Vec<Holding> = confirmed.map(|reader| self.describe_reader(reader)).collect();
        readers.sort_by_key(|reader| (reader.is_revoked, Reverse(reader.held_for)));
        readers
    }

    pub(crate) fn describe_reader(&self, reader: OwnerId) -> Holding {
        // Later readers have moved the counter, so it does not show this reader's token.
        Holding { readers: 1, token: None, ..Holding::of(&self.of_reader(reader), reader) }
    }

    /// The readers that may hold the lock. A tombstone is returned only if no node names its reader.
    pub(crate) fn possible_readers(&self) -> impl Iterator<Item = OwnerId> {
        let is_duplicate = |reader: OwnerId| {
            reader.is_tombstone()
                && self.named_readers().any(|other| other != reader && is_same_lease(other, reader))
        };
        self.named_readers()
            .filter(move |&reader| !is_duplicate(reader) && self.of_reader(reader).could_hold(Some(reader)))
    }

    /// Whether `more` further replies could complete the quorum of a reader.
    pub(super) fn has_undecided_reader(&self, more: usize) -> bool {
        let undecided = self.quorum.size().saturating_sub(more)..self.quorum.size();
        self.named_readers().any(|reader| undecided.contains(&self.votes_of_reader(reader)))
    }

    /// The view without the other readers. The entry of this one, or its tombstone, looks like an exclusive lock.
    pub(crate) fn of_reader(&self, reader: OwnerId) -> Self {
        let narrow = |reply: &Inspection| match reply
            .readers
            .iter()
            .find(|entry| is_same_lease(entry.owner, reader))
        {
            Some(ReaderEntry { owner, remaining, description }) => {
                Inspection::new(true, Some(*remaining)).of_owner(*owner, description.clone())
            }
            None if reply.readers.is_empty() => reply.clone(),
            None => Inspection::new(false, None),
        };
        let node = |node: &NodeView| NodeView {
            address: node.address.clone(),
            answer: node.answer.as_ref().map(narrow).map_err(Clone::clone),
            doubt: node.doubt.clone(),
            ..*node
        };
        Self { name: self.name.clone(), nodes: self.nodes.iter().map(node).collect(), ..*self }
    }

    fn named_readers(&self) -> impl Iterator<Item = OwnerId> {
        let mut seen = HashSet::new();
        let named = self.answers().flat_map(|reply| &reply.readers).map(|entry| entry.owner);
        named.filter(move |&reader| seen.insert(reader))
    }

    pub(super) fn votes_of_reader(&self, reader: OwnerId) -> usize {
        self.answers().filter(|reply| reply.readers.iter().any(|entry| entry.owner == reader)).count()
    }
}

impl Holding {
    /// Summarises readers: the first one, with their number and their latest expiry.
    pub(crate) fn of_readers(readers: &[Self]) -> Option<Self> {
        let first = readers.first()?;
        Some(Self {
            readers: readers.iter().filter(|reader| reader.is_revoked == first.is_revoked).count(),
            remaining: readers.iter().filter_map(|reader| reader.remaining).max(),
            ..first.clone()
        })
    }
}
