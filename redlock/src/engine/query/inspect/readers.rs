//! The readers of a shared lock. Each one needs its own quorum.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::{HoldReason, Holding, LockView};
use crate::node::{Inspection, OwnerId, ReaderEntry};

impl LockView {
    /// The readers of a [shared](crate::Lock::shared) lock that a quorum of nodes names, the oldest
    /// first. Revoked readers that still keep writers out come last.
    pub fn readers(&self) -> Vec<Holding> {
        let mut readers: Vec<Holding> =
            self.confirmed_readers().map(|reader| self.describe_reader(reader)).collect();
        readers.sort_by_key(|reader| (reader.is_revoked, Reverse(reader.held_for)));

        // A revocation would stop the live readers too.
        if readers.iter().any(|reader| reader.reason == HoldReason::Live) {
            readers.iter_mut().for_each(|reader| reader.stuck = None);
        }
        readers
    }

    /// Describes one reader as if its entries were the keys of an exclusive lock.
    pub(crate) fn describe_reader(&self, reader: OwnerId) -> Holding {
        let entries = self.replies().flat_map(|reply| &reply.readers).filter(|entry| entry.owner == reader);
        let replies: Vec<_> = entries.map(as_exclusive).collect();

        Holding { readers: 1, ..Holding::of_replies(self, reader, replies.iter().collect()) }
    }

    /// Whether some reader is short of a quorum, but could still reach one with the outstanding
    /// replies. `more` is the number of those replies.
    pub(super) fn has_undecided_reader(&self, more: usize) -> bool {
        let undecided = self.quorum.size().saturating_sub(more)..self.quorum.size();
        self.named_readers().any(|reader| undecided.contains(&self.votes_of_reader(reader)))
    }

    /// The readers that a quorum of nodes names.
    pub(super) fn confirmed_readers(&self) -> impl Iterator<Item = OwnerId> {
        self.named_readers().filter(|&reader| self.votes_of_reader(reader) >= self.quorum.size())
    }

    /// Each reader that any node names, once, in the order of the nodes.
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
    /// Merges `readers` into one `Holding`. It describes the first reader, but has the number of
    /// readers and the latest expiry among them. Revoked readers are sorted last, and are only
    /// included in the number if all readers are revoked.
    pub(crate) fn of_readers(readers: &[Self]) -> Option<Self> {
        let first = readers.first()?;
        Some(Self {
            readers: readers.iter().filter(|reader| reader.is_revoked == first.is_revoked).count(),
            remaining: readers.iter().filter_map(|reader| reader.remaining).max(),
            ..first.clone()
        })
    }
}

/// Converts a reader's entry to the form used for an exclusive lock. The counter is omitted,
/// because later readers may have advanced it beyond this reader's token.
fn as_exclusive(entry: &ReaderEntry) -> Inspection {
    Inspection::new(true, Some(entry.remaining)).of_owner(entry.owner, entry.description.clone())
}
