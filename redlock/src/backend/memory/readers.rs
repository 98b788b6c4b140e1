//! The readers of a memory node.
//!
//! While a lock is shared, its record has [`SHARED_OWNER`] as its owner until the last reader's
//! entry expires, so the ordinary rules refuse writers. A reader's request goes through the same
//! rules, applied to a record that shows only that reader's entry.

use super::{MemoryNode, Table};
use crate::backend::record::rules::{Decision, Record, Rules};
use crate::id::owner::SHARED_OWNER;
use crate::id::{Instant, LockName, OwnerToken};
use crate::node::{AcquireRequest, Description, LockMode, OwnerId, ReaderEntry, Refusal, RefusalReason};

#[derive(Debug, Clone)]
pub(super) struct Reader {
    owner: OwnerToken,
    pub(super) ends: Instant,
    description: Option<Description>,
}

impl MemoryNode {
    /// Decides on the request of a writer or a reader, and stores the result.
    pub(super) fn change_for<T>(
        &self,
        name: &LockName,
        owner: OwnerToken,
        mode: LockMode,
        decide: impl FnOnce(&mut Table, &Rules, &Record) -> Decision<T>,
    ) -> T {
        self.change(name, |table, rules, record| {
            if mode == LockMode::Exclusive {
                return decide(table, rules, record);
            }

            // If a writer holds the lock, pass the real record, so that the ordinary rules refuse
            // the reader.
            let has_writer = record.holder(rules.now).is_some_and(|(holder, _)| holder != SHARED_OWNER);
            if has_writer && rules.protections.reader_exclusion() {
                return decide(table, rules, record);
            }

            let mut readers: Vec<Reader> = table.live_readers(name, rules.now).cloned().collect();
            let own_record = take_own_record(&mut readers, owner, record);
            let (reply, changed) = decide(table, rules, &own_record);
            let Some(changed) = changed else { return (reply, None) };

            let shared_record = table.store_readers(name, readers, changed, rules);
            (reply, Some(shared_record))
        })
    }
}

/// Removes the entry of `owner`, or its tombstone, from `readers`. Returns `record` with that entry
/// as its only holder.
fn take_own_record(readers: &mut Vec<Reader>, owner: OwnerToken, record: &Record) -> Record {
    let own_tokens = [owner, owner.tombstone()];
    let Some(index) = readers.iter().position(|reader| own_tokens.contains(&reader.owner)) else {
        return Record { owner: None, description: None, ..*record };
    };

    let Reader { owner, ends, description } = readers.remove(index);
    Record { owner: Some(owner), ends, description, ..*record }
}

impl Table {
    /// The readers whose entries have not expired. There are none unless the name's record is
    /// marked as shared.
    fn live_readers(&self, name: &LockName, now: Instant) -> impl Iterator<Item = &Reader> {
        let readers = match self.readers.get(name) {
            Some(readers) if self.is_shared(name) => readers.as_slice(),
            _ => &[],
        };

        readers.iter().filter(move |reader| now < reader.ends)
    }

    fn is_shared(&self, name: &LockName) -> bool {
        self.records.get(name).is_some_and(|record| record.owner == Some(SHARED_OWNER))
    }

    /// Stores `readers`, plus the reader in `own` if it still holds the lock. Returns the name's
    /// new record.
    fn store_readers(
        &mut self,
        name: &LockName,
        mut readers: Vec<Reader>,
        own: Record,
        rules: &Rules,
    ) -> Record {
        if let Some(owner) = own.owner {
            readers.push(Reader { owner, ends: own.ends, description: own.description });
        } else if !rules.protections.reader_release() {
            // Without the safeguard, one reader's release frees the whole name.
            readers.clear();
        }

        // Writers must stay out until the last entry ends.
        let mut ends = readers.iter().map(|reader| reader.ends);
        let ends = if rules.protections.reader_expiry() { ends.max() } else { ends.next_back() };
        let Some(ends) = ends else {
            self.readers.remove(name);
            return Record { owner: None, ends: Instant::default(), description: None, ..own };
        };

        self.readers.insert(name.clone(), readers);
        Record { owner: Some(SHARED_OWNER), ends, description: None, ..own }
    }

    /// The refusal of a new reader if the name has reached its limit of readers.
    pub(super) fn refusal_if_full(&self, request: &AcquireRequest, now: Instant) -> Option<Refusal> {
        if request.mode != LockMode::Shared {
            return None;
        }
        if self.live_readers(&request.name, now).count() < ReaderEntry::MAX_PER_NAME {
            return None;
        }

        // A repeated acquire needs no further entry.
        if self.live_readers(&request.name, now).any(|reader| reader.owner == request.owner) {
            return None;
        }

        let left = self.record(&request.name, now).left(now);
        Some(Refusal::new(RefusalReason::Held, left).of_owner(OwnerId::SHARED))
    }

    pub(super) fn reader_entries(&self, name: &LockName, now: Instant) -> Vec<ReaderEntry> {
        let entry = |Reader { owner, ends, description }: &Reader| {
            ReaderEntry::new(owner.into(), ends.saturating_since(now), description.clone())
        };
        self.live_readers(name, now).map(entry).collect()
    }
}
