//! The readers of a memory node.
//!
//! The record of a shared name has [`SHARED_OWNER`] as its owner until the last entry ends, so writers are
//! refused by the ordinary rules. For a reader, the same rules run on a record that shows only its own entry.

use super::{MemoryNode, Table};
use crate::backend::common::rules::{Decision, Record, Rules};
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
            let has_writer = || record.holder(rules.now).is_some_and(|(holder, _)| holder != SHARED_OWNER);
            if mode == LockMode::Exclusive || (has_writer() && rules.protections.reader_exclusion()) {
                return decide(table, rules, record);
            }
            let mut readers: Vec<Reader> = table.live_readers(name, rules.now).cloned().collect();
            let own = [owner, owner.tombstone()];
            let entry = readers.iter().position(|reader| own.contains(&reader.owner));
            let own_record = match entry.map(|at| readers.remove(at)) {
                Some(Reader { owner, ends, description }) => {
                    Record { owner: Some(owner), ends, description, ..*record }
                }
                None => Record { owner: None, description: None, ..*record },
            };
            let (reply, changed) = decide(table, rules, &own_record);
            (reply, changed.map(|changed| table.store_readers(name, readers, changed, rules)))
        })
    }
}

impl Table {
    fn live_readers(&self, name: &LockName, now: Instant) -> impl Iterator<Item = &Reader> {
        let is_shared = || self.records.get(name).is_some_and(|record| record.owner == Some(SHARED_OWNER));
        self.readers
            .get(name)
            .filter(|_| is_shared())
            .into_iter()
            .flatten()
            .filter(move |reader| now < reader.ends)
    }

    /// Stores the other readers and the entry in `own`, if it has one. Returns the record of the name.
    fn store_readers(
        &mut self,
        name: &LockName,
        mut readers: Vec<Reader>,
        own: Record,
        rules: &Rules,
    ) -> Record {
        readers.retain(|_| own.owner.is_some() || rules.protections.reader_release());
        readers.extend(own.owner.map(|owner| Reader { owner, ends: own.ends, description: own.description }));
        let mut ends = readers.iter().map(|reader| reader.ends);
        let ends = if rules.protections.reader_expiry() { ends.max() } else { ends.next_back() };
        if readers.is_empty() {
            self.readers.remove(name);
        } else {
            self.readers.insert(name.clone(), readers);
        }
        Record { owner: ends.map(|_| SHARED_OWNER), ends: ends.unwrap_or_default(), description: None, ..own }
    }

    /// The refusal of a new reader for which the name has no room.
    pub(super) fn refusal_if_full(&self, request: &AcquireRequest, now: Instant) -> Option<Refusal> {
        let readers = || self.live_readers(&request.name, now);
        let is_full = request.mode == LockMode::Shared
            && readers().count() >= ReaderEntry::MAX_PER_NAME
            && readers().all(|reader| reader.owner != request.owner);
        let left = || self.record(&request.name, now).left(now);
        is_full.then(|| Refusal::new(RefusalReason::Held, left()).of_owner(OwnerId::SHARED))
    }

    pub(super) fn reader_entries(&self, name: &LockName, now: Instant) -> Vec<ReaderEntry> {
        let entry = |Reader { owner, ends, description }: &Reader| {
            ReaderEntry::new(owner.into(), ends.saturating_since(now), description.clone())
        };
        self.live_readers(name, now).map(entry).collect()
    }
}
