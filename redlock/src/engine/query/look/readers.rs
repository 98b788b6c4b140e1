//! The readers of a shared lock. Each one needs its own quorum.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::{Holding, LockView};
use crate::compact::SortFew as _;
use crate::node::{Inspection, OwnerId, ReaderEntry};

impl LockView {
    /// The readers of a [shared](crate::Lock::shared) lock that a quorum of nodes names, the oldest first. Revoked
    /// readers that still keep writers out come last.
    pub fn readers(&self) -> Vec<Holding> {
        let confirmed =
            self.named_readers().filter(|&reader| self.votes_of_reader(reader) >= self.quorum.size());
        let mut readers: Vec<Holding> = confirmed.map(|reader| self.describe_reader(reader)).collect();
        readers.sort_few_by_key(|reader| (reader.is_revoked, Reverse(reader.held_for)));
        readers
    }

    pub(crate) fn describe_reader(&self, reader: OwnerId) -> Holding {
        let entries = self.replies().flat_map(|reply| &reply.readers).filter(|entry| entry.owner == reader);
        // Later readers have moved the counter, so it does not show this reader's token.
        let as_lock = |entry: &ReaderEntry| {
            Inspection::new(true, Some(entry.remaining)).of_owner(reader, entry.description.clone())
        };
        let replies: Vec<_> = entries.map(as_lock).collect();
        Holding { readers: 1, ..Holding::of_replies(self, reader, replies.iter().collect()) }
    }

    /// Whether `more` further replies could complete the quorum of a reader.
    pub(super) fn has_undecided_reader(&self, more: usize) -> bool {
        let undecided = self.quorum.size().saturating_sub(more)..self.quorum.size();
        self.named_readers().any(|reader| undecided.contains(&self.votes_of_reader(reader)))
    }

    fn named_readers(&self) -> impl Iterator<Item = OwnerId> {
        let mut seen = HashSet::new();
        let named = self.replies().flat_map(|reply| &reply.readers).map(|entry| entry.owner);
        named.filter(move |&reader| seen.insert(reader))
    }

    pub(super) fn votes_of_reader(&self, reader: OwnerId) -> usize {
        self.replies().filter(|reply| reply.readers.iter().any(|entry| entry.owner == reader)).count()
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
