//! The period records of a table.

use std::collections::BTreeMap;

use super::MIN_SWEEP_RECORDS;
use crate::id::LockName;
use crate::node::{NamePage, PeriodRecord, PeriodRequest, PeriodWrite};
use crate::protections::Protections;

#[derive(Debug, Default)]
pub(super) struct Periods {
    records: BTreeMap<LockName, PeriodRecord>,
    /// Obsolete records are removed at this size.
    sweep_at: usize,
}

impl Periods {
    /// Applies the request's write, if it has one, and returns the stored record.
    pub(super) fn apply(
        &mut self,
        request: PeriodRequest,
        protections: &Protections,
    ) -> Option<PeriodRecord> {
        let PeriodRequest { name, write } = request;
        if let Some(write) = write {
            self.store_if_newer(&name, write, protections);
        }

        self.records.get(&name).cloned()
    }

    fn store_if_newer(&mut self, name: &LockName, write: PeriodWrite, protections: &Protections) {
        // A write that arrives late must not undo a newer one.
        if !write.replaces(self.records.get(name)) && protections.period_order() {
            return;
        }

        if self.records.len() >= self.sweep_at.max(MIN_SWEEP_RECORDS) {
            self.records.retain(|_, record| !write.may_delete(record));
            self.sweep_at = self.records.len().saturating_mul(2);
        }

        self.records.insert(name.clone(), write.record);
    }

    pub(super) fn names(&self) -> NamePage {
        NamePage::new(self.records.keys().cloned().collect(), None)
    }
}
